package client

import (
	"context"
	"math"
	"slices"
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
	mu        sync.Mutex        // guards the fields below
	byName    map[string]demand // a limit may stem from a function that has returned
	byAddress map[uintptr]block // by the address of Lock.work
}

// A block is a lock with the number of its running functions.
type block struct {
	lock    *Lock
	running int
}

// call runs fn, the function of l, on the calling goroutine.
func (b *runningBlocks) call(ctx context.Context, l *Lock, fn func(context.Context) error) error {
	b.add(l)
	defer b.remove(l)
	return l.work.Call(ctx, fn)
}

func (b *runningBlocks) add(l *Lock) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byName == nil {
		b.byName, b.byAddress = make(map[string]demand), make(map[uintptr]block)
	}
	b.byName[l.Name()] = b.byName[l.Name()].with(l.req)
	address := l.work.Address()
	b.byAddress[address] = block{lock: l, running: b.byAddress[address].running + 1}
}

func (b *runningBlocks) remove(l *Lock) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if d := b.byName[l.Name()]; d.used > l.req.size() {
		b.byName[l.Name()] = demand{used: d.used - l.req.size(), limit: d.limit}
	} else {
		delete(b.byName, l.Name())
	}
	address := l.work.Address()
	if running := b.byAddress[address].running; running > 1 {
		b.byAddress[address] = block{lock: l, running: running - 1}
	} else {
		delete(b.byAddress, address)
	}
}

// mayEnclose reports whether req conflicts with the running functions, or could re-enter a lock of
// theirs.
func (b *runningBlocks) mayEnclose(req *acquireRequest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range req.msg.Names {
		if d, ok := b.byName[name]; ok && (req.msg.Reentrant || !d.with(req).fits()) {
			return true
		}
	}
	return false
}

// enclosing returns the locks with one of the names whose functions the calling goroutine runs,
// innermost first.
func (b *runningBlocks) enclosing(names []string) (locks []*Lock) {
	stack := work.CurrentStack()
	if stack == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, address := range stack {
		if l := b.byAddress[address].lock; l != nil && slices.Contains(names, l.Name()) {
			locks = append(locks, l)
		}
	}
	return locks
}
