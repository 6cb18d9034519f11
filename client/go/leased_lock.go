package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// errNeedsMinHold is the error for operations that a lease-backed lock does not support.
var errNeedsMinHold = fmt.Errorf("%w: with AtLeast, this requires cluster version 5", ErrUnsupported)

// renewalsPerTTL is how often a lease-backed lock is renewed within the session's TTL.
const renewalsPerTTL = 5

// leasedLock backs a Lock with a lease. It implements AtLeast below cluster version 5.
type leasedLock struct {
	lock    *Lock
	lease   *Lease
	ttl     time.Duration // of each renewal
	free    time.Duration // when the minimum hold time ends, by the clock's real time
	stopped chan struct{} // closed when renewals have stopped
}

// lockWithLease acquires a lease for the minimum hold time and returns it as a Lock.
func (c *Client) lockWithLease(ctx context.Context, d *demand) (*Lock, error) {
	if d.ask.Reentrant && ancestorHolding(ctx, d) != nil {
		return nil, &Error{Code: uint16(wire.Unsupported), Op: d.op, Name: d.ask.Names[0], Known: true, Err: errNeedsMinHold}
	}
	s, minHold := d.session, d.ask.MinHold
	ttl, first := s.cfg.TTL, max(minHold, s.cfg.TTL)
	d.ask.MinHold, d.ask.Reentrant = 0, false
	lease, err := c.requestLease(ctx, d, first)
	if err != nil {
		return nil, err
	}
	if err := lease.shortenValidity(ctx, first, ttl); err != nil {
		c.giveBack(lease.ref, wire.Life{}, first)
		return nil, c.unclaimed.fail(lease.ref.ID, d.op, lease.ref.Name, err)
	}
	l := &Lock{
		session: s, names: d.ask.Names, mode: d.ask.Mode, token: lease.Token(), floor: lease.floor,
		previous: lease.previous, slot: lease.slot, priority: d.priority, behind: lease.behind,
		granted: time.Now(), values: ctx, steering: d.steering,
	}
	h := &leasedLock{lock: l, lease: lease, ttl: ttl, free: c.clock.real() + minHold, stopped: make(chan struct{})}
	l.leased = h
	lease.mu.Lock()
	lease.onBreak = h.breaking
	lease.mu.Unlock()

	started := false
	s.driver.turn(func(d *driver, _ time.Duration) {
		if started = !d.closing && c.start(func(context.Context) { h.renew() }); started {
			d.leased[l] = struct{}{}
			c.unclaimed.remove(lease.ref.ID) // in this turn, so that Close keeps the minimum hold time
		}
	})
	if !started {
		c.giveBack(lease.ref, wire.Life{}, first)
		c.unclaimed.remove(lease.ref.ID)
		return nil, &Error{Op: d.op, Name: l.Name(), Known: true, Err: ErrClosed}
	}
	return l, nil
}

// shortenValidity limits the validity of a new lease to ttl after its request was sent, as for a
// session lock. The lease was requested with the TTL first, which may be longer. The limit bounds
// the time for which a disconnected holder misses a break. If the grant took more than half of ttl,
// the lease is renewed, so that the caller does not receive a lock that is about to expire.
func (l *Lease) shortenValidity(ctx context.Context, first, ttl time.Duration) error {
	l.mu.Lock()
	sent := l.until - leaseReach(first)
	late := !l.ended && l.c.clock.real()-sent > ttl/2
	switch {
	case late:
		l.until = 0 // unknown until the renewal is confirmed
	case !l.ended:
		l.until, l.look = sent+leaseReach(ttl), marginOf(ttl)
	}
	l.mu.Unlock()
	if late {
		return l.Renew(ctx, ttl)
	}
	return nil
}

// renew renews the lease until it ends, and then ends the lock. A renewal also detects a break whose
// notification was lost.
func (h *leasedLock) renew() {
	defer close(h.stopped)
	ctx := h.lease.Context()
	period := h.ttl / renewalsPerTTL
	age := h.lease.c.clock.real() - (h.lease.validity() - leaseReach(h.ttl)) // of the last confirmed request
	for wait := max(period-age, 0); ; wait = period {
		if sleep(ctx, wait); ctx.Err() != nil {
			break
		}
		err := h.lease.Renew(ctx, h.ttl)
		if errors.Is(err, ErrBroken) && h.lock.broken.Load() == nil {
			h.breaking(&BrokenError{}, time.Until(h.lease.ValidUntil()))
		}
	}
	h.lock.expire()
	h.lock.session.driver.turn(func(d *driver, _ time.Duration) { delete(d.leased, h.lock) })
}

// breaking limits the lock to the grace period of a break.
func (h *leasedLock) breaking(cause *BrokenError, grace time.Duration) {
	until := h.lease.c.clock.real() + grace
	if b := h.lock.broken.Load(); b == nil || until < b.until {
		h.lock.breaking(cause, until)
		h.lease.limit(until)
	}
}

// loss returns why the lease has ended, or nil.
func (h *leasedLock) loss() error {
	err := h.lease.Err()
	if b := h.lock.broken.Load(); b != nil && errors.Is(err, ErrLockLost) {
		return b.cause
	}
	return err
}

// unlock gives up the lease in the background and reports the result to q. The lock has ended.
func (h *leasedLock) unlock(q *call) {
	started := h.lease.c.start(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, leaseGiveBack)
		defer cancel()
		<-h.stopped
		q.finish(result{err: h.giveUp(ctx)})
	})
	if !started {
		q.finish(result{})
	}
}

// giveUp makes the lease end with the minimum hold time, or at once if that has passed or the
// hold is being broken.
func (h *leasedLock) giveUp(ctx context.Context) error {
	left := h.free - h.lease.c.clock.real()
	switch {
	case left <= 0 || h.lock.broken.Load() != nil:
		return h.lease.Release(ctx)
	case left >= h.ttl:
		return nil // no renewal has extended the lease
	}
	// A renewal cannot shorten a lease, but a takeover can.
	_, err := h.lease.HandOn(ctx, max(left, leaseMin))
	if errors.Is(err, ErrBroken) {
		return h.lease.Release(ctx)
	}
	return err
}
