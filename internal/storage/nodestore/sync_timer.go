package nodestore

import (
	"sync"
	"time"
)

// smallWriteBytes is the size up to which the duration of a write does not depend on its size.
const smallWriteBytes = 256 << 10

// syncTimer measures the writes to a log, one at a time. It is safe for concurrent use.
type syncTimer struct {
	mu        sync.Mutex // guards the fields below
	latest    time.Duration
	startedAt time.Time // zero unless a write is in progress
	bytes     int       // size of that write
}

func (t *syncTimer) startWrite(bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.startedAt, t.bytes = time.Now(), bytes
}

func (t *syncTimer) endWrite() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.latest, t.startedAt = t.pendingLocked(), time.Time{}
}

// SyncTime implements Store.
func (t *syncTimer) SyncTime() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.latest, t.pendingLocked())
}

// pendingLocked returns the age of the write in progress. A large write counts in proportion,
// because a disk that lacks bandwidth has a queue, not a high latency.
func (t *syncTimer) pendingLocked() time.Duration {
	if t.startedAt.IsZero() {
		return 0
	}
	return time.Duration(float64(time.Since(t.startedAt)) * smallWriteBytes / float64(max(t.bytes, smallWriteBytes)))
}
