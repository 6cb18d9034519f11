package client

import (
	"context"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
)

// selfWaitCheckInterval is the minimum time between searches for requests that wait for themselves.
const selfWaitCheckInterval = 500 * time.Millisecond

// A caller describes the holds in which a call is nested.
type caller struct {
	stack     work.Stack
	ancestors []*Lock // the holds of the call's context; nil for a lease
}

// currentCaller inspects ctx and the stack, which is too slow for an ordinary request.
func currentCaller(ctx context.Context) caller {
	c := caller{stack: work.CurrentStack()}
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		c.ancestors = append(c.ancestors, h.lock)
	}
	return c
}

func (c caller) isNested() bool { return c.stack != nil || len(c.ancestors) > 0 }

func (c caller) holds(l *Lock) bool {
	return slices.Contains(c.ancestors, l) || c.stack.IsInside(&l.work)
}

// nudgeQueued makes the caller of each queued request call warnIfSelfWait once. Only that goroutine
// can inspect its stack. The driver's timer calls nudgeQueued, so a short wait costs nothing.
func (d *driver) nudgeQueued(now time.Duration) {
	if len(d.holds) == 0 || now-d.nudgedAt < selfWaitCheckInterval {
		return
	}
	d.nudgedAt = now
	for _, call := range d.calls {
		if call.wasQueued && !call.wasNudged {
			call.wasNudged = true
			call.done.nudge()
		}
	}
}

// warnIfSelfWait logs a warning if call is queued behind a lock whose function has made the call.
// The context is no evidence, because other goroutines can share it and outlive the function.
func (s *Session) warnIfSelfWait(call *pendingCall) {
	stack := work.CurrentStack()
	if stack == nil {
		return
	}
	req := call.acquire
	requested := func(name string) bool { return slices.Contains(req.msg.Names, name) }
	slots, isBlocked := max(req.slotCount, 1), false
	s.driver.step(func(d *driver, _ time.Duration) {
		for _, l := range d.holds {
			if call.wasQueued && slices.ContainsFunc(l.req.msg.Names, requested) && stack.IsInside(&l.work) {
				slots += max(l.req.slotCount, 1)
				isBlocked = slots > req.slotLimit // which is 0 unless the lock is a semaphore
			}
		}
	})
	if isBlocked {
		s.c.log.warnRarely("a lock request waits for itself; pass the context of the enclosing lock, with Reentrant",
			"lock", call.name)
	}
}
