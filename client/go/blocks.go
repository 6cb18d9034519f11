package client

import (
	"container/list"
	"context"
	"math"
	"sync"

	"github.com/lockd/lockd/client/go/internal/work"
)

// A demand is the part of a lock that some holds or requests take together. The zero value is empty.
type demand struct {
	used  int
	limit int // lowest limit of the members
}

// with returns the sum of d and the demand of req.
func (d demand) with(req *acquireRequest) demand {
	limit := max(req.slotLimit, 1)
	if req.msg.Mode == ModeShared {
		limit = math.MaxInt
	}
	if d.used > 0 {
		limit = min(limit, d.limit)
	}
	return demand{used: d.used + req.size(), limit: limit}
}

// fits reports whether all members can hold the lock at once.
func (d demand) fits() bool { return d.used <= d.limit }

// size returns the number of slots of the request, or 1 if the lock is not a semaphore.
func (req *acquireRequest) size() int { return max(req.slotCount, 1) }

// runningBlocks indexes the locks whose functions are running. A request inspects its stack, which
// is slow, only if the index shows that such a function could block it. The zero value is empty.
type runningBlocks struct {
	mu     sync.Mutex // guards byName and its values
	byName map[string]*namedBlocks
}

type namedBlocks struct {
	locks  list.List // of *Lock
	demand demand    // the limit may stem from a function that has returned
}

// call runs fn, the function of l, on the calling goroutine.
func (b *runningBlocks) call(ctx context.Context, l *Lock, fn func(context.Context) error) error {
	defer b.remove(l, b.add(l))
	return l.work.Call(ctx, fn)
}

func (b *runningBlocks) add(l *Lock) *list.Element {
	b.mu.Lock()
	defer b.mu.Unlock()
	blocks := b.byName[l.Name()]
	if blocks == nil {
		if b.byName == nil {
			b.byName = make(map[string]*namedBlocks)
		}
		blocks = new(namedBlocks)
		b.byName[l.Name()] = blocks
	}
	blocks.demand = blocks.demand.with(l.req)
	return blocks.locks.PushBack(l)
}

func (b *runningBlocks) remove(l *Lock, element *list.Element) {
	b.mu.Lock()
	defer b.mu.Unlock()
	blocks := b.byName[l.Name()]
	blocks.locks.Remove(element)
	blocks.demand.used -= l.req.size()
	if blocks.locks.Len() == 0 {
		delete(b.byName, l.Name())
	}
}

// mayEnclose reports whether req conflicts with the running functions, or could re-enter a lock of
// theirs.
func (b *runningBlocks) mayEnclose(req *acquireRequest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range req.msg.Names {
		if blocks := b.byName[name]; blocks != nil && (req.msg.Reentrant || !blocks.demand.with(req).fits()) {
			return true
		}
	}
	return false
}

// enclosing returns the locks with one of the names whose functions the calling goroutine runs.
func (b *runningBlocks) enclosing(names []string) (locks []*Lock) {
	stack := work.CurrentStack()
	if stack == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range names {
		if blocks := b.byName[name]; blocks != nil {
			for e := blocks.locks.Back(); e != nil; e = e.Prev() {
				if l, _ := e.Value.(*Lock); stack.IsInside(&l.work) {
					locks = append(locks, l)
				}
			}
		}
	}
	return locks
}
