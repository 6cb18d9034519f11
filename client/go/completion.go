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

	mu      sync.Mutex // guards waiters, and the change of isDone
	waiters *waiter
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

// wait blocks until c is complete or ctx is canceled, and reports whether c is complete.
func (p *waiterPool) wait(ctx context.Context, c *completion) bool {
	return c.isDone.Load() || p.waitUntil(ctx.Done(), c)
}

// waitUntil is like wait, but gives up when canceled is closed. A nil channel means never.
func (p *waiterPool) waitUntil(canceled <-chan struct{}, c *completion) bool {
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

// add registers w. It returns false if c is already complete.
func (c *completion) add(w *waiter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isDone.Load() {
		return false
	}
	w.next, c.waiters = c.waiters, w
	return true
}

// remove unregisters w. It returns false if c is complete, in which case w is about to be woken.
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
