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

func (m boundary) equal(n boundary) bool { return m.Position == n.Position && m.config.equal(n.config) }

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
func (m boundary) snapshotMeta() (raft.SnapshotMeta, error) {
	if len(m.config.data) == 0 {
		return raft.SnapshotMeta{Position: m.Position}, nil
	}
	c, err := raft.DecodeConfig(m.config.index, m.config.data)
	return raft.SnapshotMeta{Position: m.Position, Config: c}, err
}

func newLogState(hard raft.HardState, base boundary) logState {
	t := logState{hard: hard}
	t.reset(base)
	return t
}

func (t *logState) copyFrom(src *logState) {
	runs, configs := append(t.runs[:0], src.runs...), append(t.configs[:0], src.configs...)
	*t = *src
	t.runs, t.configs = runs, configs
}

// term returns the term of entry i, which must be in the range [base, last].
func (t *logState) term(i raft.Index) raft.Term {
	n := sort.Search(len(t.runs), func(k int) bool { return t.runs[k].First > i })
	if n == 0 {
		return t.base.Term
	}
	return t.runs[n-1].Term
}

// end returns the boundary at the last entry.
func (t *logState) end() boundary {
	return boundary{raft.Position{Index: t.last, Term: t.term(t.last)}, t.configs[len(t.configs)-1]}
}

func (t *logState) append(e raft.Entry) error {
	pos, end := e.Position(), t.end()
	if pos.Index != end.Index+1 || pos.Term < end.Term || pos.Term == 0 {
		return fmt.Errorf("entry %d (term %d) cannot follow entry %d (term %d)",
			pos.Index, pos.Term, end.Index, end.Term)
	}
	if pos.Term != end.Term || len(t.runs) == 0 {
		t.runs = append(t.runs, raft.TermRun{First: pos.Index, Term: pos.Term})
	}
	t.last = pos.Index
	if e.Kind() == raft.KindConfig {
		if len(e.Data()) > maxConfigBytes {
			return fmt.Errorf("configuration in entry %d exceeds the maximum of %d bytes", pos.Index, maxConfigBytes)
		}
		t.configs = append(t.configs, config{pos.Index, bytes.Clone(e.Data())})
	}
	return nil
}

// truncate removes the entries at or after from, which must be greater than the base index.
func (t *logState) truncate(from raft.Index) {
	t.last = min(t.last, from-1)
	n := sort.Search(len(t.runs), func(k int) bool { return t.runs[k].First >= from })
	t.runs = t.runs[:n]
	for n := len(t.configs); n > 1 && t.configs[n-1].index >= from; n-- {
		t.configs = t.configs[:n-1]
	}
}

// reset removes all entries and sets a new base.
func (t *logState) reset(base boundary) {
	t.base, t.last, t.runs = base.Position, base.Index, t.runs[:0]
	t.configs = append(t.configs[:0], base.config)
}

// compact removes the entries through upTo, which must be in the range [base, last].
func (t *logState) compact(upTo raft.Index) {
	t.base = raft.Position{Index: upTo, Term: t.term(upTo)}
	numObsolete := sort.Search(len(t.configs)-1, func(k int) bool { return t.configs[k+1].index > upTo })
	t.configs = slices.Delete(t.configs, 0, numObsolete)
	if upTo == t.last {
		t.runs = t.runs[:0]
		return
	}
	n := sort.Search(len(t.runs), func(k int) bool { return t.runs[k].First > upTo+1 })
	t.runs = slices.Delete(t.runs, 0, n-1)
	t.runs[0].First = upTo + 1
}

// raftState converts t to the form that Load returns.
func (t *logState) raftState() (raft.State, error) {
	base, err := boundary{t.base, t.configs[0]}.snapshotMeta()
	if err != nil {
		return raft.State{}, fmt.Errorf("wal: decode base configuration: %w", err)
	}
	s := raft.State{Hard: t.hard, Base: base, Last: t.last, Runs: slices.Clone(t.runs)}
	for _, c := range t.configs[1:] {
		pos := raft.Position{Index: c.index, Term: t.term(c.index)}
		s.Configs = append(s.Configs, raft.NewEntry(pos, raft.KindConfig, c.data))
	}
	return s, nil
}
