package replica

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// Limits of the backlog. One change set is at most about 0.5 MiB.
const (
	maxBacklogSets  = 64
	maxBacklogBytes = 32 << 20
	// maxBacklogAge is the time for which a set may wait before the backlog counts as congested.
	maxBacklogAge = 500 * time.Millisecond
)

// changeSet holds the changes up to a log entry. It is written in one transaction.
type changeSet struct {
	meta    raft.SnapshotMeta
	changes locktable.Changes
	bytes   int
	addedAt time.Time
}

func (s changeSet) encode() checkpoint.ChangeSet {
	c := s.changes
	out := checkpoint.ChangeSet{
		SnapshotMeta: s.meta, Meta: c.Meta, Hash: c.Hash, Count: c.Count,
		Records: make([]checkpoint.Record, len(c.Records)),
	}
	for i, record := range c.Records {
		out.Records[i] = checkpoint.Record(record)
	}
	return out
}

// backlog is the FIFO queue of change sets that are waiting to be written.
type backlog struct {
	notEmpty chan struct{} // signals that there is a set to write
	notFull  chan struct{} // signals that space has become available

	mu     sync.Mutex // guards the fields below
	sets   []changeSet
	bytes  int
	closed bool // flushing has stopped
}

func newBacklog() backlog {
	return backlog{notEmpty: make(chan struct{}, 1), notFull: make(chan struct{}, 1)}
}

// add appends a set and reports whether the backlog is now full.
func (b *backlog) add(s changeSet) (full bool) {
	for _, r := range s.changes.Records {
		s.bytes += len(r.Key) + len(r.Value)
	}
	s.addedAt = time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sets = append(b.sets, s)
	b.bytes += s.bytes
	sleep.Wake(b.notEmpty)
	return b.full()
}

// full reports whether the backlog has reached a limit. b.mu must be held.
func (b *backlog) full() bool { return len(b.sets) >= maxBacklogSets || b.bytes >= maxBacklogBytes }

var _ raft.CongestionReporter = (*Replica)(nil)

// IsCongested reports whether the disk is so slow that the backlog is half full. The leader must
// then reject commands, because a full backlog blocks Apply, and with it the keepalives.
func (r *Replica) IsCongested() bool {
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	isHalfFull := len(b.sets) >= maxBacklogSets/2 || b.bytes >= maxBacklogBytes/2
	return isHalfFull && time.Since(b.sets[0].addedAt) >= maxBacklogAge
}

// wait blocks until the backlog has space or is closed, and returns how long it blocked. Only Apply
// calls it.
func (b *backlog) wait() (waited time.Duration) {
	var start time.Time
	for {
		b.mu.Lock()
		canProceed := b.closed || !b.full()
		b.mu.Unlock()
		switch {
		case canProceed && start.IsZero():
			return 0
		case canProceed:
			return time.Since(start)
		case start.IsZero():
			start = time.Now()
		}
		<-b.notFull
	}
}

func (b *backlog) first() (changeSet, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.sets) == 0 {
		return changeSet{}, false
	}
	return b.sets[0], true
}

// drop removes the first set.
func (b *backlog) drop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes -= b.sets[0].bytes
	b.sets[0] = changeSet{}
	b.sets = b.sets[1:]
	if len(b.sets) == 0 {
		b.sets = nil
	}
	sleep.Wake(b.notFull)
}

// clear removes all sets.
func (b *backlog) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sets, b.bytes = nil, 0
	sleep.Wake(b.notFull)
}

// close records that flushing has stopped, and unblocks wait.
func (b *backlog) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	sleep.Wake(b.notFull)
}

func (b *backlog) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}
