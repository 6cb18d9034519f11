package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// A Lease is a hold with its own TTL. Unlike a [Lock], it does not belong to a session and can
// outlive the process that acquired it. Any process that has its [LeaseRef] can renew it, release
// it or take it over.
//
// The client does not renew a lease automatically; call [Lease.Renew] before it expires. A Lease is
// safe for concurrent use.
type Lease struct {
	c              *Client
	ref            LeaseRef
	names          []string
	floor          atomic.Uint64 // 0 if unknown
	previous       Previous
	previousResult Result
	slot           int
	req            *acquireRequest // nil for a handle created by Client.Lease
	callerCtx      context.Context // used for its values

	mu    sync.Mutex    // guards the fields below
	until time.Duration // validity deadline in client time; 0 if unknown

	// checkInterval is the maximum time between expiry checks. A single timer is not enough because
	// timers stop while the host is suspended.
	checkInterval time.Duration

	cause  error        // why the handle has ended; nil if it has not
	ctx    *holdContext // created by Context
	cancel context.CancelCauseFunc
	timer  *time.Timer // cancels ctx on expiry; nil without ctx

	// lastBreak is the latest break that a node has reported, or nil.
	lastBreak *BrokenError

	// takeoverLeaseID is the new lease ID of an unconfirmed takeover, or zero if there is none.
	takeoverLeaseID LeaseID

	result Result // reported by the release
}

// Lease operation names for Error.Op.
const (
	opLease    = "acquire lease"
	opRenew    = "renew lease"
	opRelease  = "release lease"
	opTakeOver = "take over lease"
)

// Lease returns a handle to an existing lease, such as one acquired by another process or before a
// restart. It does not contact the cluster.
//
// The lease may have expired, so the handle is not valid until the first successful [Lease.Renew].
// Until then, [Lease.Err] returns an error that matches [ErrInvalid], and [Lease.Context] returns a
// canceled context. The other methods need no renewal.
//
// The handle has already ended if this client has sent a release or takeover of the lease that can
// still take effect. A renewal does not revive it, because that request could arrive afterward.
func (c *Client) Lease(ref LeaseRef) *Lease {
	return c.newLease(c.until(phaseClosed), ref, Previous{}, 0)
}

func (c *Client) newLease(parent context.Context, ref LeaseRef, previous Previous, floor uint64) *Lease {
	l := &Lease{c: c, ref: ref, names: []string{ref.Name}, previous: previous, slot: -1, callerCtx: parent}
	l.floor.Store(floor)
	c.leases.add(l)
	return l
}

// Ref returns the reference that other processes can pass to [Client.Lease].
func (l *Lease) Ref() LeaseRef { return l.ref }

// Names returns the names of all locks in the lease. For a handle created by [Client.Lease], it
// returns only the name in the reference.
func (l *Lease) Names() []string { return slices.Clone(l.names) }

// Token returns the fencing token. See [Lock.Token].
func (l *Lease) Token() uint64 { return l.ref.Token }

// Floor is like [Lock.Floor]. For a handle created by [Client.Lease], it returns 0 until the first
// successful [Lease.Renew].
func (l *Lease) Floor() uint64 { return l.floor.Load() }

// Previous describes how the preceding hold of the lock ended.
func (l *Lease) Previous() Previous { return l.previous }

// Slot is like [Lock.Slot]: slots are numbered from 0, and -1 means that there is no slot number.
// It also returns -1 for a handle created by [Client.Lease].
func (l *Lease) Slot() int { return l.slot }

// Context returns a context that is canceled when the lease expires, is revoked or is released. The
// cause matches [ErrLockLost] or [ErrReleased]. The context carries the values of the context that
// was used to acquire the lease.
//
// For a handle created by [Client.Lease], call Context after the first successful [Lease.Renew].
// An earlier call returns a canceled context. If another client releases the lease or takes it
// over, the context may end only at the next renewal or the validity deadline.
func (l *Lease) Context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx != nil {
		return l.ctx
	}
	ctx, cancel := context.WithCancelCause(holdInfo{token: l.ref.Token, lease: l}.attach(l.callerCtx))
	if l.isUnconfirmedLocked() {
		cancel(errUnconfirmedLease)
		return ctx
	}
	l.ctx, l.cancel = &holdContext{Context: ctx, hold: errFunc(l.endCause)}, cancel
	if l.cause != nil {
		cancel(l.cause)
	} else {
		l.timer = time.AfterFunc(l.nextCheckLocked(), l.checkExpiry)
	}
	return l.ctx
}

// ValidUntil returns the time until which the lease is guaranteed to be held, or the zero time if
// that is unknown. After the lease has ended, it returns the time at which it ended.
func (l *Lease) ValidUntil() time.Time {
	if until := l.deadline(); until != 0 {
		return l.c.clock.ToTime(until)
	}
	return time.Time{}
}

func (l *Lease) deadline() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

// Err returns nil if the lease is valid. Otherwise it returns the reason the lease ended, or that a
// handle from [Client.Lease] has not been renewed yet. It reads the clock on every call.
func (l *Lease) Err() error {
	l.mu.Lock()
	isUnconfirmed := l.isUnconfirmedLocked()
	l.mu.Unlock()
	if isUnconfirmed {
		return errUnconfirmedLease
	}
	return l.endCause()
}

var errUnconfirmedLease = newSubError(ErrInvalid, "the lease may have expired; call Renew before you work under it")

// isUnconfirmedLocked reports whether the handle has neither a deadline nor a known end. The caller
// must hold l.mu.
func (l *Lease) isUnconfirmedLocked() bool { return l.cause == nil && l.until == 0 }

// endCause returns the reason the lease ended, or nil if it is not known to have ended.
func (l *Lease) endCause() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cause == nil && l.until != 0 && l.c.clock.Now() >= l.until {
		l.endLocked(errLeaseExpired)
	}
	return l.cause
}

// Broken returns the details of an operator's request to break the lease, or nil if none is known.
// Check it after [Lease.Renew]: a lease that is being broken can still be renewed until the grace
// period ends, and should be released before then. If the lease has already ended, Until is zero.
func (l *Lease) Broken() *BrokenError {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastBreak == nil {
		return nil
	}
	return new(*l.lastBreak)
}

// parseOutcome is like the function parseOutcome, but adds the details of a break to the error.
func (l *Lease) parseOutcome(m wire.Message, op string) (*wire.Outcome, error) {
	out, err := parseOutcome(m, op, l.ref.Name)
	b := l.Broken()
	if err == nil || b == nil {
		return out, err
	}
	e := *asError(err)
	switch {
	case errors.Is(err, ErrBroken):
		e.Err = fmt.Errorf("%w: %s", b, codeDetail(wire.BeingBroken))
	case errors.Is(err, ErrNotHeld): // b is not wrapped, because the error must not match ErrBroken
		e.Err = fmt.Errorf("%w: %s", e.Err, b.describe())
	}
	return nil, &e
}

var errLeaseExpired = newSubError(ErrLockLost, "lock lost: lease expired")

// endLocked ends the handle and cancels its context. Only the first cause is kept. The caller must
// hold l.mu.
func (l *Lease) endLocked(cause error) {
	if l.cause != nil {
		return
	}
	l.cause, l.until = cause, min(l.until, l.c.clock.Now())
	if l.ctx != nil {
		l.cancel(cause)
		l.timer.Stop()
	}
}

// extend advances the validity deadline after the cluster has confirmed a request. The sent
// argument is the client time at which the request was sent. See the section on leases in
// client/README.md.
func (l *Lease) extend(sent, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until := sent + leaseValidity(ttl)
	if l.cause != nil {
		until = cmp.Or(l.until, sent)
	}
	if until > l.until {
		l.until, l.checkInterval = until, safetyMargin(ttl)
	}
}

// leaseValidity returns how long a lease is valid after its request was sent, allowing for clock
// drift.
func leaseValidity(ttl time.Duration) time.Duration { return ttl/100*99 - safetyMargin(ttl) }

// safetyMargin returns the margin that the client subtracts from a TTL when it computes a validity
// deadline. The margin allows for scheduling delays in the client.
func safetyMargin(ttl time.Duration) time.Duration { return min(ttl/10, time.Second) }

// minAttemptTimeout is the minimum timeout of an attempt to renew, release or take over a lease.
const minAttemptTimeout = 100 * time.Millisecond

// attemptTimeout returns the timeout for a request's first attempt. It leaves enough time to retry
// on other nodes within ttl and before the validity deadline.
func (l *Lease) attemptTimeout(ttl time.Duration) time.Duration {
	if remaining := l.deadline() - l.c.clock.Now(); remaining > 0 {
		ttl = min(ttl, remaining)
	}
	return max(ttl/8, minAttemptTimeout)
}

// nextCheckLocked returns the delay until the next expiry check. The caller must hold l.mu.
func (l *Lease) nextCheckLocked() time.Duration {
	return min(max(l.until-l.c.clock.Now(), 0), l.checkInterval)
}

// checkExpiry ends the lease if it has expired, and otherwise schedules the next check.
func (l *Lease) checkExpiry() {
	if l.endCause() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cause == nil {
		l.timer.Reset(max(l.nextCheckLocked(), time.Millisecond))
	}
}

// Renew extends the lease so that it expires ttl from now. It never shortens the lease. It returns
// [ErrNotHeld] if the lease no longer exists, or if this client's release or takeover of it was
// not answered. The first renewal of a handle created by [Client.Lease] also reads its floor.
//
// If an operator is breaking the lease and ttl exceeds the rest of the grace period, Renew returns
// [ErrBroken]. The error usually wraps a [BrokenError]. See also [Lease.Broken].
func (l *Lease) Renew(ctx context.Context, ttl time.Duration) error {
	var sent time.Duration
	trace := encodeTrace(ctx)
	m, err := l.c.invoke(ctx, &rpc{
		op: opRenew, name: l.ref.Name, mutates: true, onSend: func(now time.Duration) { sent = now },
		timeout:     l.attemptTimeout(ttl),
		mayOvertake: true, // a delayed renewal could lose its lease
		request: func(id uint64) wire.Message {
			return &wire.RenewLease{
				ID:    id,
				Trace: trace,
				Name:  l.ref.Name,
				Lease: wire.ID(l.ref.ID),
				Token: l.ref.Token,
				TTL:   ttl,
			}
		},
	})
	if err == nil {
		_, err = l.parseOutcome(m, opRenew)
	}
	switch {
	case err == nil && l.c.leases.isUnresolved(l.ref):
		return &Error{Op: opRenew, Name: l.ref.Name, Known: true, Err: errUnresolvedLease}
	case err == nil:
		l.extend(sent, ttl)
		return l.learnFloor(ctx)
	case errors.Is(err, ErrNotHeld):
		l.markLost()
	}
	return err
}

// learnFloor reads the floor for a handle that was created from a reference. The response to a
// renewal does not contain it.
func (l *Lease) learnFloor(ctx context.Context) error {
	if l.Floor() != 0 || impersonate.OmitsFloor(ctx) {
		return nil
	}
	check, err := l.c.CheckToken(ctx, l.ref.Name, l.ref.Token)
	if err != nil {
		return err
	}
	l.floor.CompareAndSwap(0, min(check.Floor, l.ref.Token)) // a short lease may have a successor
	return nil
}

// SetValue is like [Lock.SetValue]. It does not renew the lease, and it returns [ErrNotHeld] if the
// lease no longer exists. The request uses the client's default session.
func (l *Lease) SetValue(ctx context.Context, value []byte) error {
	m := wire.SetValue{Name: l.ref.Name, Token: l.ref.Token, Lease: wire.ID(l.ref.ID), Value: value}
	for {
		err := l.c.Session().setValue(ctx, m, l.endCause())
		if errors.Is(err, ErrNotHeld) {
			l.markLost()
		}
		if !errors.Is(err, ErrSessionExpired) || ctx.Err() != nil { // a lease outlives sessions
			return err
		}
	}
}

// markLost ends the handles to a lease that no longer exists in the cluster. It skips handles that
// have a different lock name than l. If the name in l is wrong, the cluster reports the lease as
// missing although it still exists under the correct name.
func (l *Lease) markLost() {
	for _, other := range l.c.leases.withToken(l.ref.Token) {
		if other.ref == l.ref {
			other.end(ErrLockLost)
		}
	}
}

func (l *Lease) end(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endLocked(cause)
}

// parseOutcome returns the outcome in a successful reply, or an error for any other response.
func parseOutcome(m wire.Message, op, name string) (*wire.Outcome, error) {
	r, ok := m.(*wire.Reply)
	if !ok {
		return nil, unexpectedResponse(m, op, name)
	}
	switch r.Outcome.Code {
	case wire.OK, wire.Granted:
		return &r.Outcome, nil
	default:
		return nil, &Error{
			Code:  uint16(r.Outcome.Code),
			Op:    op,
			Name:  name,
			Known: true,
			Err:   codeError(r.Outcome.Code, ""),
		}
	}
}

// unexpectedResponse returns the error for a response of the wrong type.
func unexpectedResponse(m wire.Message, op, name string) error {
	return &Error{Op: op, Name: name, Err: fmt.Errorf("%w: unexpected response type %v", ErrUnavailable, m.Type())}
}
