package client

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// LeaseID names a lease.
type LeaseID [16]byte

// String returns the id in hexadecimal.
func (id LeaseID) String() string { return hex.EncodeToString(id[:]) }

// LeaseRef is what somebody has to know to renew, release or take over a lease, from whichever program.
type LeaseRef struct {
	Name  string // of the lock, of several any
	ID    LeaseID
	Token uint64
}

// String returns the reference in one word for the shell: ID.TOKEN.NAME.
func (r LeaseRef) String() string {
	return r.ID.String() + "." + strconv.FormatUint(r.Token, 10) + "." + r.Name
}

// ParseLeaseRef parses the output of LeaseRef.String. Its errors omit s, which contains a secret.
func ParseLeaseRef(s string) (LeaseRef, error) {
	id, rest, _ := strings.Cut(s, ".")
	number, name, ok := strings.Cut(rest, ".")
	raw, err := hex.DecodeString(id)
	if !ok || err != nil || len(raw) != len(LeaseID{}) || name == "" {
		return LeaseRef{}, fmt.Errorf("%w: a lease reference is ID.TOKEN.NAME, as returned with the lease", ErrInvalid)
	}
	token, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return LeaseRef{}, fmt.Errorf("%w: the token in the lease reference is not a number", ErrInvalid)
	}
	return LeaseRef{Name: name, ID: LeaseID(raw), Token: token}, nil
}

// Lease is a hold that ends at a time and outlives the program: whoever knows its LeaseRef can renew, release and take it over.
// It is not renewed by itself. It is safe for concurrent use.
type Lease struct {
	c        *Client
	ref      LeaseRef
	floor    uint64
	previous Previous
	slot     int
	behind   int
	ctx      *checked
	cancel   context.CancelCauseFunc

	mu        sync.Mutex    // guards all below
	until     time.Duration // end of the validity, by the clock's real time; 0 if unknown
	look      time.Duration // interval of expiry checks; timers stop while the host sleeps
	watched   bool          // Context was called, so ctx must be canceled on expiry
	timer     *time.Timer   // cancels ctx on expiry; nil unless watched
	ended     bool
	handingOn bool                                          // a HandOn may still take effect
	ceiling   time.Duration                                 // renewals do not extend until beyond it; 0 means no limit
	onBreak   func(cause *BrokenError, grace time.Duration) // nil unless the lease backs a Lock
	next      LeaseID                                       // new ID of an unconfirmed HandOn; zero if none
}

// The names of lease operations in errors.
const (
	opLease   = "acquire lease"
	opRenew   = "renew lease"
	opRelease = "release lease"
	opHandOn  = "take over lease"
)

// AcquireLease waits until it holds the lock for ttl, from 1 s to 30 days. See Lock for ctx and errors. A lease that is granted when the
// caller has given up is released in the background; Close waits for that.
func (c *Client) AcquireLease(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lease, error) {
	return c.acquireLease(ctx, name, ttl, wire.Forever, opts)
}

// TryLease is AcquireLease without waiting.
func (c *Client) TryLease(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lease, error) {
	return c.acquireLease(ctx, name, ttl, 0, opts)
}

func (c *Client) acquireLease(ctx context.Context, name string, ttl, wait time.Duration, opts []Option) (*Lease, error) {
	d, err := newDemand(c, opLease, []string{name}, wait, opts)
	if err != nil {
		return nil, err
	}
	if ttl <= 0 {
		return nil, &Error{Code: uint16(wire.Invalid), Op: opLease, Name: name, Known: true, Err: fmt.Errorf("%w: a TTL of %v", ErrInvalid, ttl)}
	}
	lease, err := c.requestLease(ctx, d, ttl)
	if err == nil && !c.unclaimed.remove(lease.ref.ID) {
		return nil, &Error{Op: opLease, Name: name, Err: ErrClosed}
	}
	return lease, err
}

// requestLease acquires a lease, and retries in the next session if the current one is lost. On
// success, the caller must remove the lease from c.unclaimed.
func (c *Client) requestLease(ctx context.Context, d *demand, ttl time.Duration) (_ *Lease, err error) {
	name, id := d.ask.Names[0], newLeaseID(ctx)
	defer func() {
		if err != nil {
			err = c.unclaimed.fail(id, d.op, name, err)
		}
	}()
	d.ask.Lease, d.ask.LeaseTTL = wire.ID(id), ttl
	began, whole := time.Now(), d.ask.Wait
	for {
		if whole != wire.Forever { // what is left of it, after a session was lost
			d.ask.Wait = max(whole-time.Since(began), 0)
		}
		r := c.acquire(ctx, d)
		switch {
		case r.err == nil:
			return c.granted(ctx, LeaseRef{Name: name, ID: id, Token: r.outcome.Token}, ttl, r)
		case !errors.Is(r.err, ErrSessionExpired) || ctx.Err() != nil || shares(ctx):
			if r.life != (wire.Life{}) { // the lease may have been granted in a lost session
				c.giveBack(LeaseRef{Name: name, ID: id}, r.life, ttl)
			}
			return nil, r.err
		}
		if r.life == (wire.Life{}) { // it was not sent
			continue
		}
		ref := LeaseRef{Name: name, ID: id}
		out, err := c.leftBehind(ctx, r.life, &ref)
		if err != nil {
			c.giveBack(ref, r.life, ttl)
			return nil, err
		}
		if ref.Token != 0 {
			return c.granted(ctx, ref, ttl, result{outcome: out, waited: true})
		}
	}
}

// granted returns a new lease. After a wait nobody knows how long ago the grant was: then a renewal tells until when it lasts.
func (c *Client) granted(ctx context.Context, ref LeaseRef, ttl time.Duration, r result) (*Lease, error) {
	l := c.newLease(ctx, ref, Previous(r.outcome.Previous), r.outcome.Floor)
	l.slot, l.behind = int(r.outcome.Slot)-1, int(r.outcome.Behind)
	if !r.waited {
		l.extend(r.first, ttl)
		return l, nil
	}
	if err := l.Renew(ctx, ttl); err != nil {
		if !shares(ctx) {
			c.giveBack(ref, wire.Life{}, ttl)
		}
		return nil, err
	}
	return l, nil
}

// Lease returns a lease that another program acquired, or this one before its restart. Its validity is not known until Renew.
func (c *Client) Lease(ref LeaseRef) *Lease {
	return c.newLease(c.life, ref, Previous{}, 0)
}

func (c *Client) newLease(values context.Context, ref LeaseRef, previous Previous, floor uint64) *Lease {
	l := &Lease{c: c, ref: ref, floor: floor, previous: previous, slot: -1}
	ctx, cancel := context.WithCancelCause(held{token: ref.Token}.within(values))
	l.ctx, l.cancel = &checked{Context: ctx, err: l.Err}, cancel
	c.leases.add(l)
	return l
}

// Ref returns the reference of the lease.
func (l *Lease) Ref() LeaseRef { return l.ref }

// Token returns the fencing token.
func (l *Lease) Token() uint64 { return l.ref.Token }

// Floor returns the lowest token held at the last grant; 0 if the lease was not acquired here.
func (l *Lease) Floor() uint64 { return l.floor }

// Previous returns how the hold before this one ended.
func (l *Lease) Previous() Previous { return l.previous }

// Slot is that of Lock.Slot; -1 also if the lease was not acquired here.
func (l *Lease) Slot() int { return l.slot }

// Context ends when the validity of the lease does: with the cause ErrLockLost, or ErrReleased. It has the values of the context
// that the lease was asked for with.
func (l *Lease) Context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched = true
	l.watch()
	return l.ctx
}

// watch begins to look for the end, if that is needed; mu is held.
func (l *Lease) watch() {
	if l.watched && l.timer == nil && l.until != 0 && !l.ended {
		l.timer = time.AfterFunc(l.nap(), l.check)
	}
}

// ValidUntil returns the time until which the lease is certainly held, or the zero time if that is
// unknown. After the lease has ended, it returns the time of the end.
func (l *Lease) ValidUntil() time.Time {
	if until := l.validity(); until != 0 {
		return l.c.clock.at(until)
	}
	return time.Time{}
}

func (l *Lease) validity() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

// Err returns nil while the lease is held, by the clock at this moment, or its validity is not known; else why it is not.
func (l *Lease) Err() error {
	l.mu.Lock()
	if !l.ended && l.until != 0 && l.c.clock.real() >= l.until {
		l.stop(errLeaseOver)
	}
	ended := l.ended
	l.mu.Unlock()
	if !ended {
		return nil
	}
	return context.Cause(l.ctx.Context)
}

// errLeaseOver is ErrLockLost too.
var errLeaseOver error = lossError("the lease ran out")

// stop ends the lease for whoever uses it; mu is held. The first cause counts.
func (l *Lease) stop(cause error) {
	if l.ended {
		return
	}
	l.ended, l.until = true, min(l.until, l.c.clock.real())
	l.cancel(cause)
	if l.timer != nil {
		l.timer.Stop()
	}
}

// extend advances the validity after the cluster has confirmed a request that was sent at the given
// time. See client/README.md, Leases.
func (l *Lease) extend(sent, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until := sent + leaseReach(ttl)
	switch {
	case l.ended:
		until = cmp.Or(l.until, sent)
	case l.ceiling != 0:
		until = min(until, l.ceiling)
	}
	if until > l.until {
		l.until, l.look = until, marginOf(ttl)
	}
	l.watch()
}

// leaseReach returns how long a lease is valid after its request was sent, allowing for clock drift.
func leaseReach(ttl time.Duration) time.Duration { return ttl/100*99 - marginOf(ttl) }

// limit makes the lease end no later than until, by the clock's real time.
func (l *Lease) limit(until time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ceiling, l.until = until, min(l.until, until)
	if l.timer != nil && !l.ended {
		l.timer.Reset(l.nap())
	}
}

// attemptMin is the minimum timeout of an attempt to renew, release or take over a lease.
const attemptMin = 100 * time.Millisecond

// attemptTimeout returns the timeout of a request's first attempt. It leaves time to try other nodes
// within span and within the remaining validity.
func (l *Lease) attemptTimeout(span time.Duration) time.Duration {
	if left := l.validity() - l.c.clock.real(); left > 0 {
		span = min(span, left)
	}
	return max(span/8, attemptMin)
}

// nap is how long until the end has to be looked at; mu is held.
func (l *Lease) nap() time.Duration { return min(max(l.until-l.c.clock.real(), 0), l.look) }

// check ends the lease when it is over, else looks again later.
func (l *Lease) check() {
	if l.Err() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		l.timer.Reset(max(l.nap(), time.Millisecond))
	}
}

// Renew makes the lease last ttl from now, never shorter than it did. ErrNotHeld: it is gone.
func (l *Lease) Renew(ctx context.Context, ttl time.Duration) error {
	var sent time.Duration
	trace := traceOf(ctx)
	m, err := l.c.ask(ctx, &query{
		op: opRenew, name: l.ref.Name, changes: true, sent: func(at time.Duration) { sent = at },
		timeout: l.attemptTimeout(ttl),
		request: func(id uint64) wire.Message {
			return &wire.RenewLease{ID: id, Trace: trace, Name: l.ref.Name, Lease: wire.ID(l.ref.ID), Token: l.ref.Token, TTL: ttl}
		},
	})
	if err == nil {
		_, err = outcomeOf(m, opRenew, l.ref.Name)
	}
	switch {
	case err == nil:
		l.extend(sent, ttl)
	case errors.Is(err, ErrNotHeld):
		l.gone()
	}
	return err
}

// gone ends the handles to a lease that the cluster no longer has. A handle with another name is
// unaffected, because the name in the request may have been wrong.
func (l *Lease) gone() {
	for _, other := range l.c.leases.withToken(l.ref.Token) {
		if other.ref == l.ref {
			other.over(ErrLockLost)
		}
	}
}

func (l *Lease) over(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stop(cause)
}

// Release ends the lease. Every Lease of this client with the same reference ends before the request
// is sent. Release may be repeated. It waits until the cluster confirms the release or ctx ends, and
// in that case continues in the background. It returns ErrNotHeld if the lease was already gone.
func (l *Lease) Release(ctx context.Context) error {
	over := ctx.Err() != nil
	timeout := l.attemptTimeout(leaseMax)
	defer l.c.leases.release(l.ref)()
	ctx, cancel := l.c.outlast(ctx, over)
	defer cancel()
	q := releaseLease(l.ref)
	q.timeout = timeout
	m, err := l.c.ask(ctx, q)
	if err != nil {
		if ctx.Err() != nil {
			l.c.giveBack(l.ref, wire.Life{}, leaseGiveBack)
		}
		return err
	}
	if _, err = outcomeOf(m, opRelease, l.ref.Name); errors.Is(err, ErrNotHeld) && q.unknown {
		return nil // the first one did it, most likely; it is released in any case
	}
	return err
}

func releaseLease(ref LeaseRef) *query {
	return &query{op: opRelease, name: ref.Name, changes: true, frees: true, request: func(id uint64) wire.Message {
		return &wire.ReleaseLease{ID: id, Name: ref.Name, Lease: wire.ID(ref.ID), Token: ref.Token}
	}}
}

// HandOn takes the lease over. It returns a lease with a new ID and token that lasts ttl from now,
// or ErrNotHeld if the lease is gone. If the outcome is unknown, call HandOn again. If the first
// call succeeded, the retry returns the same lease.
//
// Every Lease of this client with the old reference ends before the request is sent, because the new
// lease may be shorter. If the cluster rejects the request, [Client.Lease] returns a new handle.
func (l *Lease) HandOn(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, &Error{Op: opHandOn, Name: l.ref.Name, Known: true, Err: err}
	}
	if ttl < leaseMin || ttl > leaseMax {
		err := fmt.Errorf("%w: TTL %v is not between %v and %v", ErrInvalid, ttl, leaseMin, leaseMax)
		return nil, &Error{Code: uint16(wire.Invalid), Op: opHandOn, Name: l.ref.Name, Known: true, Err: err}
	}
	timeout := l.attemptTimeout(ttl)
	defer l.c.leases.release(l.ref)()
	ctx, cancel := l.c.outlast(ctx, false)
	defer cancel()
	first := time.Duration(-1)
	id, again := l.heir(ctx)
	trace := traceOf(ctx)
	metadata := l.c.metadataIn(ctx, l.c.cfg.Identity, trace)
	m, err := l.c.ask(ctx, &query{
		op: opHandOn, name: l.ref.Name, changes: true, timeout: timeout,
		sent: func(at time.Duration) {
			if first < 0 {
				first = at
			}
		},
		request: func(request uint64) wire.Message {
			return &wire.TakeLease{
				ID: request, Trace: trace, Name: l.ref.Name, Lease: wire.ID(l.ref.ID), Token: l.ref.Token, NewLease: wire.ID(id), TTL: ttl,
				Metadata: metadata,
			}
		},
	})
	l.mu.Lock()
	if l.handingOn = err != nil && (l.handingOn || !asError(err).Known); err == nil {
		l.next = LeaseID{}
	}
	l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	out, err := outcomeOf(m, opHandOn, l.ref.Name)
	if err != nil {
		return nil, err
	}
	return l.c.granted(ctx, LeaseRef{Name: l.ref.Name, ID: id, Token: out.Token}, ttl, result{outcome: *out, first: first, waited: again})
}

// heir returns the id for a lease that takes the place of this one, and whether it was asked for before.
func (l *Lease) heir(ctx context.Context) (id LeaseID, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if again = l.next != (LeaseID{}); !again {
		l.next = newLeaseID(ctx)
	}
	return l.next, again
}

// outcomeOf returns what the log decided, or the error that it means.
func outcomeOf(m wire.Message, op, name string) (*wire.Outcome, error) {
	r, ok := m.(*wire.Reply)
	if !ok {
		return nil, unexpected(m, op, name)
	}
	switch r.Outcome.Code {
	case wire.OK, wire.Granted:
		return &r.Outcome, nil
	default:
		return nil, &Error{Code: uint16(r.Outcome.Code), Op: op, Name: name, Known: true, Err: told(r.Outcome.Code, "")}
	}
}

// unexpected is the error of an answer that does not belong to its request.
func unexpected(m wire.Message, op, name string) error {
	return &Error{Op: op, Name: name, Err: fmt.Errorf("%w: the node answered with %v", ErrUnavailable, m.Type())}
}
