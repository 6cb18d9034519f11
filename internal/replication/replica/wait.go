package replica

import (
	"container/heap"
	"context"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/raft"
)

// waitList holds the goroutines that wait for a log entry to be applied. They are in a heap ordered
// by log index, so that applying an entry wakes only the goroutines that wait for it.
type waitList struct {
	applied atomic.Uint64 // last entry for which Options.Applied has returned

	mu    sync.Mutex // guards the fields below
	queue waitQueue
	err   error
}

type waiter struct {
	index raft.Index
	pos   int // position in the heap; -1 once woken
	woken chan struct{}
}

// AppliedIndex returns the index of the last applied entry for which Options.Applied has returned.
func (r *Replica) AppliedIndex() raft.Index { return raft.Index(r.waiters.applied.Load()) }

// Wait blocks until the entry at index has been applied and Options.Applied has returned for it, or
// until a snapshot that covers it is installed. It returns the cause of ctx if ctx is done first,
// and the fatal error if the Replica has failed.
func (r *Replica) Wait(ctx context.Context, index raft.Index) error {
	return r.waiters.wait(ctx, index)
}

func (l *waitList) wait(ctx context.Context, index raft.Index) error {
	w, err := l.add(index)
	if w == nil {
		return err
	}
	select {
	case <-w.woken:
		return l.result(index)
	case <-ctx.Done():
		l.remove(w)
		return context.Cause(ctx)
	}
}

// add registers a waiter for index. It returns a nil waiter if the entry is already applied or the
// Replica has failed.
func (l *waitList) add(index raft.Index) (*waiter, error) {
	if l.applied.Load() >= uint64(index) {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil || l.applied.Load() >= uint64(index) {
		return nil, l.resultLocked(index)
	}
	w := &waiter{index: index, woken: make(chan struct{})}
	heap.Push(&l.queue, w)
	return w, nil
}

func (l *waitList) result(index raft.Index) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.resultLocked(index)
}

func (l *waitList) resultLocked(index raft.Index) error {
	if l.applied.Load() >= uint64(index) {
		return nil
	}
	return l.err
}

func (l *waitList) remove(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.pos >= 0 {
		heap.Remove(&l.queue, w.pos)
	}
}

// advance sets the applied index and wakes the waiters for all entries up to it.
func (l *waitList) advance(index raft.Index) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied.Store(uint64(index))
	for len(l.queue) > 0 && l.queue[0].index <= index {
		l.wakeFirst()
	}
}

func (l *waitList) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	for len(l.queue) > 0 {
		l.wakeFirst()
	}
}

func (l *waitList) wakeFirst() {
	w, _ := heap.Pop(&l.queue).(*waiter)
	close(w.woken)
}

// waitQueue implements heap.Interface.
type waitQueue []*waiter

func (q waitQueue) Len() int           { return len(q) }
func (q waitQueue) Less(i, j int) bool { return q[i].index < q[j].index }

func (q waitQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].pos, q[j].pos = i, j
}

// Push implements heap.Interface.
func (q *waitQueue) Push(x any) {
	w, _ := x.(*waiter)
	w.pos = len(*q)
	*q = append(*q, w)
}

// Pop implements heap.Interface.
func (q *waitQueue) Pop() any {
	last := len(*q) - 1
	w := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	w.pos = -1
	return w
}
