package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// errNeedsMinHold is the error for operations that a lease-backed lock does not support.
var errNeedsMinHold = fmt.Errorf("%w: with AtLeast, this operation requires cluster version 5", ErrUnsupported)

// renewalsPerTTL is how often a lease-backed lock is renewed within the session's TTL.
const renewalsPerTTL = 5

// leasedLock backs a Lock with a lease. It implements AtLeast below cluster version 5.
type leasedLock struct {
	lock       *Lock
	lease      *Lease
	ttl        time.Duration // TTL of each renewal
	minHoldEnd time.Duration // end of the minimum hold, in client time
	stopped    chan struct{} // closed when renewals have stopped
}

// lockWithLease acquires a lease for the minimum hold time and returns it as a Lock.
func (c *Client) lockWithLease(ctx context.Context, req *acquireRequest) (*Lock, error) {
	if req.msg.Reentrant && ancestorHolding(ctx, req) != nil {
		return nil, &Error{
			Code:  uint16(wire.Unsupported),
			Op:    req.op,
			Name:  req.msg.Names[0],
			Known: true,
			Err:   errNeedsMinHold,
		}
	}
	s, minHold := req.session, req.msg.MinHold
	ttl, initialTTL := s.cfg.TTL, max(minHold, s.cfg.TTL)
	req.msg.MinHold, req.msg.Reentrant = 0, false
	lease, err := c.requestLease(ctx, req, initialTTL)
	if err != nil {
		return nil, err
	}
	abandon := func(err error) error {
		c.releaseInBackground(lease.ref, wire.Ref{}, initialTTL)
		return c.unclaimed.fail(lease.ref.ID, req.op, lease.ref.Name, err)
	}
	if err := lease.shortenValidity(ctx, initialTTL, ttl); err != nil {
		return nil, abandon(err)
	}
	l := &Lock{
		session: s, names: req.msg.Names, mode: req.msg.Mode, token: lease.Token(), floor: lease.floor,
		previous: lease.previous, slot: lease.slot, priority: req.priority, behind: lease.behind,
		grantedAt: time.Now(), callerCtx: ctx, hooks: req.hooks,
	}
	h := &leasedLock{lock: l, lease: lease, ttl: ttl, minHoldEnd: c.clock.now() + minHold, stopped: make(chan struct{})}
	l.leased = h
	lease.mu.Lock()
	lease.onBreak = h.handleBreak
	lease.mu.Unlock()

	started := false
	s.driver.step(func(d *driver, _ time.Duration) {
		if started = !d.closing && c.spawn(func(context.Context) { h.renewLoop() }); started {
			d.leased[l] = struct{}{}
			// Claim the lease in the same step, so that Close preserves the minimum hold.
			c.unclaimed.remove(lease.ref.ID)
		}
	})
	if !started {
		return nil, abandon(&Error{Op: req.op, Name: l.Name(), Known: true, Err: ErrClosed})
	}
	return l, nil
}

// shortenValidity limits the validity of a new lease to ttl after its request was sent, as for a
// session lock. The lease was requested with initialTTL, which may be longer. The limit bounds how
// long a disconnected holder can miss a break.
//
// If the grant took more than half of ttl, the lease is renewed so that the caller does not receive
// a lock that is about to expire.
func (l *Lease) shortenValidity(ctx context.Context, initialTTL, ttl time.Duration) error {
	l.mu.Lock()
	sent := l.until - leaseValidity(initialTTL)
	late := !l.ended && l.c.clock.now()-sent > ttl/2
	switch {
	case late:
		l.until = 0 // unknown until the renewal is confirmed
	case !l.ended:
		l.until, l.checkInterval = sent+leaseValidity(ttl), safetyMargin(ttl)
	}
	l.mu.Unlock()
	if late {
		return l.Renew(ctx, ttl)
	}
	return nil
}

// renewLoop renews the lease until it ends, and then ends the lock. A renewal also detects a break
// whose notification was lost.
func (h *leasedLock) renewLoop() {
	defer close(h.stopped)
	ctx := h.lease.Context()
	period := h.ttl / renewalsPerTTL
	// age is the time since the last confirmed request was sent.
	age := h.lease.c.clock.now() - (h.lease.deadline() - leaseValidity(h.ttl))
	for wait := max(period-age, 0); ; wait = period {
		if sleep(ctx, wait); ctx.Err() != nil {
			break
		}
		err := h.lease.Renew(ctx, h.ttl)
		if errors.Is(err, ErrBroken) && h.lock.broken.Load() == nil {
			h.handleBreak(&BrokenError{}, time.Until(h.lease.ValidUntil()))
		}
	}
	h.lock.checkExpiry()
	h.lock.session.driver.step(func(d *driver, _ time.Duration) { delete(d.leased, h.lock) })
}

// handleBreak limits the lock to the grace period of a break.
func (h *leasedLock) handleBreak(cause *BrokenError, grace time.Duration) {
	until := h.lease.c.clock.now() + grace
	if b := h.lock.broken.Load(); b == nil || until < b.until {
		h.lock.startBreak(cause, until)
		h.lease.capDeadline(until)
	}
}

// endCause returns the reason the lease has ended, or nil if it is still valid.
func (h *leasedLock) endCause() error {
	err := h.lease.Err()
	if b := h.lock.broken.Load(); b != nil && errors.Is(err, ErrLockLost) {
		return b.cause
	}
	return err
}

// unlock releases the lease in the background and reports the result to call. The lock must already
// have ended locally.
func (h *leasedLock) unlock(call *pendingCall) {
	started := h.lease.c.spawn(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, backgroundReleaseTimeout)
		defer cancel()
		<-h.stopped
		call.finish(result{err: h.releaseAfterMinHold(ctx)})
	})
	if !started {
		call.finish(result{})
	}
}

// releaseAfterMinHold makes the lease expire at the end of the minimum hold. It releases the lease
// immediately if that time has passed or the hold is being broken.
func (h *leasedLock) releaseAfterMinHold(ctx context.Context) error {
	remaining := h.minHoldEnd - h.lease.c.clock.now()
	switch {
	case remaining <= 0 || h.lock.broken.Load() != nil:
		return h.lease.Release(ctx)
	case remaining >= h.ttl:
		return nil // no renewal has extended the lease
	}
	// A renewal cannot shorten a lease, but a takeover can.
	_, err := h.lease.TakeOver(ctx, max(remaining, locktypes.MinLeaseTTL))
	if errors.Is(err, ErrBroken) {
		return h.lease.Release(ctx)
	}
	return err
}
