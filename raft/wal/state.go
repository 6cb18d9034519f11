package wal

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/lockd/lockd/raft"
)

// logState is the in-memory metadata that is needed to append to a log.
type logState struct {
	hard raft.HardState
	base raft.Position
	last raft.Index
	runs []raft.TermRun
	// configs contains the configuration in effect at base, followed by those in later entries. It
	// is never empty.
	configs []config
}

// config is the index and data of a KindConfig entry. The zero value means no configuration.
type config struct {
	index raft.Index
	data  []byte
}

func (c config) equal(d config) bool { return c.index == d.index && bytes.Equal(c.data, d.data) }

// boundary describes the base or the end of a log: a position and the configuration in effect at
// that position.
type boundary struct {
	raft.Position
	config config
}

func (b boundary) equal(other boundary) bool {
	return b.Position == other.Position && b.config.equal(other.config)
}

// newBoundary converts snapshot metadata to a boundary.
func newBoundary(m raft.SnapshotMeta) (boundary, error) {
	if len(m.Config.Voters) == 0 {
		return boundary{Position: m.Position}, nil
	}
	if err := m.Config.Validate(); err != nil {
		return boundary{}, err
	}
	return boundary{m.Position, config{m.Config.Index, m.Config.AppendBinary(nil)}}, nil
}

// snapshotMeta is the inverse of newBoundary.
func (b boundary) snapshotMeta() (raft.SnapshotMeta, error) {
	if len(b.config.data) == 0 {
		return raft.SnapshotMeta{Position: b.Position}, nil
	}
	c, err := raft.DecodeConfig(b.config.index, b.config.data)
	return raft.SnapshotMeta{Position: b.Position, Config: c}, err
}

func newLogState(hard raft.HardState, base boundary) logState {
	s := logState{hard: hard}
	s.reset(base)
	return s
}

func (s *logState) copyFrom(src *logState) {
	runs, configs := append(s.runs[:0], src.runs...), append(s.configs[:0], src.configs...)
	*s = *src
	s.runs, s.configs = runs, configs
}

// term returns the term of entry i, which must be in the range [base, last].
func (s *logState) term(i raft.Index) raft.Term {
	n := sort.Search(len(s.runs), func(k int) bool { return s.runs[k].First > i })
	if n == 0 {
		return s.base.Term
	}
	return s.runs[n-1].Term
}

// end returns the boundary at the last entry.
func (s *logState) end() boundary {
	return boundary{raft.Position{Index: s.last, Term: s.term(s.last)}, s.configs[len(s.configs)-1]}
}

func (s *logState) append(e raft.Entry) error {
	pos, end := e.Position(), s.end()
	if pos.Index != end.Index+1 || pos.Term < end.Term || pos.Term == 0 {
		return fmt.Errorf("entry %d (term %d) cannot follow entry %d (term %d)",
			pos.Index, pos.Term, end.Index, end.Term)
	}
	if pos.Term != end.Term || len(s.runs) == 0 {
		s.runs = append(s.runs, raft.TermRun{First: pos.Index, Term: pos.Term})
	}
	s.last = pos.Index
	if e.Kind() == raft.KindConfig {
		if len(e.Data()) > maxConfigBytes {
			return fmt.Errorf("configuration in entry %d exceeds the maximum of %d bytes", pos.Index, maxConfigBytes)
		}
		s.configs = append(s.configs, config{pos.Index, bytes.Clone(e.Data())})
	}
	return nil
}

// truncate removes the entries at or after from, which must be greater than the base index.
func (s *logState) truncate(from raft.Index) {
	s.last = min(s.last, from-1)
	n := sort.Search(len(s.runs), func(k int) bool { return s.runs[k].First >= from })
	s.runs = s.runs[:n]
	for n := len(s.configs); n > 1 && s.configs[n-1].index >= from; n-- {
		s.configs = s.configs[:n-1]
	}
}

// reset removes all entries and sets a new base.
func (s *logState) reset(base boundary) {
	s.base = base.Position
	s.last = base.Index
	s.runs = s.runs[:0]
	s.configs = append(s.configs[:0], base.config)
}

// compact removes the entries through upTo, which must be in the range [base, last].
func (s *logState) compact(upTo raft.Index) {
	s.base = raft.Position{Index: upTo, Term: s.term(upTo)}
	numObsolete := sort.Search(len(s.configs)-1, func(k int) bool { return s.configs[k+1].index > upTo })
	s.configs = slices.Delete(s.configs, 0, numObsolete)
	if upTo == s.last {
		s.runs = s.runs[:0]
		return
	}
	n := sort.Search(len(s.runs), func(k int) bool { return s.runs[k].First > upTo+1 })
	s.runs = slices.Delete(s.runs, 0, n-1)
	s.runs[0].First = upTo + 1
}

// raftState converts s to the form that Load returns.
func (s *logState) raftState() (raft.State, error) {
	base, err := boundary{s.base, s.configs[0]}.snapshotMeta()
	if err != nil {
		return raft.State{}, fmt.Errorf("wal: decode base configuration: %w", err)
	}
	state := raft.State{Hard: s.hard, Base: base, Last: s.last, Runs: slices.Clone(s.runs)}
	for _, c := range s.configs[1:] {
		pos := raft.Position{Index: c.index, Term: s.term(c.index)}
		state.Configs = append(state.Configs, raft.NewEntry(pos, raft.KindConfig, c.data))
	}
	return state, nil
}
