package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A Lock is a hold on one or more named locks, as returned by [Client.Lock]. It stays valid until
// it is unlocked, its session is lost, or an operator ends it with [Client.Break]. A Lock is safe
// for concurrent use by multiple goroutines.
type Lock struct {
	session     *Session
	req         *acquireRequest
	instance    *sessionInstance
	acquireCall *pendingCall
	limit       *timeLimit // nil without AtMost

	reportTimeout time.Duration // see work.Hold.LimitReport; 0 unless set

	token          uint64
	floor          uint64
	previous       Previous
	previousResult Result
	slot           int
	numWaiters     int // queue length after the grant
	grantedAt      time.Time
	isReentry      bool

	isReentered  atomic.Bool                 // a request has tried to re-enter the hold
	hasJobs      atomic.Bool                 // package cron reports the work under the lock
	isStanding   atomic.Bool                 // see work.Hold.MarkStanding
	isKept       atomic.Bool                 // see keepUntilUnlock
	isClosing    atomic.Bool                 // the work under the lock has called Close or Shutdown
	isOverLimit  atomic.Bool                 // the time limit passed before Unlock
	isConfirmed  atomic.Bool                 // the cluster has applied the release or the report of a success
	interrupted  atomic.Bool                 // cause is set; readable without mu
	pendingBreak atomic.Pointer[breakNotice] // nil unless a break is pending
	work         work.Counter                // functions and jobs that Close waits for
	span         atomic.Pointer[holdSpan]    // nil until startSpan has run, or if the hold is not traced
	lateRelease  atomic.Pointer[release]     // nil unless the work has ended after Close
	startSpan    sync.Once
	startRelease sync.Once
	release      release // started by the first call to Unlock

	mu     sync.Mutex // guards the fields below
	cause  error      // returned by Err
	closed bool       // the hold ended because its session was closed
	// holdEnded is set when the hold ends. With StopOnBreak, cause is set earlier, at the start of
	// the grace period.
	holdEnded  bool
	unlocked   bool            // Unlock was called
	unused     bool            // the caller never received the lock
	forfeited  bool            // the release ends the hold as expired
	until      time.Duration   // final validity deadline, in client time
	ctx        *holdContext    // created by the first call to Context
	heldCtx    context.Context // like ctx, but not canceled to signal a leader
	cancel     context.CancelCauseFunc
	cancelWork context.CancelCauseFunc // cancels the context of the lock's function, if it has one
	result     Result                  // reported by the release
	success    successState
}

// Previous describes the previous hold of a lock: the one that ended most recently before the
// current grant. If it ended with [EndExpired] or [EndBroken], its holder may have left the
// protected resource in an inconsistent state.
type Previous struct {
	How   EndReason // reason the hold ended; EndUnknown if that is not on record
	Token uint64    // fencing token of the hold; set for unfinished work even if How is not
}

// newLock returns the Lock for a granted call.
func newLock(s *Session, call *pendingCall, out *wire.Outcome) *Lock {
	return &Lock{
		session:        s,
		req:            call.acquire.withItem(out),
		instance:       call.instance,
		acquireCall:    call,
		token:          out.Token,
		floor:          out.Floor,
		previous:       Previous(out.PreviousHold),
		previousResult: out.PreviousResult,
		slot:           int(out.Slot) - 1,
		numWaiters:     int(out.WaitersBehind),
		grantedAt:      time.Now(),
		isReentry:      out.Code == wire.Reentered,
	}
}

// holdInfo is the context value that identifies the hold a context belongs to.
type holdInfo struct {
	token  uint64
	lock   *Lock           // nil for a lease
	lease  *Lease          // nil for a lock
	parent context.Context // the context that the hold was requested with
}

type holdKey = work.HoldKey

// attach returns a context that carries h and the values of ctx, but is not canceled with ctx.
func (h holdInfo) attach(ctx context.Context) context.Context {
	h.parent = ctx
	return context.WithValue(context.WithoutCancel(ctx), holdKey{}, h)
}

// TokenFrom returns the fencing token of the lock or lease that ctx belongs to. If ctx derives from
// the contexts of several nested holds, it returns the token of the innermost one. The boolean is
// false if there is none.
func TokenFrom(ctx context.Context) (token uint64, ok bool) {
	h, ok := ctx.Value(holdKey{}).(holdInfo)
	return h.token, ok
}

// A holdContext is a context whose Err method checks the validity deadline on every call. A process
// that was paused therefore detects the loss without waiting for a timer.
type holdContext struct {
	context.Context
	hold   interface{ Err() error }
	caller context.Context // if not nil, its end also cancels Context
}

// Err implements context.Context.
func (c *holdContext) Err() error {
	if c.hold.Err() != nil || (c.caller != nil && c.caller.Err() != nil) {
		<-c.Done() // Done is about to be closed, and Err must not return an error before then
	}
	return c.Context.Err()
}

// An errFunc serves as the hold of a holdContext.
type errFunc func() error

func (f errFunc) Err() error { return f() }

// Name returns the name of the lock. For [Client.LockAll], it returns the first name.
func (l *Lock) Name() string { return l.req.msg.Names[0] }

// Names returns the names of all locks in the hold.
func (l *Lock) Names() []string { return slices.Clone(l.req.msg.Names) }

// Token returns the fencing token. Tokens increase monotonically with every grant in the cluster.
func (l *Lock) Token() uint64 { return l.token }

// Floor returns the lowest fencing token that a resource should still accept. For an exclusive
// lock, it equals [Lock.Token]. For a shared lock, it is low enough to admit all current readers,
// but higher than the token of every earlier writer. A resource should remember the highest floor
// that it has received and reject lower tokens. Floors do not protect semaphores; see package
// guard.
//
// If the hold covers several names, each name has its own floor and Floor returns the highest. A
// resource then rejects the earlier writers of every name, but it may also reject a reader that
// still holds one of the names. Use [Client.CheckToken] to get the floor of a specific name.
func (l *Lock) Floor() uint64 { return l.floor }

// Context returns a context that is canceled when the lock is released or is no longer guaranteed
// to be held. The cause is [ErrReleased] or matches [ErrLockLost]. For the leader of an election,
// [Client.Shutdown] also cancels it, with a cause that matches [ErrClosed].
//
// The context carries the values of the context that was used to acquire the lock, but not its
// deadline or cancellation. Lock requests made with it are nested under this lock. Its span is that
// of the hold, except for a leader that campaigned without a span.
func (l *Lock) Context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		ctx := l.withSpan(holdInfo{token: l.token, lock: l}.attach(l.req.callerCtx))
		l.heldCtx, l.cancel = context.WithCancelCause(ctx)
		if l.cause != nil {
			l.cancel(l.cause)
		}
		l.ctx = &holdContext{Context: l.heldCtx, hold: l}
		if l.req.isStandingRole() {
			l.ctx.Context = l.cancelOnShutdown(l.heldCtx)
		}
	}
	return l.ctx
}

// workContext returns the context of the lock's function. It is like Context, but also has the
// deadline and the cancellation of caller.
func (l *Lock) workContext(caller context.Context) (context.Context, context.CancelCauseFunc) {
	// Canceling a context calls into its parent. A step cancels the inner context, so the outer one
	// keeps the application's code out of that step.
	ctx, cancel := context.WithCancelCause(caller)
	ctx = l.withSpan(context.WithValue(ctx, holdKey{}, holdInfo{token: l.token, lock: l, parent: caller}))
	ctx, cancelWork := context.WithCancelCause(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancelWork = cancelWork
	if l.cause != nil {
		cancelWork(l.cause)
	}
	if l.req.isStandingRole() {
		ctx = l.cancelOnShutdown(ctx)
	}
	return &holdContext{Context: ctx, hold: l, caller: caller}, cancel
}

// withSpan adds the span of the hold to ctx, if work should be traced under it.
func (l *Lock) withSpan(ctx context.Context) context.Context {
	if span := l.span.Load(); span != nil && span.isParent {
		return trace.ContextWithSpan(ctx, span.Span)
	}
	return ctx
}

// done returns a channel that is closed when Err starts to return an error.
func (l *Lock) done() <-chan struct{} {
	l.Context() // sets l.heldCtx
	return l.heldCtx.Done()
}

// Err returns nil if the lock is still held, and otherwise the reason it ended. It compares the
// validity deadline with the clock on every call.
func (l *Lock) Err() error {
	if !l.interrupted.Load() {
		l.checkExpiry()
	}
	if !l.interrupted.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cause
}

// checkExpiry ends the hold if its validity deadline or its time limit has passed.
func (l *Lock) checkExpiry() {
	now := l.session.c.clock.Now()
	if b := l.pendingBreak.Load(); b != nil && now >= b.until {
		l.end(b.cause)
	}
	if int64(now) >= l.instance.until.Load() {
		l.end(ErrSessionExpired)
	}
	if l.limit != nil && l.limit.check(l) {
		l.end(ErrTimeLimit)
	}
}

// isHeld reports whether the hold is still valid. With StopOnBreak, a hold can be valid after its
// context is canceled.
func (l *Lock) isHeld() bool {
	l.checkExpiry()
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.holdEnded
}

// lossCause returns ErrClosed or an error that matches ErrLockLost if anything other than Unlock has
// ended the lock, and nil otherwise.
func (l *Lock) lossCause() error {
	err := l.Err()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !errors.Is(err, ErrReleased):
		return err
	case l.closed:
		return ErrClosed
	}
	return nil
}

// close ends the hold because its session is closed.
func (l *Lock) close() {
	l.mu.Lock()
	l.closed = l.closed || l.cause == nil
	l.mu.Unlock()
	l.end(ErrReleased)
}

// end ends the hold locally. It never blocks.
func (l *Lock) end(cause error) {
	if l.endUnrecorded(cause) {
		l.session.c.telemetry.queueHold(l, cause)
	}
}

// endUnrecorded freezes ValidUntil and cancels the context. ValidUntil and Err change atomically,
// so a caller that reads the final deadline also sees the cause. If the result is true, this is the
// first cause, and the caller must record the hold.
func (l *Lock) endUnrecorded(cause error) (first bool) {
	until := min(l.deadline(), l.session.c.clock.Now())
	l.mu.Lock()
	if !l.holdEnded {
		l.holdEnded, l.until = true, until
	}
	return l.setCauseAndUnlockMutex(cause)
}

// interrupt cancels the context and makes Err return cause, without ending the hold. Only the first
// cause is kept.
func (l *Lock) interrupt(cause error) {
	l.mu.Lock()
	if l.setCauseAndUnlockMutex(cause) {
		l.session.c.telemetry.queueHold(l, cause)
	}
}

// setCauseAndUnlockMutex implements interrupt. The caller must hold l.mu, which this method unlocks
// before it cancels the context. It reports whether this is the first cause.
func (l *Lock) setCauseAndUnlockMutex(cause error) bool {
	if l.cause != nil {
		l.mu.Unlock()
		return false
	}
	l.cause = cause
	l.interrupted.Store(true)
	cancels := [...]context.CancelCauseFunc{l.cancelWork, l.cancel}
	l.mu.Unlock()
	for _, cancel := range cancels {
		if cancel != nil {
			cancel(cause)
		}
	}
	return true
}

// ValidUntil returns the validity deadline: the time until which the lock is guaranteed to be held
// without further contact with the cluster. After the hold has ended, it returns the time at which
// it ended. The result has a monotonic clock reading.
//
// With [StopOnBreak], the hold stays valid after its context is canceled, until Unlock is called or
// the grace period ends.
func (l *Lock) ValidUntil() time.Time {
	until := l.deadline()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holdEnded {
		until = l.until
	}
	return l.session.c.clock.ToTime(until)
}

// deadline returns the validity deadline, in client time, of a hold that has not ended.
func (l *Lock) deadline() time.Duration {
	until := time.Duration(l.instance.until.Load())
	if b := l.pendingBreak.Load(); b != nil {
		until = min(until, b.until)
	}
	return until
}

// Slot returns the number of the semaphore slot that was granted, which is the lowest one that was
// free. For a hold of several slots, it returns the lowest.
//
// Slots are numbered from 0 throughout this package. Only the wire protocol and package locktable
// number them from 1.
//
// Slot returns -1 if the lock is not a semaphore.
func (l *Lock) Slot() int { return l.slot }

// Previous describes how the preceding hold of the lock ended.
func (l *Lock) Previous() Previous { return l.previous }

// Behind returns the number of other requests that were still waiting in the queue when the lock
// was granted.
func (l *Lock) Behind() int { return l.numWaiters }

// Session returns the session that owns the lock.
func (l *Lock) Session() *Session { return l.session }

// SetValue replaces the value attached to the hold. Other clients can read it with [Client.Get].
// The maximum size is 64 KiB.
func (l *Lock) SetValue(ctx context.Context, value []byte) error {
	m := wire.SetValue{Name: l.Name(), Token: l.token, Value: value}
	return l.session.setValue(ctx, m, l.Err())
}

// setValue sends m, unless its value is too long or its hold has already ended with holdErr.
func (s *Session) setValue(ctx context.Context, m wire.SetValue, holdErr error) error {
	call := newCall(opSetValue, m.Name)
	if len(m.Value) > locktypes.MaxValueLen {
		call.fail(&Error{Known: true, Err: tooLongError("value", len(m.Value), locktypes.MaxValueLen)})
		return call.result.err
	}
	if holdErr != nil {
		call.fail(endedHoldError(holdErr))
		return call.result.err
	}
	m.Trace, m.Value = encodeTrace(ctx), slices.Clone(m.Value)
	call.buildRequest = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	return s.do(ctx, call, clientcore.Op{Kind: clientcore.OpOther, Body: call}).err
}
