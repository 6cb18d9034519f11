package work

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A Counter counts running functions. Unlike with a sync.WaitGroup, a wait can be canceled, and
// functions can start at any time. The zero value is ready to use.
type Counter struct {
	mu      sync.Mutex // guards the fields below
	running int
	sealed  bool
	idle    chan struct{} // closed when running drops to zero; nil unless Pending has returned it
}

// Begin records that a function starts. Under a lock, the caller must then check that the lock is
// still held. Close ends the hold before it calls Pending, so either Close waits or the function
// does not start. Begin returns false if the counter is sealed.
func (c *Counter) Begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running++
	return !c.sealed
}

// End must be called once for every call to Begin. It reports whether no function remains.
func (c *Counter) End() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	if c.running == 0 && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
	return c.running == 0
}

// SealIfIdle makes later calls to Begin return false, unless a function is running. It reports
// whether this call has sealed the counter.
func (c *Counter) SealIfIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sealed || c.running > 0 {
		return false
	}
	c.sealed = true
	return true
}

// A Runner records the jobs under a lock.
type Runner interface {
	// Begin and End enclose a job, like the methods of Counter.
	Begin() bool
	End()

	// Call runs a job on the calling goroutine, so that its requests are recognized as nested.
	Call(ctx context.Context, job func(context.Context) error) error

	Counter() *Counter
}

// A Hold is a lock under which package cron runs jobs.
type Hold interface {
	Runner

	// MarkStanding declares that the lock is kept between jobs, so Shutdown releases it once idle.
	MarkStanding()

	// IsDraining reports whether the client is shutting down.
	IsDraining() bool

	// LimitReport sets how long WithLock tries to record the success of a run with a schedule. Only
	// the function of WithLock may call it.
	LimitReport(d time.Duration)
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

// FromContext returns the innermost hold of ctx, or nil unless that is a lock.
func FromContext(ctx context.Context) Hold {
	if hold, ok := ctx.Value(HoldKey{}).(interface{ Work() Hold }); ok {
		return hold.Work()
	}
	return nil
}

// Discard starts the release of a hold under which no job has started, so that it does not count as
// a run.
func Discard(h Hold) {
	if h, ok := h.(interface{ Discard() }); ok {
		h.Discard()
	}
}

// IsCancellation reports whether err results from the end of ctx, which includes its deadline. A
// cause, such as a signal, need not match the context's error.
func IsCancellation(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)))
}
