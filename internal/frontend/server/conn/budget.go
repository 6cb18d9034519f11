package conn

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// allowanceBytes is the amount that each stream may buffer before it is charged to the budget.
	allowanceBytes = 16 << 10
	// stallTimeout is how long a stream may go without progress before it is closed. It applies
	// only while the budget is exceeded, and only to streams that are charged to the budget.
	stallTimeout = 500 * time.Millisecond
)

// Budget limits the total memory that streams use for unread output and partially received frames.
// Most streams stay within a small allowance and are never charged. While the budget is exceeded,
// large frames wait, and the streams that have been stalled the longest are closed.
//
// A Budget is safe for concurrent use.
type Budget struct {
	limit    int64
	used     atomic.Int64
	exceeded chan struct{} // wakes Run; capacity 1
	admitSem chan struct{} // serializes Admit; capacity 1

	mu           sync.Mutex            // guards the fields below; no other mutex is acquired under it
	lastProgress map[*Stream]time.Time // has an entry for each charged stream
	available    chan struct{}         // closed when used drops to limit; nil if there are no waiters
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int) *Budget {
	return &Budget{
		limit:        int64(limit),
		exceeded:     make(chan struct{}, 1),
		admitSem:     make(chan struct{}, 1),
		lastProgress: make(map[*Stream]time.Time),
	}
}

// Usage returns the number of bytes in use and the limit.
func (b *Budget) Usage() (used, limit int64) { return b.used.Load(), b.limit }

// Admit waits until the usage is within the limit, and then calls allocate, which adds to the
// buffers of s. Calls are serialized so that they do not all claim the same free memory. If s is
// closed, Admit stops waiting and may return without calling allocate.
func (b *Budget) Admit(s *Stream, allocate func()) {
	select {
	case b.admitSem <- struct{}{}:
		b.wait(s)
		allocate()
		<-b.admitSem
	case <-s.done:
	}
}

// wait blocks until the usage is within the limit or s is closed.
func (b *Budget) wait(s *Stream) {
	for {
		b.mu.Lock()
		if b.used.Load() <= b.limit {
			b.mu.Unlock()
			return
		}
		if b.available == nil {
			b.available = make(chan struct{})
		}
		available := b.available
		b.mu.Unlock()
		sleep.Wake(b.exceeded)
		select {
		case <-available:
		case <-s.done:
			return
		}
	}
}

// Run closes stalled streams whenever other streams need their memory. It returns when ctx is done.
func (b *Budget) Run(ctx context.Context) {
	for {
		select {
		case <-b.exceeded:
		case <-ctx.Done():
			return
		}
		for b.used.Load() > b.limit {
			if b.evictStalled() {
				continue
			}
			select {
			case <-time.After(stallTimeout / 10):
			case <-ctx.Done():
				return
			}
		}
	}
}

// evictStalled closes stalled streams, longest stall first, and reports whether there were any. It
// continues until half of the budget is free, because more demand is likely to follow.
func (b *Budget) evictStalled() bool {
	b.mu.Lock()
	var stalled []*Stream
	for s, last := range b.lastProgress {
		if time.Since(last) >= stallTimeout {
			stalled = append(stalled, s)
		}
	}
	slices.SortFunc(stalled, func(x, y *Stream) int { return b.lastProgress[x].Compare(b.lastProgress[y]) })
	b.mu.Unlock()
	for _, s := range stalled {
		if s.hasUnwritten() {
			s.Abort(NewCloseError(wire.TooSlow, "client stopped reading while the node was low on buffer memory"))
		} else {
			s.Shutdown(NewCloseError(wire.TooSlow, "frame stayed incomplete while the node was low on buffer memory"))
		}
		if b.used.Load() <= b.limit/2 {
			break
		}
	}
	return len(stalled) > 0
}

// update changes the number of bytes that are charged for s.
func (b *Budget) update(s *Stream, oldCharge, newCharge int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Add(newCharge-oldCharge) <= b.limit && b.available != nil {
		close(b.available)
		b.available = nil
	}
	switch {
	case newCharge == 0:
		delete(b.lastProgress, s)
	case oldCharge == 0:
		b.lastProgress[s] = time.Now()
	}
}

// recordProgress notes that the peer of s is reading.
func (b *Budget) recordProgress(s *Stream) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.lastProgress[s]; ok {
		b.lastProgress[s] = time.Now()
	}
}

// account is one stream's share of a budget. The stream's mutex guards it.
type account struct {
	budget        *Budget // nil if the stream is exempt
	reservedBytes int     // size of the large frame that is being received
	retainedBytes int     // see SetRetained
	chargedBytes  int64   // amount currently charged to budget
}

// due returns the amount to charge for an open stream with the given unwritten output.
func (a *account) due(unwritten int) int64 {
	return int64(max(0, unwritten+a.reservedBytes+a.retainedBytes-allowanceBytes))
}

// charge replaces the amount that is charged for s.
func (a *account) charge(s *Stream, bytes int64) {
	if a.budget != nil && bytes != a.chargedBytes {
		a.budget.update(s, a.chargedBytes, bytes)
		a.chargedBytes = bytes
	}
}

// updateBudgetLocked charges the stream's current buffer usage to its budget.
func (s *Stream) updateBudgetLocked() {
	if s.closed {
		s.account.charge(s, 0)
	} else {
		s.account.charge(s, s.account.due(s.out.unwritten()))
	}
}

// SetRetained charges the stream for n bytes that its fill callback is holding for later calls. It
// must be called from the callback, and the stream must have a budget. The call counts as progress,
// because the callback runs only after earlier output was written. SetRetained does not wait for
// memory; if the budget is exceeded, it triggers the eviction of stalled streams.
func (s *Stream) SetRetained(n int) {
	s.mu.Lock()
	if s.account.retainedBytes != n {
		s.account.retainedBytes = n
		s.updateBudgetLocked()
	}
	s.mu.Unlock()
	if n == 0 {
		return
	}
	s.account.budget.recordProgress(s)
	if s.account.budget.used.Load() > s.account.budget.limit {
		sleep.Wake(s.account.budget.exceeded)
	}
}

func (s *Stream) hasUnwritten() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.unwritten() > 0
}
