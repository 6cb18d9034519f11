package client

import (
	"context"
	"sync"
	"sync/atomic"
)

// A completion is like a channel that is closed once, but needs no allocation. The zero value is
// not complete. It is safe for concurrent use.
type completion struct {
	isDone atomic.Bool

	mu       sync.Mutex // guards the fields below, and the change of isDone
	waiters  *waiter
	isNudged bool // the next wait returns immediately
}

// A waiter is one goroutine's wait for a completion.
type waiter struct {
	woken chan struct{} // buffer of one
	next  *waiter
}

// complete wakes all waiters. It never blocks.
func (c *completion) complete() {
	c.mu.Lock()
	c.isDone.Store(true)
	c.wakeAndUnlock()
}

// nudge ends the current or next wait without completing c. It never blocks.
func (c *completion) nudge() {
	c.mu.Lock()
	c.isNudged = c.waiters == nil
	c.wakeAndUnlock()
}

func (c *completion) wakeAndUnlock() {
	w := c.waiters
	c.waiters = nil
	c.mu.Unlock()
	for w != nil {
		next := w.next // w may be reused as soon as it is woken
		w.next = nil
		w.woken <- struct{}{}
		w = next
	}
}

// A waiterPool reuses waiters. Each client has its own, because a channel cannot be shared between
// the bubbles of package synctest.
type waiterPool struct{ idle sync.Pool }

// wait blocks until c is complete or nudged. It returns false if ctx is canceled first.
func (p *waiterPool) wait(ctx context.Context, c *completion) bool {
	if c.isDone.Load() {
		return true
	}
	canceled := ctx.Done()
	w, ok := p.idle.Get().(*waiter)
	if !ok {
		w = &waiter{woken: make(chan struct{}, 1)}
	}
	defer p.idle.Put(w)
	if !c.add(w) {
		return true
	}
	select {
	case <-w.woken:
		return true
	case <-canceled:
	}
	if c.remove(w) {
		return false
	}
	<-w.woken
	return true
}

// add registers w. It returns false if c is already complete or nudged.
func (c *completion) add(w *waiter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isDone.Load() || c.isNudged {
		c.isNudged = false
		return false
	}
	w.next, c.waiters = c.waiters, w
	return true
}

// remove unregisters w. It returns false if w is about to be woken.
func (c *completion) remove(w *waiter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for link := &c.waiters; *link != nil; link = &(*link).next {
		if *link == w {
			*link, w.next = w.next, nil
			return true
		}
	}
	return false
}
