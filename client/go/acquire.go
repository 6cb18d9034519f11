package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Lock acquires the named lock, blocking until it is granted or ctx is canceled. The lock is
// exclusive unless [Shared] or [Slots] is set. Requests of equal priority are granted in order of
// arrival.
//
// The context applies only to the wait. Canceling it after Lock returns does not release the lock;
// the caller must call [Lock.Unlock].
//
// If [MaxWait], [Timeout] or the deadline of ctx passes, the error matches [ErrNotAcquired] if the
// request was waiting in the lock's queue, and otherwise [ErrUnavailable]. If ctx ends, the error
// wraps its cause. Lock returns [ErrLockLost] if the hold ends while [OnQueued] or
// a trace exporter delays the return.
func (c *Client) Lock(ctx context.Context, name string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opLock, []string{name}, wire.Forever, opts)
}

// TryLock is like [Client.Lock] but does not wait. It returns [ErrNotAcquired] if the request
// conflicts with a current holder or a queued request.
func (c *Client) TryLock(ctx context.Context, name string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opTry, []string{name}, 0, opts)
}

// LockAll is like [Client.Lock] but acquires up to 64 distinct names atomically. The names share
// one fencing token, and none of them is held while the request waits.
func (c *Client) LockAll(ctx context.Context, names []string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opLock, slices.Clone(names), wire.Forever, opts)
}

// TryLockAll is like [Client.LockAll] but does not wait.
func (c *Client) TryLockAll(ctx context.Context, names []string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opTry, slices.Clone(names), 0, opts)
}

func (c *Client) acquireLock(
	ctx context.Context,
	op string,
	names []string,
	wait time.Duration,
	opts []Option,
) (*Lock, error) {
	req, err := newAcquireRequest(c, op, names, wait, opts)
	if err != nil {
		return nil, err
	}
	return c.lock(ctx, req)
}

// lockForFunction acquires a lock for runLocked.
func (c *Client) lockForFunction(ctx context.Context, op, name string, opts []Option) (*Lock, error) {
	req := &acquireRequest{op: op, hasFunction: true}
	if err := req.init(c, []string{name}, wire.Forever, opts); err != nil {
		return nil, err
	}
	return c.lock(ctx, req)
}

func (c *Client) lock(ctx context.Context, req *acquireRequest) (*Lock, error) {
	ctx, cancel := req.withTimeout(ctx)
	defer cancel()
	if req.hasMinHold {
		return c.lockAtLeast(ctx, req)
	}
	r := c.acquire(ctx, req)
	return r.lock, r.err
}

// newAcquireRequest applies opts and validates the resulting request.
func newAcquireRequest(
	c *Client,
	op string,
	names []string,
	wait time.Duration,
	opts []Option,
) (*acquireRequest, error) {
	req := &acquireRequest{op: op}
	return req, req.init(c, names, wait, opts)
}

func (req *acquireRequest) init(c *Client, names []string, wait time.Duration, opts []Option) error {
	req.msg, req.isTry = wire.Acquire{Names: names, Mode: ModeExclusive, Wait: wait}, wait == 0
	for _, opt := range opts {
		opt(req)
	}
	if err := req.validate(c, opts); err != nil {
		name := ""
		if len(names) > 0 {
			name = names[0]
		}
		return &Error{Code: uint16(wire.Invalid), Op: req.op, Name: name, Known: true, Err: err}
	}
	req.msg.Limit, req.msg.SlotCount = uint32(req.slotLimit), uint32(req.slotCount)
	req.msg.Priority = uint8(req.priority)
	req.msg.Value = slices.Clone(req.msg.Value)
	if req.job != nil {
		req.fixStartTime()
		req.msg.Options = slices.Collect(req.job.All)
	}
	if req.pool != nil {
		req.msg.Options = slices.Collect(req.pool.options.All)
	}
	if req.session == nil {
		req.session = c.Session()
	}
	return nil
}

func (req *acquireRequest) validate(c *Client, opts []Option) error {
	names := req.msg.Names
	if len(names) == 0 || len(names) > locktypes.MaxNames {
		return fmt.Errorf("%w: got %d lock names, want 1 to %d", ErrInvalid, len(names), locktypes.MaxNames)
	}
	for i, name := range names {
		if err := validateName(name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("%w: duplicate lock name %q", ErrInvalid, name)
		}
	}
	switch {
	case req.isShared && req.slotLimit != 0:
		return fmt.Errorf("%w: a request cannot be both shared and for a slot; use only one of them", ErrInvalid)
	case req.msg.Mode == ModeSlot && (req.slotLimit < 1 || req.slotLimit > 1<<31):
		return fmt.Errorf("%w: slot limit %d is out of range", ErrInvalid, req.slotLimit)
	case req.slotCount < 0 || req.slotCount > req.slotLimit:
		return fmt.Errorf("%w: SlotCount %d is not between 0 and the slot limit %d",
			ErrInvalid, req.slotCount, req.slotLimit)
	case req.priority < 0 || req.priority > locktypes.MaxPriority:
		return fmt.Errorf("%w: priority %d is not between 0 and %d", ErrInvalid, req.priority, locktypes.MaxPriority)
	case req.msg.Wait < 0:
		return fmt.Errorf("%w: MaxWait %v is negative", ErrInvalid, req.msg.Wait)
	case req.hasTimeout && req.timeout <= 0:
		return fmt.Errorf("%w: Timeout %v is not positive", ErrInvalid, req.timeout)
	case req.msg.Delay < 0:
		return fmt.Errorf("%w: LockDelay %v is negative", ErrInvalid, req.msg.Delay)
	case req.hasLimit && req.atMost <= 0:
		return fmt.Errorf("%w: AtMost(%v) is not positive", ErrInvalid, req.atMost)
	case req.hasMinHold && (req.msg.MinHold <= 0 || req.msg.MinHold > locktypes.MinHoldLimit):
		return fmt.Errorf("%w: AtLeast(%v) must be positive and at most %v",
			ErrInvalid, req.msg.MinHold, locktypes.MinHoldLimit)
	case len(req.msg.Value) > locktypes.MaxValueLen:
		return tooLongError("value", len(req.msg.Value), locktypes.MaxValueLen)
	case req.session != nil && req.session.c != c:
		return fmt.Errorf("%w: the session passed to InSession belongs to another client", ErrInvalid)
	case len(opts) == 0:
		return nil
	}
	return firstError(req.checkOptions(), req.validateJob())
}

func tooLongError(field string, n, limit int) error {
	return fmt.Errorf("%w: %s is too long (%d bytes, maximum %d)", ErrInvalid, field, n, limit)
}

// validateName returns an error that wraps ErrInvalid if name is not a valid lock name.
func validateName(name string) error {
	err := locktypes.ValidateName(name)
	switch {
	case err == nil:
		return nil
	case name == "":
		return fmt.Errorf("%w: name is empty", ErrInvalid)
	case len(name) > locktypes.MaxNameLen:
		return tooLongError("name", len(name), locktypes.MaxNameLen)
	default:
		return fmt.Errorf("%w: name %s", ErrInvalid, err.Error())
	}
}

// acquireWithOwner sends the request with the given owner ID and waits for its outcome. The owner
// ID distinguishes callers within a session. The driver keeps and modifies req, so the caller
// must not use it again.
func (c *Client) acquireWithOwner(ctx context.Context, req *acquireRequest, owner uint64) *result {
	req.callerCtx = ctx
	start := c.clock.Monotonic()
	ctx, span := c.telemetry.startWait(ctx, start)
	msg := &req.msg
	msg.Owner, msg.Trace = owner, encodeTrace(ctx)
	if token, held := TokenFrom(ctx); held && req.detachedFrom == nil {
		msg.Parent = token
	}
	isLease := msg.LeaseTTL > 0
	// Leases, candidates and traced requests carry their own metadata. Other holds inherit the
	// session's metadata.
	if isCandidate := req.isStandingRole(); len(msg.Trace) > 0 || isLease || isCandidate {
		msg.Metadata = c.callerMetadata(ctx,
			wire.Metadata{Identity: req.session.cfg.Identity, Trace: msg.Trace, Candidate: isCandidate})
	}
	req.externalLeaseID, req.metered = isLease && hasExternalLeaseID(ctx), c.telemetry.hold.Enabled(ctx)
	call := newAcquireCall(req)
	if msg.Wait != 0 && (req.onQueued != nil || span.IsRecording()) {
		call.observer = new(queueObserver)
	}
	call = c.acquireInOrder(ctx, call)
	r := &call.result
	hasHooks := req.onQueued != nil || msg.Trace != nil || req.metered
	leaseWasValid := hasHooks && isLease && c.clock.Now() < r.firstSent+leaseValidity(msg.LeaseTTL)
	if call.observer != nil {
		call.observer.stop()
		describeQueue(span, call.blockedBy, call.observer)
	}
	c.telemetry.endWait(ctx, span, req, start, r)
	if r.lock != nil {
		c.telemetry.startHold(r.lock)
	}
	// The application's callback, exporter or meter may have outlasted the grant.
	switch {
	case leaseWasValid && c.clock.Now() >= r.firstSent+leaseValidity(msg.LeaseTTL):
		r.wasQueued = true // a renewal determines whether the lease still exists
	case hasHooks && r.lock != nil:
		if err := r.lock.lossCause(); err != nil {
			r.lock.unlock() // a broken hold is waiting for its release
			return &result{err: &Error{Op: req.op, Name: call.name, Known: true, Err: err}}
		}
	}
	return r
}

// coreOp returns the operation that performs req as the given call.
func (req *acquireRequest) coreOp(call *pendingCall) clientcore.Op {
	msg, isLease := &req.msg, req.msg.LeaseTTL > 0
	op := clientcore.Op{
		Kind: clientcore.OpAcquire, Body: call, Lease: isLease, Retained: req.hasMinHold,
		Names: msg.Names,
	}
	switch msg.Wait {
	case 0:
		op.Kind = clientcore.OpTry
	case wire.Forever:
	default:
		op.Wait = msg.Wait
	}
	return op
}

// WithLock acquires the named lock, calls fn, and releases the lock when fn returns or panics. The
// context passed to fn has the deadline of ctx. It also ends when ctx is canceled or the lock is no
// longer guaranteed to be held. The release reports [ResultOf] the error of fn. A panic counts as a
// failure.
//
// WithLock returns the error of fn. If the hold ended while fn was running, the error also matches
// [ErrLockLost], unless fn called Unlock itself, or [ErrClosed] if the client or session was
// closed. It then matches no other error class. WithLock does not call fn if the hold has already
// ended.
//
// WithLock waits for the release until the request timeout or the end of ctx, or for up to 100 ms
// longer. It then logs a warning, and the release continues in the background.
//
// With [Every], a function that returns nil after ctx has ended counts as interrupted, and WithLock
// returns the cause. After a success, WithLock waits for up to 50 seconds, or for [Timeout], and
// then returns [ErrNotRecorded].
func (c *Client) WithLock(
	ctx context.Context,
	name string,
	fn func(context.Context, *Lock) error,
	opts ...Option,
) error {
	l, err := c.lockForFunction(ctx, opLock, name, opts)
	if err != nil {
		return err
	}
	return c.runLocked(ctx, l, func(ctx context.Context) error { return fn(ctx, l) })
}

// runLocked calls fn with a context that is canceled when ctx is canceled or l ends. It releases l
// when fn returns or panics. It does not call fn if l has already ended.
func (c *Client) runLocked(ctx context.Context, l *Lock, fn func(context.Context) error) (err error) {
	inner, cancel := l.workContext(ctx)
	var lossErr error
	result := Result{Outcome: OutcomeFailed} // unless fn returns
	defer func() {
		cancel(ErrReleased)
		unlockErr := l.unlockAndWait(func() (context.Context, context.CancelFunc) {
			return c.blockReleaseContext(ctx, l.releaseTimeout())
		})
		switch {
		case lossErr != nil:
			err = withOneClass(errors.Join(&Error{Op: opUnlock, Name: l.Name(), Known: true, Err: lossErr}, err))
		case errors.Is(unlockErr, ErrNotHeld): // the notification of the loss is still on its way
			err = withOneClass(errors.Join(err, unlockErr))
		case errors.Is(unlockErr, ErrTimeLimit): // the limit has passed since fn returned
			err = withOneClass(errors.Join(err, unlockErr))
		case unlockErr != nil && l.successState() != noSuccess:
			err = withOneClass(errors.Join(err, unlockErr))
		case l.req.op == opShards && ctx.Err() != nil: // many releases can take a while, and Close awaits them
		case unlockErr != nil:
			c.log.warnRarely("the release of a lock is not confirmed; it stays held at most until its session ends",
				"lock", l.Name(), "error", unlockErr)
		}
	}()
	defer func() { lossErr = l.endWork(result) }()
	if !l.beginWork() {
		return nil // the deferred function returns the cause
	}
	err = c.blocks.call(inner, l, fn)
	if err == nil && l.req.hasSchedule && l.successState() == noSuccess {
		err = contextError(ctx) // the work may have stopped early
	}
	result = ResultOf(err)
	if work.IsCancellation(ctx, err) {
		result.Outcome = OutcomeInterrupted
	}
	return err
}
