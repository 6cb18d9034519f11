package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// errNeedsVersion5 is the error for operations that a lease-backed lock does not support.
var errNeedsVersion5 = fmt.Errorf("%w: with AtLeast, this operation requires cluster version 5", ErrUnsupported)

// renewalsPerTTL is the number of times that a lease-backed lock is renewed per session TTL.
const renewalsPerTTL = 5

// A leasedLock implements a Lock with a lease that the client renews. It provides AtLeast on
// clusters whose cluster version is below 5, which do not support a minimum hold time.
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
			Err:   errNeedsVersion5,
		}
	}
	s, minHold := req.session, req.msg.MinHold
	ttl, initialTTL := s.cfg.TTL, max(minHold, s.cfg.TTL)
	req.msg.MinHold, req.msg.Reentrant = 0, false
	span, metered := trace.SpanContextFromContext(ctx), c.telemetry.hold.Enabled(ctx)
	lease, err := c.requestLease(ctx, req, initialTTL)
	if err != nil {
		return nil, err
	}
	abandon := func(err error) error {
		c.releaseAbandoned(lease.ref, wire.Ref{}, initialTTL)
		return c.unclaimedLeases.fail(lease.ref.ID, req.op, lease.ref.Name, err)
	}
	if err := lease.shortenValidity(ctx, initialTTL, ttl); err != nil {
		return nil, abandon(err)
	}
	req.callerCtx = ctx
	req.metered = metered
	req.msg.Trace = lease.waitTrace
	req.inBackground = false
	l := &Lock{
		session: s, req: req, token: lease.Token(), floor: lease.Floor(), previous: lease.previous,
		slot: lease.slot, numWaiters: lease.numWaiters, grantedAt: time.Now(),
	}
	if l.previous.How == EndExpired && c.hadFinished(ctx, req.msg.Names[0], l.previous.Token) {
		l.previous = Previous{}
	}
	c.telemetry.startHold(l)
	ll := &leasedLock{
		lock: l, lease: lease, ttl: ttl, minHoldEnd: c.clock.Now() + minHold, stopped: make(chan struct{}),
	}
	l.leased = ll
	l.startLimit()
	lease.mu.Lock()
	lease.onBreak = ll.handleBreak
	lease.mu.Unlock()

	renew := func(ctx context.Context) { ll.renewLoop(trace.ContextWithSpanContext(ctx, span)) }
	started := false
	s.driver.step(func(d *driver, _ time.Duration) {
		started = !d.holdsEnded && c.spawn(renew)
		if started {
			d.leasedLocks[l] = struct{}{}
			// Remove the lease from unclaimedLeases in the same driver step. Otherwise Client.Close
			// could release the lease before the minimum hold time has elapsed.
			c.unclaimedLeases.remove(lease.ref.ID)
		}
	})
	if !started {
		close(ll.stopped)
		return nil, abandon(&Error{Op: req.op, Name: l.Name(), Known: true, Err: ErrClosed})
	}
	return l, nil
}

// hadFinished reports whether an expired lease only enforced the minimum hold time of finished
// work. It returns false if the node no longer has a record of the lease.
func (c *Client) hadFinished(ctx context.Context, name string, token uint64) bool {
	m, _ := c.invoke(ctx, &rpc{op: opHistory, name: name, request: func(id uint64) wire.Message {
		return &wire.History{ID: id, Name: name, Query: true, EndReasons: []uint16{uint16(EndExpired)}, Limit: 1}
	}})
	reply, ok := m.(*wire.HistoryReply)
	return ok && slices.ContainsFunc(reply.Holds, func(h wire.HoldRecord) bool {
		metadata, _ := wire.DecodeMetadata(h.Metadata)
		return h.Token == token && metadata.Finished
	})
}

// shortenValidity makes a new lease expire locally ttl after its request was sent, like a lock in a
// session. The lease was requested with initialTTL, which may be longer. The shorter validity
// limits how long a disconnected holder keeps working after an operator breaks the hold.
//
// If the request took more than half of ttl, the lease is renewed so that the caller does not
// receive a lock that is about to expire.
func (l *Lease) shortenValidity(ctx context.Context, initialTTL, ttl time.Duration) error {
	l.mu.Lock()
	sent := l.until - leaseValidity(initialTTL)
	needsRenewal := !l.ended && l.c.clock.Now()-sent > ttl/2
	switch {
	case needsRenewal:
		l.until = 0 // unknown until the renewal is confirmed
	case !l.ended:
		l.until, l.checkInterval = sent+leaseValidity(ttl), safetyMargin(ttl)
	}
	l.mu.Unlock()
	if needsRenewal {
		return l.Renew(ctx, ttl)
	}
	return nil
}

// renewLoop renews the lease until it ends, and then ends the lock. A renewal also detects a break
// whose notification was lost.
func (ll *leasedLock) renewLoop(ctx context.Context) {
	defer close(ll.stopped)
	// Requests do not use the lease's context, whose values come from application code.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ll.lease.Context(), cancel)
	period := ll.ttl / renewalsPerTTL
	// age is the time since the last confirmed request was sent.
	age := ll.lease.c.clock.Now() - (ll.lease.deadline() - leaseValidity(ll.ttl))
	for wait := max(period-age, 0); ; wait = period {
		sleep(ctx, wait)
		if ctx.Err() != nil {
			break
		}
		err := ll.lease.Renew(ctx, ll.ttl)
		if errors.Is(err, ErrBroken) && ll.lock.pendingBreak.Load() == nil {
			ll.handleBreak(&BrokenError{}, time.Until(ll.lease.ValidUntil()))
		}
	}
	ll.lock.checkExpiry()
	ll.lock.session.driver.step(func(d *driver, _ time.Duration) { delete(d.leasedLocks, ll.lock) })
}

// handleBreak limits the lock to the grace period of a break.
func (ll *leasedLock) handleBreak(cause *BrokenError, grace time.Duration) {
	until := ll.lease.c.clock.Now() + grace
	if b := ll.lock.pendingBreak.Load(); b == nil || until < b.until {
		ll.lock.startBreak(cause, until)
		ll.lease.capDeadline(until)
	}
}

// endCause returns the reason the lease has ended, or nil if it is still valid.
func (ll *leasedLock) endCause() error {
	err := ll.lease.Err()
	if b := ll.lock.pendingBreak.Load(); b != nil && errors.Is(err, ErrLockLost) {
		return b.cause
	}
	return err
}

// unlock releases the lease in the background and reports the result to r. The lock must already
// have ended locally.
func (ll *leasedLock) unlock(r *release) {
	started := ll.lease.c.spawn(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(asCleanup(ctx), cleanupTimeout)
		defer cancel()
		<-ll.stopped
		r.finish(ll.releaseAfterMinHold(ctx))
	})
	if !started {
		r.finish(nil)
	}
}

// releaseAfterMinHold makes the lease expire at the end of the minimum hold. It releases the lease
// immediately if that time has passed or the hold is being broken.
func (ll *leasedLock) releaseAfterMinHold(ctx context.Context) error {
	remaining := ll.minHoldEnd - ll.lease.c.clock.Now()
	isFinished := !ll.lock.releaseOptions().Result.Outcome.Unfinished()
	switch {
	case remaining <= 0 || ll.lock.pendingBreak.Load() != nil:
		return ll.lease.Release(ctx)
	case remaining >= ll.ttl && !isFinished:
		return nil // the initial TTL still ends the lease on time
	}
	if err := ll.lease.ReleaseAfter(ctx, remaining); !errors.Is(err, ErrUnsupported) {
		return err
	}
	// Below cluster version 6, only a takeover can shorten a lease. Its metadata lets the next
	// holder distinguish the expiry from a crash.
	_, err := ll.lease.takeOver(ctx, max(remaining, locktypes.MinLeaseTTL), isFinished)
	if errors.Is(err, ErrBroken) {
		return ll.lease.Release(ctx)
	}
	return err
}
