package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// ancestorHolding returns the innermost lock that ctx derives from and that the request would wait
// for: it is still held, in the same session, with one of the requested names. It returns nil if
// there is none. Slots are exempt because one caller may hold several.
func ancestorHolding(ctx context.Context, d *demand) *Lock {
	if d.ask.Mode == ModeSlot {
		return nil
	}
	requested := func(name string) bool { return slices.Contains(d.ask.Names, name) }
	for h, ok := ctx.Value(heldKey{}).(held); ok; h, ok = h.outer.Value(heldKey{}).(held) {
		l := h.lock
		if l == nil || l.session != d.session || l.mode == ModeSlot {
			continue
		}
		if slices.ContainsFunc(l.names, requested) && l.held() {
			return l
		}
	}
	return nil
}

// acquire re-enters a lock that an ancestor of ctx holds, or requests it as a new owner. An owner
// is shared only for re-entry, so requests under the same parent exclude each other.
func (c *Client) acquire(ctx context.Context, d *demand) result {
	if ancestor := ancestorHolding(ctx, d); ancestor != nil {
		if r, ok := c.reenter(ctx, d, ancestor); ok {
			return r
		}
	}
	return c.acquireAs(ctx, d, d.session.owners.Add(1))
}

// reenter handles a request for a name that its ancestor holds. It reports false if the ancestor's
// hold has ended in the cluster and another caller has the lock by now.
func (c *Client) reenter(ctx context.Context, d *demand, ancestor *Lock) (r result, ok bool) {
	reject := func(code wire.Code, err error) (result, bool) {
		return result{err: &Error{Code: uint16(code), Op: d.op, Name: d.ask.Names[0], Known: true, Err: err}}, true
	}
	switch {
	case !d.ask.Reentrant, d.ask.Mode != ancestor.mode, len(ancestor.names) > 1:
		return reject(wire.AlreadyHeld, ErrAlreadyHeld)
	case ancestor.leased != nil:
		return reject(wire.Unsupported, fmt.Errorf("re-enter: %w", errNeedsMinHold))
	}
	try := *d
	try.ask.Wait = 0 // re-entry never waits
	r = c.acquireAs(ctx, &try, ancestor.owner)
	if r.outcome.Code == wire.Reentered && r.lock.token != ancestor.token {
		r.lock.unlock() // this is the new hold of a sibling that used the same owner
		return result{}, false
	}
	return r, !errors.Is(r.err, ErrNotAcquired) && !errors.Is(r.err, ErrAlreadyHeld)
}
