package work

import (
	"context"
	"sync"
)

// A Counter counts running functions. Unlike with a sync.WaitGroup, a wait can be canceled, and
// functions can start at any time. The zero value is ready to use.
type Counter struct {
	mu      sync.Mutex // guards the fields below
	running int
	idle    chan struct{} // closed when running drops to zero; nil unless Pending has returned it
}

// Begin records that a function starts. Under a lock, the caller must then check that the lock is
// still held. Close ends the hold before it calls Pending, so either Close waits or the function
// does not start.
func (c *Counter) Begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running++
}

// End must be called once for every call to Begin.
func (c *Counter) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running--; c.running == 0 && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// Pending returns a channel that is closed when no function is running, or nil if none is running
// now.
func (c *Counter) Pending() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running > 0 && c.idle == nil {
		c.idle = make(chan struct{})
	}
	return c.idle
}

// HoldKey is the context key of the innermost hold that a context belongs to.
type HoldKey struct{}

// FromContext returns the counter of the innermost hold of ctx, or nil unless that is a lock.
func FromContext(ctx context.Context) *Counter {
	if hold, ok := ctx.Value(HoldKey{}).(interface{ Work() *Counter }); ok {
		return hold.Work()
	}
	return nil
}
