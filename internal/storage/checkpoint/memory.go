package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/lockd/lockd/raft"
)

// ErrCrashed is returned by a [Memory] after a simulated crash.
var ErrCrashed = errors.New("checkpoint: crashed")

// Step is a point in a Store operation at which a crash can be simulated.
type Step int

// The crash points. All work before a crash point is durable.
const (
	BeforeFlush  Step = iota // the change set is not durable
	AfterFlush               // the change set is durable, but Flush has not returned
	BeforeStage              // the snapshot has been read but is not staged
	BeforeCommit             // a state is staged but is not current
	AfterCommit              // the staged state is current, but Commit has not returned
)

// Media is the simulated disk of a [Memory]. Its contents survive when the Memory is closed or
// crashes. The zero value is an empty disk.
type Media struct {
	// Crash, if not nil, is called at each Step and reports whether to simulate a crash there.
	// After a crash, all calls to that Memory fail with ErrCrashed; use OpenMemory to restart.
	// Crash must not be changed while a call is in progress.
	Crash func(Step) bool

	mu          sync.Mutex // guards the fields below
	current     contents
	quarantined bool // corrupt contents were discarded and not yet replaced
	corrupt     bool
	owner       *Memory
}

// contents is an in-memory state. Each reader gets a copy of the records map.
type contents struct {
	head    Head
	records map[string][]byte
}

// Corrupt marks the stored state as corrupt, so that the next Load reports a [CorruptError].
func (m *Media) Corrupt() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.corrupt = true
}

// Memory is an in-memory [Store] with the same atomicity guarantees as [Disk].
type Memory struct {
	media  *Media
	loaded bool  // guarded by Media.mu
	err    error // guarded by Media.mu; ErrClosed or ErrCrashed once stopped
}

// OpenMemory returns a store with the contents of m. If an earlier Memory is still using m, all
// further calls to the earlier one fail with [ErrCrashed].
func OpenMemory(m *Media) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.owner != nil && m.owner.err == nil {
		m.owner.err = ErrCrashed
	}
	m.owner = &Memory{media: m}
	return m.owner
}

func (s *Memory) withLock(f func(m *Media) error) error {
	s.media.mu.Lock()
	defer s.media.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	return f(s.media)
}

// crashPoint simulates a crash if Media.Crash requests one at step.
func (s *Memory) crashPoint(step Step) error {
	if s.media.Crash != nil && s.media.Crash(step) {
		s.err = ErrCrashed
	}
	return s.err
}

// Head implements State.
func (s *Memory) Head() Head {
	s.media.mu.Lock()
	defer s.media.mu.Unlock()
	return s.media.current.head
}

// Load implements State.
func (s *Memory) Load(add func(Record) error) error {
	var current contents
	var corrupt bool
	err := s.withLock(func(m *Media) error {
		if s.loaded {
			return fmt.Errorf("%w: Load called twice", ErrOutOfOrder)
		}
		current, corrupt = m.current, m.corrupt
		return nil
	})
	if err != nil {
		return err
	}
	if corrupt {
		err = &CorruptError{QuarantinePath: "(memory)", Err: errors.New("simulated corruption")}
	} else {
		err = readAll(current.iterate(), current.head, add)
	}
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	return s.withLock(func(m *Media) error {
		s.loaded = true
		switch {
		case err != nil:
			m.current = contents{}
			m.corrupt = false
			m.quarantined = true
		case m.current.head.Index > 0:
			m.quarantined = false
		case m.quarantined:
			return &CorruptError{
				QuarantinePath: "(memory)",
				Err:            errors.New("corruption was detected before the last restart"),
			}
		}
		return err
	})
}

// Flush implements Store.
func (s *Memory) Flush(set ChangeSet) error {
	return s.withLock(func(m *Media) error {
		if !s.loaded {
			return fmt.Errorf("%w: Flush called before Load", ErrOutOfOrder)
		}
		if err := set.validate(m.current.head.SnapshotMeta); err != nil {
			return err
		}
		if err := s.crashPoint(BeforeFlush); err != nil {
			return err
		}
		if m.current.records == nil {
			m.current.records = map[string][]byte{}
		}
		for _, r := range set.Records {
			if r.Value == nil {
				delete(m.current.records, string(r.Key))
			} else {
				m.current.records[string(r.Key)] = append([]byte{}, r.Value...)
			}
		}
		set.Installed, set.Meta = false, bytes.Clone(set.Meta)
		m.current.head = set.Head
		return s.crashPoint(AfterFlush)
	})
}

// Snapshot implements Store.
func (s *Memory) Snapshot() (raft.Snapshot, error) {
	var snapshot *memorySnapshot
	err := s.withLock(func(m *Media) error {
		if !s.loaded || m.current.head.Index == 0 {
			return fmt.Errorf("%w: cannot take a snapshot: state is empty or not loaded", ErrOutOfOrder)
		}
		snapshot = &memorySnapshot{stream: newStream(m.current.head, m.current.iterate()), store: s}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return snapshot, nil
}

type memorySnapshot struct {
	*stream
	store *Memory
}

// Read implements io.Reader.
func (r *memorySnapshot) Read(p []byte) (n int, err error) {
	if err := r.store.withLock(func(*Media) error { return nil }); err != nil {
		return 0, err
	}
	return r.stream.Read(p)
}

// Close implements io.Closer.
func (r *memorySnapshot) Close() error {
	r.close()
	return nil
}

// Restore implements Store.
func (s *Memory) Restore(meta raft.SnapshotMeta, r io.Reader) (Staged, error) {
	if err := s.withLock(func(*Media) error { return nil }); err != nil {
		return nil, err
	}
	in, err := openStream(meta, r)
	if err != nil {
		return nil, err
	}
	state := contents{head: in.head, records: map[string][]byte{}}
	state.head.Installed = true
	err = in.readRecords(func(r Record) error {
		state.records[string(r.Key)] = append([]byte{}, r.Value...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := s.withLock(func(*Media) error { return s.crashPoint(BeforeStage) }); err != nil {
		return nil, err
	}
	return &memoryStaged{store: s, state: state}, nil
}

// Close implements Store.
func (s *Memory) Close() error {
	s.media.mu.Lock()
	defer s.media.mu.Unlock()
	if s.err == nil {
		s.err = ErrClosed
	}
	return nil
}

// memoryStaged is the Staged state of a Memory. Its flags are guarded by Media.mu.
type memoryStaged struct {
	store            *Memory
	state            contents
	loaded, finished bool
}

// Head implements State.
func (s *memoryStaged) Head() Head { return s.state.head }

// Load implements State.
func (s *memoryStaged) Load(add func(Record) error) error {
	err := s.store.withLock(func(*Media) error {
		if s.finished {
			return fmt.Errorf("%w: Load called after Commit or Discard", ErrOutOfOrder)
		}
		return nil
	})
	if err == nil {
		err = readAll(s.state.iterate(), s.state.head, add)
	}
	if err != nil {
		return err
	}
	return s.store.withLock(func(*Media) error {
		s.loaded = true
		return nil
	})
}

// Commit implements raft.Installation.
func (s *memoryStaged) Commit() error {
	return s.store.withLock(func(m *Media) error {
		switch {
		case !s.loaded, s.finished:
			return fmt.Errorf("%w: Commit called before Load, or after Commit or Discard", ErrOutOfOrder)
		case s.state.head.Index < m.current.head.Index:
			return fmt.Errorf("%w: staged state at index %d is older than the current state at index %d",
				ErrOutOfOrder, s.state.head.Index, m.current.head.Index)
		}
		if err := s.store.crashPoint(BeforeCommit); err != nil {
			return err
		}
		m.current = s.state
		m.quarantined = false
		m.corrupt = false
		s.finished, s.store.loaded = true, true
		return s.store.crashPoint(AfterCommit)
	})
}

// Discard implements raft.Installation.
func (s *memoryStaged) Discard() {
	s.store.media.mu.Lock()
	defer s.store.media.mu.Unlock()
	s.finished = true
}

// memorySource is a recordSource that iterates over a copy of the records.
type memorySource struct {
	keys    []string
	records map[string][]byte
	closed  bool
}

// iterate returns a source for the current records. A shallow copy of the map is sufficient because
// values are replaced, never modified.
func (c contents) iterate() *memorySource {
	return &memorySource{keys: slices.Sorted(maps.Keys(c.records)), records: maps.Clone(c.records)}
}

func (s *memorySource) next() (Record, bool, error) {
	if s.closed {
		return Record{}, false, ErrClosed
	}
	if len(s.keys) == 0 {
		return Record{}, false, nil
	}
	k := s.keys[0]
	s.keys = s.keys[1:]
	return Record{Key: []byte(k), Value: s.records[k]}, true, nil
}

func (s *memorySource) close() { s.closed = true }
