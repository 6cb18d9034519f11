package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// Release releases the lease. All of this client's handles to the lease end before the request is
// sent. Release returns [ErrNotHeld] if the lease no longer exists, and it is safe to retry.
//
// Release blocks until the cluster confirms the release. If ctx ends first, it returns an error and
// the release continues in the background, as for [Lock.Unlock].
//
// If the validity deadline has passed, the lease ends as [EndExpired] and its lock-delay applies.
func (l *Lease) Release(ctx context.Context) error { return l.ReleaseAfter(ctx, 0) }

// ReleaseAfter is like [Lease.Release], but the lock stays unavailable for d, and at most until the
// lease would have expired. It does not wait for d to pass. The reference becomes invalid
// immediately. A lease that an operator is breaking is released without a delay. The maximum of d
// is 30 days.
func (l *Lease) ReleaseAfter(ctx context.Context, d time.Duration) error {
	if d < 0 || d > locktypes.MaxLeaseTTL {
		err := fmt.Errorf("%w: delay %v is not between 0s and %v", ErrInvalid, d, locktypes.MaxLeaseTTL)
		return &Error{Code: uint16(wire.Invalid), Op: opRelease, Name: l.ref.Name, Known: true, Err: err}
	}
	lastAttempt, isLost := timeoutIfDone(ctx), l.hasExpired()
	timeout := l.attemptTimeout(locktypes.MaxLeaseTTL)
	defer l.c.leases.beginRelease(l.ref)()
	ctx, cancel := l.c.releaseContext(ctx, lastAttempt)
	defer cancel()
	if isLost && d > 0 && (l.req == nil || l.req.msg.Delay > 0) {
		// A delayed release would skip the lock-delay, so the lease is left to expire.
		return &Error{Op: opRelease, Name: l.ref.Name, Known: true, Err: wrapBoth(ErrNotHeld, errLeaseExpired)}
	}
	l.mu.Lock()
	options := optionList(locktypes.Options{Result: l.result, Lost: isLost && d == 0})
	l.mu.Unlock()
	req := newReleaseRPC(l.ref, d, options...)
	req.timeout = timeout
	m, err := l.c.giveUpLease(asCleanup(ctx), l.ref, req)
	if err != nil {
		if ctx.Err() != nil {
			l.c.continueRelease(func(ctx context.Context) { l.c.sendRelease(ctx, l.ref, d, options...) })
		}
		return err
	}
	if _, err = parseOutcome(m, opRelease, l.ref.Name); errors.Is(err, ErrNotHeld) && req.outcomeUnknown {
		impersonate.ReportDoubt(ctx)
		return nil // an earlier attempt probably released it
	}
	return err
}

// continueRelease runs the rest of an overdue release in the background. The client's later
// requests follow it, for at most one request timeout, because a lease does not end with a session.
func (c *Client) continueRelease(release func(context.Context)) {
	done := new(completion)
	c.releases.addOverdue(done)
	timer := time.AfterFunc(c.cfg.RequestTimeout, done.complete)
	finish := func() {
		timer.Stop()
		done.complete()
	}
	ended := c.startCleanup(cleanupTimeout, func(ctx context.Context) {
		defer finish()
		release(ctx)
	})
	if isClosed(ended) { // the cleanup may not have started
		finish()
	}
}

// hasExpired reports whether the validity deadline of l has passed, and no other handle of the
// client shows that the lease is still valid.
func (l *Lease) hasExpired() bool {
	isValid := func(other *Lease) bool { return other.ref.ID == l.ref.ID && other.deadline() > l.c.clock.Now() }
	return errors.Is(l.Err(), errLeaseExpired) && !slices.ContainsFunc(l.c.leases.withToken(l.ref.Token), isValid)
}

// sendRelease releases a lease on a best-effort basis. If that fails, the lease expires.
func (c *Client) sendRelease(ctx context.Context, ref LeaseRef, after time.Duration, options ...wire.Option) {
	defer c.leases.beginRelease(ref)()
	req := newReleaseRPC(ref, after, options...)
	req.mayOvertake = true // it may itself be among the background releases
	_, _ = c.giveUpLease(ctx, ref, req)
}

func newReleaseRPC(ref LeaseRef, after time.Duration, options ...wire.Option) *rpc {
	return &rpc{
		op:             opRelease,
		name:           ref.Name,
		mutates:        true,
		freesResources: true,
		request: func(id uint64) wire.Message {
			return &wire.ReleaseLease{
				ID: id, Name: ref.Name, Lease: wire.ID(ref.ID), Token: ref.Token, After: after, Options: options,
			}
		},
	}
}

// TakeOver atomically replaces the lease with a new one that has a new ID and token and expires ttl
// from now. The old reference becomes invalid. TakeOver returns [ErrNotHeld] if the lease no longer
// exists.
//
// If the outcome is unknown, call TakeOver again on the same handle. If the first call took effect,
// the retry returns the same new lease.
//
// All of this client's handles to the old lease end before the request is sent, because the new
// lease may expire sooner. If the cluster rejects the request, call [Client.Lease] to get a new
// handle to the old lease.
func (l *Lease) TakeOver(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if err := contextError(ctx); err != nil {
		return nil, &Error{Op: opTakeOver, Name: l.ref.Name, Known: true, Err: err}
	}
	if ttl < locktypes.MinShortLeaseTTL || ttl > locktypes.MaxLeaseTTL {
		err := fmt.Errorf("%w: TTL %v is not between %v and %v",
			ErrInvalid, ttl, locktypes.MinShortLeaseTTL, locktypes.MaxLeaseTTL)
		return nil, &Error{Code: uint16(wire.Invalid), Op: opTakeOver, Name: l.ref.Name, Known: true, Err: err}
	}
	timeout := l.attemptTimeout(ttl)
	defer l.c.leases.beginRelease(l.ref)()
	defer l.c.leases.expectGrant()()
	ctx, cancel := l.c.releaseContext(ctx, 0)
	defer cancel()
	firstSent := time.Duration(-1)
	id, isRetry := l.takeoverID(ctx)
	trace := encodeTrace(ctx)
	metadata := l.c.callerMetadata(ctx, wire.Metadata{Identity: l.c.cfg.Identity, Trace: trace})
	m, err := l.c.giveUpLease(ctx, l.ref, &rpc{
		op: opTakeOver, name: l.ref.Name, mutates: true, timeout: timeout,
		onSend: func(now time.Duration) {
			if firstSent < 0 {
				firstSent = now
			}
		},
		request: func(requestID uint64) wire.Message {
			return &wire.TakeLease{
				ID:       requestID,
				Trace:    trace,
				Name:     l.ref.Name,
				Lease:    wire.ID(l.ref.ID),
				Token:    l.ref.Token,
				NewLease: wire.ID(id),
				TTL:      ttl,
				Metadata: metadata,
			}
		},
	})
	if err != nil {
		l.mu.Lock()
		l.takeoverLeaseID = cmp.Or(l.takeoverLeaseID, id)
		l.mu.Unlock()
		return nil, err
	}
	out, err := l.parseOutcome(m, opTakeOver)
	if err != nil {
		return nil, err
	}
	next, err := l.c.newGrantedLease(ctx, LeaseRef{Name: l.ref.Name, ID: id, Token: out.Token}, ttl,
		result{outcome: out, firstSent: firstSent, wasQueued: isRetry})
	if err != nil {
		return nil, err
	}
	next.names, next.req = l.names, l.req
	return next, nil
}

// takeoverID returns the ID for the lease that replaces l, and reports whether an earlier call
// already used that ID. Concurrent calls get different IDs, so that only one of them succeeds.
func (l *Lease) takeoverID(ctx context.Context) (id LeaseID, isRetry bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id, l.takeoverLeaseID = l.takeoverLeaseID, LeaseID{}
	if id != (LeaseID{}) {
		return id, true
	}
	return newLeaseID(ctx), false
}
