package wal_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

const smallSegmentBytes = 16 << 10

// model is a simple reference implementation of the log's contents.
type model struct {
	hard    raft.HardState
	base    raft.Index   // entries up to this index are not compared
	entries []raft.Entry // entries[0] has index 1
}

func (m model) last() raft.Index { return raft.Index(len(m.entries)) }

// step is one operation on a log: a write, a compaction or a reopen.
type step struct {
	writes    []raft.Write
	compactTo raft.Index
	reopen    bool
}

func (m model) apply(s step) model {
	m.entries = slices.Clone(m.entries)
	for _, w := range s.writes {
		if w.Reset.Index > 0 {
			m.base, m.entries = w.Reset.Index, make([]raft.Entry, w.Reset.Index)
		}
		if w.Hard != (raft.HardState{}) {
			m.hard = w.Hard
		}
		if w.TruncateFrom > 0 {
			m.entries = m.entries[:w.TruncateFrom-1]
		}
		m.entries = append(m.entries, w.Entries...)
	}
	m.base = max(m.base, s.compactTo)
	return m
}

// diff describes the first difference between l and the model. It returns "" if they match.
func (m model) diff(l *wal.Log) string {
	state, err := l.Load()
	switch {
	case err != nil:
		return err.Error()
	case state.Hard != m.hard:
		return fmt.Sprintf("hard state = %+v, want %+v", state.Hard, m.hard)
	case state.Last != m.last():
		return fmt.Sprintf("last index = %d, want %d", state.Last, m.last())
	case state.Base.Index > m.base:
		return fmt.Sprintf("base index = %d, want at most %d", state.Base.Index, m.base)
	}
	for i := m.base + 1; i <= m.last(); {
		got, err := l.Read(i, m.last(), 1<<20)
		if err != nil || len(got) == 0 {
			return fmt.Sprintf("Read(%d) returned %d entries and error %v", i, len(got), err)
		}
		for _, e := range got {
			if !bytes.Equal(e.Bytes(), m.entries[i-1].Bytes()) {
				return fmt.Sprintf("got unexpected bytes %.60q for entry %d", e.Bytes(), i)
			}
			i++
		}
	}
	return ""
}

func hardState(term raft.Term, vote raft.NodeID) raft.HardState {
	return raft.HardState{Term: term, Vote: raft.PeerID{Node: vote, Incarnation: 5}}
}

func write(ws ...raft.Write) step { return step{writes: ws} }

func snapshotMeta(i raft.Index, term raft.Term) raft.SnapshotMeta {
	return raft.SnapshotMeta{
		Index: i, Term: term,
		Config: raft.Config{
			Index:  i,
			Voters: []raft.Peer{{ID: raft.PeerID{Node: 7, Incarnation: 0xfeed}, Address: "here"}},
		},
	}
}

// fullWorkload returns steps that exercise every operation of a log with segments of
// smallSegmentBytes bytes.
func fullWorkload() []step {
	steps := []step{
		write(raft.Write{Hard: hardState(1, 7)}),
		write(raft.Write{Entries: rafttest.Entries(1, 1, 3, 40)}),
		write(raft.Write{Entries: rafttest.Entries(4, 1, 10, 300)}, raft.Write{Hard: hardState(2, 0)}),
	}
	last := raft.Index(13)
	appendEntries := func(term raft.Term, n, size int) {
		steps = append(steps,
			write(raft.Write{Hard: hardState(term, 7), Entries: rafttest.Entries(last+1, term, n, size)}))
		last += raft.Index(n)
	}
	replaceTail := func(term raft.Term, numTruncated raft.Index, n, size int) {
		from := last + 1 - numTruncated
		steps = append(steps, write(raft.Write{TruncateFrom: from, Entries: rafttest.Entries(from, term, n, size)}))
		last += raft.Index(n) - numTruncated
	}
	for range 12 {
		appendEntries(2, 5, 700)
	}
	replaceTail(3, 7, 3, 200)
	replaceTail(4, 25, 10, 900) // crosses a segment boundary
	steps = append(steps, step{compactTo: 30})
	for range 10 {
		appendEntries(5, 4, 900)
	}
	steps = append(steps, step{compactTo: last - 3}, step{reopen: true})
	appendEntries(6, 30, 1500) // larger than a segment
	appendEntries(6, 2, 10)
	steps = append(steps, step{compactTo: last - 1},
		write(
			raft.Write{Hard: hardState(8, 9)},
			raft.Write{Reset: snapshotMeta(1000, 7), Entries: rafttest.Entries(1001, 8, 3, 600)}))
	last = 1003
	appendEntries(8, 6, 900)
	appendEntries(8, 6, 900)
	appendEntries(8, 6, 900)
	steps = append(steps, write(raft.Write{Hard: hardState(9, 4)}), write(raft.Write{Reset: snapshotMeta(2000, 8)}))
	last = 2000
	appendEntries(9, 6, 900)
	replaceTail(10, 2, 5, 100)
	return steps
}

// expectedStates returns the model after each step. Element 0 is the empty model.
func expectedStates(steps []step) []model {
	models := []model{{}}
	for i, s := range steps {
		models = append(models, models[i].apply(s))
	}
	return models
}

// runner executes steps against a log on a simulated disk.
type runner struct {
	disk         *rafttest.Disk
	log          *wal.Log
	created      bool
	numTornTails int
	segmentBytes int64 // smallSegmentBytes if zero
}

func (r *runner) options() wal.Options {
	return wal.Options{
		FS:           r.disk,
		Identity:     testIdentity,
		SegmentBytes: cmp.Or(r.segmentBytes, smallSegmentBytes),
		Background:   runInline,
		Events:       wal.Events{TornTail: func(string, int64) { r.numTornTails++ }},
	}
}

// open opens the log, creating it if no earlier attempt to create it has succeeded.
func (r *runner) open() (err error) {
	if !r.created {
		_, exists, err := wal.Inspect(r.disk)
		if err != nil {
			return err
		}
		if !exists {
			r.log, err = wal.Create(r.options())
			r.created = err == nil
			return err
		}
	}
	r.log, err = wal.Open(r.options())
	return err
}

// execute runs steps until one fails, and returns the number that succeeded.
func (r *runner) execute(steps []step) (int, error) {
	for i, s := range steps {
		var err error
		switch {
		case s.reopen:
			if err = r.log.Close(); err == nil {
				err = r.open()
			}
		case s.compactTo > 0:
			_, err = r.log.Compact(s.compactTo)
		default:
			err = r.log.Write(s.writes)
		}
		if err != nil {
			return i, err
		}
	}
	return len(steps), nil
}

// mustRun creates a log on a new disk and executes steps.
func mustRun(t *testing.T, seed uint64, steps ...step) *runner {
	t.Helper()
	return mustStart(t, &runner{disk: rafttest.NewDisk(seed)}, steps...)
}

func mustStart(t *testing.T, r *runner, steps ...step) *runner {
	t.Helper()
	if err := r.open(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.execute(steps); err != nil {
		t.Fatal(err)
	}
	return r
}

// checkRecovery reopens the log after a crash and returns the number of steps that the log
// reflects. That number must be stepsDone, or stepsDone+1 if the interrupted step became durable.
func (r *runner) checkRecovery(t *testing.T, models []model, stepsDone int) int {
	t.Helper()
	if err := r.open(); err != nil {
		t.Fatalf("open after %d steps: %v", stepsDone, err)
	}
	diff := models[stepsDone].diff(r.log)
	if diff == "" {
		return stepsDone
	}
	if stepsDone+1 < len(models) {
		if models[stepsDone+1].diff(r.log) == "" {
			return stepsDone + 1
		}
	}
	t.Fatalf("after %d acknowledged steps: %s", stepsDone, diff)
	return 0
}

func requireErrorIs(t *testing.T, op string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s: got error %v, want %v", op, err, want)
	}
}
