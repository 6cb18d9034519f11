package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Bounds of a request. The cluster may have tighter ones.
const (
	nameMax     = 512
	namesMax    = 64
	valueMax    = 64 << 10
	identityMax = 1024
	priorityMax = 100
	leaseMin    = time.Second
	leaseMax    = 30 * 24 * time.Hour
)

// Lock waits until it holds the lock, first come first served, or until ctx ends; ctx does not bound the hold.
//
// Errors: ErrNotAcquired (MaxWait passed), ErrAlreadyHeld, ErrWrongKind, ErrInvalid, ErrClosed, and the cause of ctx with
// ErrUnavailable if no node was reached.
func (c *Client) Lock(ctx context.Context, name string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opLock, []string{name}, wire.Forever, opts)
}

// TryLock returns ErrNotAcquired at once when others hold the lock or wait for it.
func (c *Client) TryLock(ctx context.Context, name string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opTry, []string{name}, 0, opts)
}

// LockAll waits until it holds all of the names, at most 64 distinct ones: all or nothing, with one token, without holding any of
// them while it waits.
func (c *Client) LockAll(ctx context.Context, names []string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opLock, slices.Clone(names), wire.Forever, opts)
}

// TryLockAll is LockAll without waiting.
func (c *Client) TryLockAll(ctx context.Context, names []string, opts ...Option) (*Lock, error) {
	return c.acquireLock(ctx, opTry, slices.Clone(names), 0, opts)
}

func (c *Client) acquireLock(ctx context.Context, op string, names []string, wait time.Duration, opts []Option) (*Lock, error) {
	d, err := newDemand(c, op, names, wait, opts)
	if err != nil {
		return nil, err
	}
	if d.atLeast {
		return c.lockAtLeast(ctx, d)
	}
	r := c.acquire(ctx, d)
	return r.lock, r.err
}

// newDemand makes of the options what is asked for, and refuses what the protocol has no form for.
func newDemand(c *Client, op string, names []string, wait time.Duration, opts []Option) (*demand, error) {
	d := &demand{op: op, ask: wire.Acquire{Names: names, Mode: ModeExclusive, Wait: wait}}
	for _, o := range opts {
		o(d)
	}
	if wait == 0 {
		d.ask.Wait = 0
	}
	if err := d.check(c); err != nil {
		name := ""
		if len(names) > 0 {
			name = names[0]
		}
		return nil, &Error{Code: uint16(wire.Invalid), Op: op, Name: name, Known: true, Err: err}
	}
	d.ask.Limit, d.ask.Count, d.ask.Priority, d.ask.Value = uint32(d.slots), uint32(d.count), uint8(d.priority), slices.Clone(d.ask.Value)
	if d.session == nil {
		d.session = c.Session()
	}
	return d, nil
}

func (d *demand) check(c *Client) error {
	names := d.ask.Names
	if len(names) == 0 || len(names) > namesMax {
		return fmt.Errorf("%w: %d names; 1 to %d are possible", ErrInvalid, len(names), namesMax)
	}
	for i, name := range names {
		if err := checkName(name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("%w: the name %q is there twice", ErrInvalid, name)
		}
	}
	switch {
	case d.ask.Mode == ModeSlot && (d.slots < 1 || d.slots > 1<<31):
		return fmt.Errorf("%w: %d slots", ErrInvalid, d.slots)
	case d.count < 0 || d.count > d.slots:
		return fmt.Errorf("%w: %d slots at once of %d", ErrInvalid, d.count, d.slots)
	case d.priority < 0 || d.priority > priorityMax:
		return fmt.Errorf("%w: a priority of %d; 0 to %d are possible", ErrInvalid, d.priority, priorityMax)
	case d.ask.Wait < 0:
		return fmt.Errorf("%w: a MaxWait of %v", ErrInvalid, d.ask.Wait)
	case d.ask.Delay < 0:
		return fmt.Errorf("%w: a LockDelay of %v", ErrInvalid, d.ask.Delay)
	case d.atLeast && d.op == opLease:
		return fmt.Errorf("%w: AtLeast does not apply to a lease", ErrInvalid)
	case d.atLeast && (d.ask.MinHold <= 0 || d.ask.MinHold > leaseMax):
		return fmt.Errorf("%w: AtLeast(%v) must be positive and at most %v", ErrInvalid, d.ask.MinHold, leaseMax)
	case len(d.ask.Value) > valueMax:
		return tooLong("value", len(d.ask.Value), valueMax)
	case d.session != nil && d.session.c != c:
		return fmt.Errorf("%w: InSession names a session of another client", ErrInvalid)
	}
	return nil
}

func tooLong(what string, n, most int) error {
	return fmt.Errorf("%w: the %s has %d bytes; %d are the most", ErrInvalid, what, n, most)
}

func checkName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: the name is empty", ErrInvalid)
	case len(name) > nameMax:
		return tooLong("name", len(name), nameMax)
	case !utf8.ValidString(name):
		return fmt.Errorf("%w: the name %q is not UTF-8", ErrInvalid, name)
	}
	for _, r := range name {
		if unicode.IsControl(r) {
			return fmt.Errorf("%w: the name %q has a control character", ErrInvalid, name)
		}
	}
	return nil
}

// acquireAs sends the request with the given owner and waits for its outcome.
func (c *Client) acquireAs(ctx context.Context, d *demand, owner uint64) result {
	caller := ctx
	ctx, span := c.telemetry.startWait(ctx, d)
	began := time.Now()
	ask := d.ask
	ask.Owner, ask.Trace = owner, traceOf(ctx)
	if token, held := TokenFrom(ctx); held {
		ask.Parent = token
	}
	lease := ask.LeaseTTL > 0
	if len(ask.Trace) > 0 || lease { // else the session's says the same
		ask.Metadata = c.metadataIn(ctx, d.session.cfg.Identity, ask.Trace)
	}
	q := newCall(d.op, ask.Names[0])
	q.values, q.acquire, q.steering = caller, &ask, d.steering
	op := clientcore.Op{Kind: clientcore.OpAcquire, Body: q, Lease: lease, Retained: d.atLeast && !lease}
	switch ask.Wait {
	case 0:
		op.Kind = clientcore.OpTry
	case wire.Forever:
	default:
		op.Wait = ask.Wait
	}
	watched := c.watchQueue(ctx, d, q, span)
	r := d.session.do(ctx, q, op)
	watched()
	c.telemetry.endWait(ctx, span, d, time.Since(began), r)
	return r
}

// watchQueue tells the caller, and the trace, what a request waits for, if anybody wants to know. The function it returns ends
// that and waits until it has ended.
func (c *Client) watchQueue(ctx context.Context, d *demand, q *call, span trace.Span) (stop func()) {
	if d.ask.Wait == 0 || d.onQueued == nil && !span.IsRecording() {
		return func() {}
	}
	q.queued = make(chan uint64, 1)
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		var ahead uint64
		select {
		case ahead = <-q.queued:
		case <-ctx.Done():
			return
		}
		info, err := c.Get(ctx, d.ask.Names[0], Most(10)) // not Stale: the node may not have heard yet of the hold that it waits for
		if err != nil {
			info = LockInfo{} // then nobody is told who holds it
		}
		blockedBy(span, int(ahead), info.Holders)
		if d.onQueued != nil && ctx.Err() == nil {
			d.onQueued(Queued{Ahead: int(ahead), Holders: info.Holders})
		}
	})
	return func() {
		cancel()
		watch.Wait()
	}
}

// WithLock runs fn under the lock. The ctx of fn ends when the lock may be lost or the caller's ctx
// ends. WithLock joins the errors of fn and Unlock. If the lock ended while fn ran, the error is an
// ErrLockLost, unless fn called Unlock itself. After Close, the error is also an ErrClosed.
func (c *Client) WithLock(ctx context.Context, name string, fn func(context.Context, *Lock) error, opts ...Option) error {
	l, err := c.Lock(ctx, name, opts...)
	if err != nil {
		return err
	}
	return c.under(ctx, l, func(ctx context.Context) error { return fn(ctx, l) })
}

// under runs fn while a hold lasts, and ends the hold after it, also if fn panics.
func (c *Client) under(ctx context.Context, l *Lock, fn func(context.Context) error) (err error) {
	inner, cancel := context.WithCancelCause(l.Context())
	stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	defer func() {
		stop()
		cancel(ErrReleased)
		lost := l.loss()
		late, done := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.RequestTimeout)
		defer done()
		unlocked := l.Unlock(late)
		if lost != nil {
			err = errors.Join(&Error{Op: opUnlock, Name: l.Name(), Known: true, Err: lost}, err)
		} else {
			err = errors.Join(err, unlocked)
		}
	}()
	return fn(&checked{Context: inner, err: func() error { return cmpErr(l.Err(), ctx.Err()) }})
}
