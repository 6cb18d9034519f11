package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// ancestorHolding returns the enclosing lock that would block the request, or nil if there is none.
// A lock is an enclosing lock, or ancestor, if ctx derives from its context. It blocks the request
// if it is still held, belongs to the same session, and has one of the requested names. Semaphores
// are exempt because one caller may hold several slots.
func ancestorHolding(ctx context.Context, req *acquireRequest) *Lock {
	if req.msg.Mode == ModeSlot {
		return nil
	}
	requested := func(name string) bool { return slices.Contains(req.msg.Names, name) }
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		l := h.lock
		if l == nil || l.session != req.session || l.req.msg.Mode == ModeSlot {
			continue
		}
		if slices.ContainsFunc(l.req.msg.Names, requested) && l.isHeld() {
			return l
		}
	}
	return nil
}

// acquire re-enters the lock if an enclosing lock holds it, and otherwise requests it with a new
// owner ID. Only a re-entry reuses an owner ID, so requests with the same parent exclude each
// other. Like acquireWithOwner, it takes ownership of req.
func (c *Client) acquire(ctx context.Context, req *acquireRequest) *result {
	if err := c.checkAdmission(ctx, req); err != nil {
		return &result{err: &Error{Op: req.op, Name: req.msg.Names[0], Known: true, Err: err}}
	}
	if ancestor := ancestorHolding(ctx, req); ancestor != nil {
		if r, ok := c.reenter(ctx, req, ancestor); ok {
			return r
		}
	}
	return c.acquireWithOwner(ctx, req, req.session.lastOwner.Add(1))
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
