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

	mu       sync.Mutex    // guards the fields below, and the change of isDone
	first    chan struct{} // from the pool; receives a value to wake the first waiter
	others   chan struct{} // closed to wake any further waiters
	isNudged bool          // the next wait returns immediately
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
	c.isNudged = c.first == nil
	c.wakeAndUnlock()
}

func (c *completion) wakeAndUnlock() {
	first, others := c.first, c.others
	c.first, c.others = nil, nil
	c.mu.Unlock()
	if first != nil {
		first <- struct{}{}
	}
	if others != nil {
		close(others)
	}
}

// A waiterPool reuses channels. Each client has its own, because a channel cannot be shared between
// the bubbles of package synctest.
type waiterPool struct{ idle sync.Pool }

// wait blocks until c is complete or nudged. It returns false if ctx is canceled first.
func (p *waiterPool) wait(ctx context.Context, c *completion) bool {
	if c.isDone.Load() {
		return true
	}
	canceled := ctx.Done()
	own, ok := p.idle.Get().(chan struct{})
	if !ok {
		own = make(chan struct{}, 1)
	}
	defer p.idle.Put(own)
	woken := c.add(own)
	if woken == nil {
		return true
	}
	select {
	case <-woken:
		return true
	case <-canceled:
	}
	if woken != own || c.remove(own) {
		return c.isDone.Load()
	}
	<-own
	return true
}

// add registers a waiter, and returns the channel that wakes it. It returns nil if c is already
// complete or nudged.
func (c *completion) add(own chan struct{}) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.isDone.Load() || c.isNudged:
		c.isNudged = false
		return nil
	case c.first == nil:
		c.first = own
		return own
	case c.others == nil:
		c.others = make(chan struct{})
	}
	return c.others
}

// remove unregisters the first waiter. It returns false if that waiter is about to be woken.
func (c *completion) remove(own chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first != own {
		return false
	}
	c.first = nil
	return true
}
