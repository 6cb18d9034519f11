package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// detachedWarningDelay is how long a detached request waits for its ancestor before a warning.
const detachedWarningDelay = 5 * time.Second

// An enclosingHold is a hold of the caller that has a requested name and is still held.
type enclosingHold struct {
	req       *acquireRequest
	lock      *Lock // nil for a lease
	inContext bool  // the request's context derives from that of the hold
}

// overlaps reports whether the hold that other has requested has one of the names of req. It ignores
// a hold of another kind, for which the cluster rejects req.
func (req *acquireRequest) overlaps(other *acquireRequest) bool {
	return other != nil && other.session.c == req.session.c &&
		(other.msg.Mode == ModeSlot) == (req.msg.Mode == ModeSlot) &&
		slices.ContainsFunc(other.msg.Names, func(name string) bool { return slices.Contains(req.msg.Names, name) })
}

// contextHolds returns the enclosing holds of ctx, innermost first.
//
// A detached context shows that its user may outlive the function or the lease, so only a re-entry
// counts it as nested.
func contextHolds(ctx context.Context, req *acquireRequest) (holds []enclosingHold) {
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		hold := enclosingHold{lock: h.lock, inContext: true}
		switch {
		case h.lock != nil && req.overlaps(h.lock.req) && h.lock.isHeld():
			hold.req = h.lock.req
		case h.lease != nil && req.overlaps(h.lease.req) && h.lease.Err() == nil:
			hold.req = h.lease.req
		default:
			continue
		}
		if !req.msg.Reentrant && (h.lock == nil || !h.lock.isHandle()) && h.isDetached(ctx) {
			req.detachedFrom = new(h)
			continue
		}
		holds = append(holds, hold)
	}
	return holds
}

// appendBlockHolds appends the other enclosing holds whose function the calling goroutine runs.
func (c *Client) appendBlockHolds(holds []enclosingHold, req *acquireRequest) []enclosingHold {
	if !c.blocks.mayEnclose(req) {
		return holds
	}
	for _, l := range c.blocks.enclosing(req.msg.Names) {
		isListed := slices.ContainsFunc(holds, func(h enclosingHold) bool { return h.lock == l })
		if !isListed && req.overlaps(l.req) && l.isHeld() {
			holds = append(holds, enclosingHold{req: l.req, lock: l})
		}
	}
	return holds
}

// acquire re-enters the lock if an enclosing lock holds it, and otherwise requests it with a new
// owner ID. Only a re-entry reuses an owner ID, so requests with the same parent exclude each
// other. Like acquireWithOwner, it takes ownership of req.
func (c *Client) acquire(ctx context.Context, req *acquireRequest) *result {
	if err := c.checkAdmission(ctx, req); err != nil {
		return &result{err: &Error{Op: req.op, Name: req.msg.Names[0], Known: true, Err: err}}
	}
	// A re-entry goes to the innermost lock. A reader is also rejected under the context of its own
	// shared lock, so that the error does not depend on whether a writer is waiting.
	isReentered := func(h enclosingHold) bool {
		return h.lock != nil && h.req.session == req.session && (h.inContext || req.msg.Reentrant) &&
			req.msg.Mode != ModeSlot
	}
	holds := contextHolds(ctx, req)
	if !slices.ContainsFunc(holds, isReentered) { // inspecting the stack is slow
		holds = c.appendBlockHolds(holds, req)
	}
	if i := slices.IndexFunc(holds, isReentered); i >= 0 {
		if r, ok := c.reenter(ctx, req, holds[i].lock); ok {
			return r
		}
	} else if err := c.checkCapacity(ctx, req, holds); err != nil {
		return &result{err: asError(err).withOp(req.op, req.msg.Names[0])}
	}
	if h := req.detachedFrom; h != nil {
		name := req.msg.Names[0]
		defer time.AfterFunc(detachedWarningDelay, func() {
			if (h.lock != nil && h.lock.isHeld()) || (h.lease != nil && h.lease.Err() == nil) {
				c.log.warnRarely("a request is waiting for the lock that its context derives from; "+
					"this is a deadlock if the holder waits for the request", "lock", name)
			}
		}).Stop()
	}
	return c.acquireWithOwner(ctx, req, req.session.lastOwner.Add(1))
}

// checkCapacity returns ErrAlreadyHeld if req would wait until one of the holds ends.
func (c *Client) checkCapacity(ctx context.Context, req *acquireRequest, holds []enclosingHold) error {
	if req.msg.Wait == 0 {
		return nil
	}
	for _, name := range req.msg.Names {
		d := demand{}.with(req)
		for _, h := range holds {
			if slices.Contains(h.req.msg.Names, name) {
				d = d.with(h.req)
			}
		}
		if !d.fits() && req.msg.Mode == ModeSlot { // SetSlots may have overridden the limits
			info, err := c.Get(ctx, name, Limit(1))
			if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrForbidden) {
				return err
			}
			if info.Fixed {
				d.limit = info.Slots
			}
		}
		if !d.fits() {
			return &Error{Code: uint16(wire.AlreadyHeld), Known: true, Err: ErrAlreadyHeld}
		}
	}
	return nil
}

// checkQueuedReader returns ErrDeadlock if call is a shared request that is queued under a function
// that holds the same lock. The writer ahead of it waits for that function. It must run on the
// goroutine that made the request.
func (s *Session) checkQueuedReader(call *pendingCall) error {
	m := &call.acquire.msg
	if m.Mode != ModeShared || len(m.Names) > 1 || !slices.ContainsFunc(s.c.blocks.enclosing(m.Names), (*Lock).isHeld) {
		return nil
	}
	var err error
	s.driver.step(func(*driver, time.Duration) {
		if call.wasQueued {
			err = ErrDeadlock
		}
	})
	return err
}

// reenter handles a request for a name that an enclosing lock holds. It returns false if the
// enclosing hold has ended in the cluster and another caller now holds the lock.
func (c *Client) reenter(ctx context.Context, req *acquireRequest, ancestor *Lock) (r *result, ok bool) {
	reject := func(code wire.Code, err error) (*result, bool) {
		return &result{err: &Error{Code: uint16(code), Op: req.op, Name: req.msg.Names[0], Known: true, Err: err}}, true
	}
	switch {
	case !req.msg.Reentrant, req.msg.Mode != ancestor.req.msg.Mode, len(ancestor.req.msg.Names) > 1:
		return reject(wire.AlreadyHeld, ErrAlreadyHeld)
	case req.hasLimit:
		return reject(wire.Invalid, fmt.Errorf("%w: AtMost does not apply to a re-entry", ErrInvalid))
	}
	try := *req
	try.msg.Wait = 0 // re-entry never waits
	try.reentersToken = ancestor.token
	try.enclosingLimit = ancestor.limit
	// The releases of one hold must not overtake each other, because only the last has a result.
	try.inBackground = false
	ancestor.isReentered.Store(true)
	r = c.acquireWithOwner(ctx, &try, ancestor.req.msg.Owner)
	if r.err == nil && r.lock.isReentry && r.lock.token != ancestor.token {
		// The enclosing hold has ended. Another nested request then acquired a new hold with the
		// same owner ID, and this request re-entered that hold by mistake.
		r.lock.unlock()
		return nil, false
	}
	return r, !errors.Is(r.err, ErrNotAcquired) && !errors.Is(r.err, ErrAlreadyHeld)
}
