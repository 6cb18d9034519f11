package rafttest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// store is the log of a simulated node. It is either a memStorage alone, or a wal.Log on a Disk. In
// the second case, the memStorage records the writes that the WAL has acknowledged as durable.
type store struct {
	node  *Node
	mem   *memStorage
	disk  *Disk
	files *writeTracker
	log   *wal.Log
	// interruptedWrites holds the writes that a crash interrupted. They may or may not be present
	// after a restart.
	interruptedWrites []raft.Write

	stalledUntil    time.Duration // no write completes before this time
	failSync        bool          // the next write fails
	syncFailPending bool          // a Disk sync failure is scheduled but has not occurred
	diskFull        bool
	outOfFDs        bool // no file descriptors are available
	corrupted       bool
}

func newStore(n *Node) store {
	w := n.world
	s := store{node: n, mem: &memStorage{logHashAt: w.checker.logHashAt}}
	s.mem.onAppend = func(e raft.Entry, logHash uint64) { w.checker.checkAppend(n, e, logHash) }
	s.mem.onWrite = func(write raft.Write) { w.checker.checkWrite(n, write) }
	if w.opt.WAL {
		s.disk = NewDisk(w.rand.Uint64())
		s.files = newWriteTracker(s.disk)
	}
	return s
}

func (s *store) walOptions() wal.Options {
	return wal.Options{
		FS:           s.files,
		Identity:     wal.Identity{Peer: s.node.id},
		SegmentBytes: s.node.world.opt.SegmentBytes,
		Background: func(task func()) {
			s.node.after(s.node.world.jitter(time.Millisecond), "segment prepared", task)
		},
	}
}

func (s *store) bootstrap(c raft.Config) error {
	if s.disk != nil {
		log, err := wal.Create(s.walOptions())
		if err == nil {
			err = errors.Join(raft.Bootstrap(log, c), log.Close())
		}
		if err != nil {
			return err
		}
	}
	return raft.Bootstrap(s.mem, c)
}

// bootstrapFromState writes an empty log that starts after meta.
func (s *store) bootstrapFromState(meta raft.SnapshotMeta) error {
	writes := []raft.Write{{Seq: 1, Reset: meta, Hard: raft.HardState{Term: meta.Term}}}
	if s.disk != nil {
		log, err := wal.Create(s.walOptions())
		if err == nil {
			err = errors.Join(log.Write(writes), log.Close())
		}
		if err != nil {
			return err
		}
	}
	return s.mem.Write(writes)
}

// open opens the log and returns its state.
func (s *store) open() (raft.State, error) {
	if s.disk == nil {
		if s.corrupted {
			return raft.State{}, fmt.Errorf("rafttest: %w", wal.ErrCorrupt)
		}
		return s.mem.Load()
	}
	_, exists, err := wal.Inspect(s.files)
	open := wal.Open
	if err == nil && !exists {
		open = wal.Create
	}
	if s.log, err = open(s.walOptions()); err != nil {
		return raft.State{}, err
	}
	state, err := s.log.Load()
	if err != nil {
		return raft.State{}, err
	}
	s.corrupted = false // any flipped bit was in unused space
	if err := s.reconcile(state); err != nil {
		s.node.world.Fail("%v lost durable data: %v", s.node, err)
		return raft.State{}, err
	}
	return state, nil
}

// reconcile checks that the WAL contains exactly the acknowledged writes, plus a prefix of the
// interrupted writes. It updates s.mem to match.
func (s *store) reconcile(state raft.State) error {
	interruptedWrites := s.interruptedWrites
	s.interruptedWrites = nil
	for !s.matches(state) {
		if len(interruptedWrites) == 0 {
			want, _ := s.mem.Load()
			return fmt.Errorf("got %s, want %s", formatState(state), formatState(want))
		}
		if err := s.mem.Write(interruptedWrites[:1]); err != nil {
			return err
		}
		interruptedWrites = interruptedWrites[1:]
	}
	if _, err := s.mem.Compact(state.Base.Index); err != nil {
		return err
	}
	if s.mem.base.Position != state.Base.Position || s.mem.base.Config.Index != state.Base.Config.Index {
		return fmt.Errorf("got base %+v, want %+v", state.Base, s.mem.base)
	}
	for i := state.Base.Index + 1; i <= state.Last; {
		entries, err := s.log.Read(i, state.Last, 1<<20)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if want := s.mem.entries[i-state.Base.Index-1]; !slices.Equal(e.Bytes(), want.Bytes()) {
				return fmt.Errorf("entry %d is %v, want %v", i, e, want)
			}
			i++
		}
	}
	return nil
}

func (s *store) matches(state raft.State) bool {
	lastTerm := state.Base.Term
	if n := len(state.Runs); n > 0 {
		lastTerm = state.Runs[n-1].Term
	}
	return state.Hard == s.mem.hard && state.Base.Index >= s.mem.base.Index &&
		s.mem.lastPosition() == raft.Position{Index: state.Last, Term: lastTerm}
}

func formatState(s raft.State) string {
	return fmt.Sprintf("term %d vote %v, log after %d/%d to %d with terms %v",
		s.Hard.Term, s.Hard.Vote, s.Base.Index, s.Base.Term, s.Last, s.Runs)
}

func (s *store) write(ws []raft.Write) error {
	if s.failSync {
		return s.writeWithSyncError(ws)
	}
	if s.disk == nil {
		switch {
		case s.diskFull:
			return fmt.Errorf("rafttest: %w", raft.ErrDiskFull)
		case s.outOfFDs:
			return fmt.Errorf("rafttest: %w", raft.ErrResourceExhausted)
		}
		return s.mem.Write(ws)
	}
	if err := s.log.Write(ws); err != nil {
		// An EIO is expected if a sync failure was injected into an earlier write that performed no
		// sync.
		if s.syncFailPending && errors.Is(err, syscall.EIO) {
			s.syncFailPending, s.interruptedWrites = false, ws
			return err
		}
		expected := (s.diskFull && errors.Is(err, raft.ErrDiskFull)) ||
			(s.outOfFDs && errors.Is(err, raft.ErrResourceExhausted))
		if !expected {
			s.node.world.Fail("%v cannot write its log: %v", s.node, err)
		}
		return err
	}
	return s.mem.Write(ws)
}

// writeWithSyncError injects a sync error into a write, which may be partially applied.
func (s *store) writeWithSyncError(ws []raft.Write) error {
	s.failSync = false
	if s.disk == nil {
		if err := s.mem.Write(ws[:s.node.world.rand.IntN(len(ws)+1)]); err != nil {
			return err
		}
		return errInjected
	}
	s.disk.FailSync(1)
	err := s.log.Write(ws)
	s.syncFailPending = !errors.Is(err, syscall.EIO) // no sync occurred, so a later one fails
	if err == nil {
		return s.mem.Write(ws)
	}
	s.interruptedWrites = ws
	return err
}

func (s *store) read(lo, hi raft.Index, maxBytes int) ([]raft.Entry, error) {
	if s.log == nil {
		return s.mem.Read(lo, hi, maxBytes)
	}
	return s.log.Read(lo, hi, maxBytes)
}

func (s *store) compact(upTo raft.Index) (raft.Position, error) {
	if s.log == nil {
		// Randomly compact fewer entries than requested, as a Storage is allowed to do.
		return s.mem.Compact(upTo - min(upTo, raft.Index(s.node.world.rand.IntN(3))))
	}
	base, err := s.log.Compact(upTo)
	if err != nil {
		return base, err
	}
	return s.mem.Compact(base.Index)
}

// crash simulates a crash during job.
func (s *store) crash(job diskJob, powerCut bool) {
	w := s.node.world
	writing := len(job.writes) > 0 && !job.skipStorage
	if writing {
		w.coverage.hit(coverCrashInWrite)
	}
	if s.disk == nil {
		switch {
		case writing && !s.diskFull && !s.outOfFDs:
			// Persist a random prefix. This cannot fail, because an Engine's writes are always
			// valid.
			_ = s.mem.Write(job.writes[:w.rand.IntN(len(job.writes)+1)])
		case job.compactTo > 0 && w.chance(0.5):
			_, _ = s.mem.Compact(job.compactTo) // cannot fail for valid entries
		}
		return
	}
	if powerCut {
		s.disk.CutAt(1 + w.rand.IntN(10))
	}
	if powerCut || w.chance(0.5) {
		switch { // a crashing node never sees the result
		case writing:
			s.interruptedWrites = job.writes
			_ = s.log.Write(job.writes)
		case job.compactTo > 0:
			_, _ = s.log.Compact(job.compactTo)
		}
	}
	if powerCut {
		w.coverage.hit(coverPowerCut)
		s.disk.Crash()
		s.syncFailPending = false
	} else {
		s.disk.Kill()
	}
	s.log = nil
}

// setFull makes the disk full or restores its capacity.
func (s *store) setFull(diskFull bool) {
	s.diskFull = diskFull
	if s.disk == nil {
		return
	}
	s.disk.SetCapacity(0)
	if diskFull {
		s.disk.SetCapacity(max(s.disk.Used(), 1))
	}
}

// setOutOfFDs makes opening files fail with EMFILE, or succeed again.
func (s *store) setOutOfFDs(outOfFDs bool) {
	s.outOfFDs = outOfFDs
	if s.disk == nil {
		return
	}
	s.disk.FailCalls(0, 0, 0)
	if outOfFDs {
		s.disk.FailCalls(1, math.MaxInt32, syscall.EMFILE)
	}
}

// corrupt flips a bit of the log at an offset where the corruption is distinguishable from a torn
// write. It reports whether it found such an offset.
func (s *store) corrupt() bool {
	if s.disk == nil {
		s.corrupted = true
		return true
	}
	r := s.node.world.rand
	names, err := s.disk.List()
	if err != nil {
		return false
	}
	name := names[r.IntN(len(names))]
	if !strings.HasSuffix(name, ".wal") || s.files.lastOffset[name] == nil {
		return false
	}
	limit := max(*s.files.lastOffset[name], segmentHeaderBytes)
	s.corrupted = s.disk.FlipBit(name, r.Int64N(8*limit)) == nil
	return s.corrupted
}

// segmentHeaderBytes is the size of the header of a WAL segment.
const segmentHeaderBytes = 4096
