package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Lock is a hold. It is safe for concurrent use.
type Lock struct {
	session *Session
	life    *life       // nil if leased is set
	leased  *leasedLock // nil unless a lease backs the lock
	call    clientcore.CallID
	seq     uint64 // of the request that acquired it

	names    []string
	mode     wire.Mode
	token    uint64
	floor    uint64
	previous Previous
	slot     int
	priority int
	behind   int
	granted  time.Time
	owner    uint64
	values   context.Context // of the caller who asked for it
	steering *steering

	ended  atomic.Bool
	broken atomic.Pointer[breakNotice] // nil: nobody breaks it

	mu      sync.Mutex    // guards all below
	cause   error         // why it has ended
	closed  bool          // the cause is that the session was closed
	over    bool          // the hold has ended; with StopOnBreak, cause is set earlier
	until   time.Duration // the final validity, by the clock's real time
	ctx     *checked      // nil before Context
	cancel  context.CancelCauseFunc
	release *call // nil before Unlock
}

// Previous tells how the hold before a grant ended. After HowExpired and HowBroken its holder may have left things half done.
type Previous struct {
	How   How
	Token uint64
}

// newLock returns the hold that a call was granted.
func newLock(s *Session, q *call, out *wire.Outcome) *Lock {
	return &Lock{
		session: s, life: q.life, call: q.id, seq: q.seq, names: q.acquire.Names, token: out.Token, floor: out.Floor,
		previous: Previous(out.Previous), slot: int(out.Slot) - 1, priority: int(q.acquire.Priority), behind: int(out.Behind), granted: time.Now(),
		mode: q.acquire.Mode, owner: q.acquire.Owner, values: q.values, steering: q.steering,
	}
}

// held identifies the hold that a context belongs to.
type held struct {
	token uint64
	lock  *Lock           // nil for a lease
	outer context.Context // the context that the hold was requested with
}

type heldKey struct{}

// within returns a context with the values of ctx, without its end, that belongs to the hold.
func (h held) within(ctx context.Context) context.Context {
	h.outer = ctx
	return context.WithValue(context.WithoutCancel(ctx), heldKey{}, h)
}

// TokenFrom returns the token of the innermost lock or lease whose Context ctx comes from.
func TokenFrom(ctx context.Context) (token uint64, ok bool) {
	h, ok := ctx.Value(heldKey{}).(held)
	return h.token, ok
}

// checked is the context of a hold. Its Err looks at the clock, so that a process that was stopped sees the loss at once.
type checked struct {
	context.Context
	err func() error
}

// Err returns why the context has ended, or nil.
func (c *checked) Err() error {
	if c.err() == nil {
		return nil
	}
	<-c.Done() // who ended it is about to say so
	return c.Context.Err()
}

// Name returns the name, of several the first.
func (l *Lock) Name() string { return l.names[0] }

// Names returns all names.
func (l *Lock) Names() []string { return slices.Clone(l.names) }

// Token returns the fencing token: it rises with every grant in the cluster.
func (l *Lock) Token() uint64 { return l.token }

// Floor returns the lowest token that may still write alongside this one; for an exclusive lock, that
// is its own token. A resource rejects tokens below the highest floor it has seen. Slots have no
// floor: see package guard.
//
// With several names, Floor is the highest of their floors. That fences the earlier writers of every
// name, but can also reject an older reader that still holds one of them. Below cluster version 5, it
// is the floor of the first name. [Client.CheckToken] returns the exact floor of one name.
func (l *Lock) Floor() uint64 { return l.floor }

// Context ends when the lock may be lost, or is unlocked. Its cause is ErrReleased, or an ErrLockLost such as ErrSessionExpired.
// It has the values of the context that the lock was requested with, but not its deadline. Requests
// made with it are nested under the lock.
func (l *Lock) Context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		ctx, cancel := context.WithCancelCause(held{token: l.token, lock: l}.within(l.values))
		l.ctx, l.cancel = &checked{Context: ctx, err: l.Err}, cancel
		if l.cause != nil {
			cancel(l.cause)
		}
	}
	return l.ctx
}

// Err returns nil while the lock is held, by the clock at this moment, else why not.
func (l *Lock) Err() error {
	if !l.ended.Load() {
		l.expire()
	}
	if !l.ended.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cause
}

// expire ends the hold if its validity has passed.
func (l *Lock) expire() {
	now := l.session.c.clock.real()
	if b := l.broken.Load(); b != nil && now >= b.until {
		l.end(b.cause)
	}
	if l.leased != nil {
		if err := l.leased.loss(); err != nil {
			l.end(err)
		}
	} else if int64(now) >= l.life.until.Load() {
		l.end(ErrSessionExpired)
	}
}

// held reports whether the hold is still valid. With StopOnBreak, it outlasts its Context.
func (l *Lock) held() bool {
	l.expire()
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.over
}

// loss returns an ErrLockLost if anything other than Unlock has ended the lock, or else nil.
func (l *Lock) loss() error {
	err := l.Err()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !errors.Is(err, ErrReleased):
		return err
	case l.closed:
		return joined(ErrLockLost, ErrClosed)
	case l.release == nil: // its lease was released by reference
		return joined(ErrLockLost, ErrReleased)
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

// end ends the hold locally: it stops ValidUntil and cancels the Context. ValidUntil and Err change
// together, so a caller that reads the final validity also gets the cause.
func (l *Lock) end(cause error) {
	until := min(l.validity(), l.session.c.clock.real())
	l.mu.Lock()
	if !l.over {
		l.over, l.until = true, until
	}
	l.interruptAndUnlock(cause)
	if l.leased != nil {
		l.leased.lease.over(cause)
	}
}

// interrupt cancels the Context and makes Err return cause. The first cause counts.
func (l *Lock) interrupt(cause error) {
	l.mu.Lock()
	l.interruptAndUnlock(cause)
}

// interruptAndUnlock is interrupt for a caller that holds mu. It unlocks mu.
func (l *Lock) interruptAndUnlock(cause error) {
	if l.cause != nil {
		l.mu.Unlock()
		return
	}
	l.cause = cause
	l.ended.Store(true)
	cancel := l.cancel
	l.mu.Unlock()
	if cancel != nil {
		cancel(cause)
	}
	l.session.c.telemetry.held(l, cause)
}

// ValidUntil returns the time until which the lock is held without further confirmation from the
// cluster. After the hold has ended, it returns the time of the end. With StopOnBreak, the hold
// outlasts its Context until Unlock or the end of the grace period. The result has a monotonic
// reading.
func (l *Lock) ValidUntil() time.Time {
	until := l.validity()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		until = l.until
	}
	return l.session.c.clock.at(until)
}

// validity returns the end of the validity of a hold that has not ended, by the clock's real time.
func (l *Lock) validity() (until time.Duration) {
	if l.leased != nil {
		until = l.leased.lease.validity()
	} else {
		until = time.Duration(l.life.until.Load())
	}
	if b := l.broken.Load(); b != nil {
		until = min(until, b.until)
	}
	return until
}

// Slot returns the number of the slot, from 0: the lowest that was free. Of several slots it is the lowest. -1: it has none, or the cluster numbers
// none yet, as some of its nodes run an older release.
func (l *Lock) Slot() int { return l.slot }

// Previous returns how the hold before this one ended.
func (l *Lock) Previous() Previous { return l.previous }

// Behind returns how many waited behind this request when it was granted.
func (l *Lock) Behind() int { return l.behind }

// Session returns the session that the lock lives in.
func (l *Lock) Session() *Session { return l.session }

// Unlock ends the hold. From the call on it counts as ended here, whatever is returned. It may be repeated, and waits until the cluster
// has confirmed it or ctx ends; the release goes on in the background then. ErrLockLost: the hold was gone before; or, if the Error is not
// Known, the session was lost before the release was confirmed, and others may have to wait until it has expired.
func (l *Lock) Unlock(ctx context.Context) error {
	over := ctx.Err() != nil
	q := l.unlock()
	ctx, cancel := l.session.c.outlast(ctx, over)
	defer cancel()
	if !q.ended(ctx) {
		return &Error{Op: opUnlock, Name: l.Name(), Err: context.Cause(ctx)}
	}
	return implying(q.result.err, ErrNotHeld, ErrLockLost)
}

// unlock begins the release, once.
func (l *Lock) unlock() *call {
	q, first := l.releasing()
	if !first {
		return q
	}
	err := l.Err()
	l.end(ErrReleased)
	switch {
	case errors.Is(err, ErrReleased): // with its session
		q.finish(result{})
	case err != nil:
		q.fail(&Error{Known: true, Err: err})
		if errors.Is(err, ErrBroken) { // others need not wait for its grace
			l.sendRelease(newCall(opUnlock, l.Name()))
		}
	default:
		l.sendRelease(q)
	}
	return q
}

// sendRelease releases a hold that has ended locally, and reports the result to q.
func (l *Lock) sendRelease(q *call) {
	if l.leased != nil {
		l.leased.unlock(q)
		return
	}
	now, ok := l.session.driver.enter()
	if !ok {
		q.finish(result{}) // the session was closed, and everything with it
		return
	}
	l.session.driver.release(now, q, l)
	l.session.driver.leave(now)
}

// releasing returns the call that releases the hold, and whether it is to be begun.
func (l *Lock) releasing() (q *call, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.release == nil {
		l.release, first = newCall(opUnlock, l.Name()), true
	}
	return l.release, first
}

// SetValue replaces the value of the hold, which anybody can read.
func (l *Lock) SetValue(ctx context.Context, value []byte) error {
	q := newCall(opSetValue, l.Name())
	if len(value) > valueMax {
		q.fail(&Error{Known: true, Err: tooLong("value", len(value), valueMax)})
		return q.result.err
	}
	if err := l.Err(); err != nil {
		q.fail(&Error{Known: true, Err: err})
		return q.result.err
	}
	m := wire.SetValue{Trace: traceOf(ctx), Name: l.Name(), Token: l.token, Value: slices.Clone(value)}
	if l.leased != nil {
		m.Lease = wire.ID(l.leased.lease.ref.ID)
	}
	q.change = func(id uint64, r wire.Request) wire.Message {
		m.ID, m.Request = id, r
		return &m
	}
	return l.session.do(ctx, q, clientcore.Op{Kind: clientcore.OpOther, Body: q}).err
}
