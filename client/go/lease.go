package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/wire"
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

// ParseLeaseRef reads what LeaseRef.String wrote.
func ParseLeaseRef(s string) (LeaseRef, error) {
	id, rest, _ := strings.Cut(s, ".")
	number, name, ok := strings.Cut(rest, ".")
	raw, err := hex.DecodeString(id)
	if !ok || err != nil || len(raw) != len(LeaseID{}) || name == "" {
		return LeaseRef{}, fmt.Errorf("%w: %q is no lease reference (ID.TOKEN.NAME): take the one that came with the lease", ErrInvalid, s)
	}
	token, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return LeaseRef{}, fmt.Errorf("%w: %q, the token of the lease reference %q, is no number", ErrInvalid, number, s)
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
	ctx      *checked
	cancel   context.CancelCauseFunc

	mu      sync.Mutex    // guards all below
	until   time.Duration // of its validity, by the clock's real time; 0: not known
	look    time.Duration // how often the end is looked at: the host may sleep, and its timers with it
	watched bool          // somebody has ctx, and may wait for its end
	timer   *time.Timer   // for the end of ctx, if it is watched
	ended   bool
	next    LeaseID // that HandOn has asked for, without an answer; else zero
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
	id := newLeaseID(ctx)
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
			return nil, r.err
		}
		if r.life == (SessionID{}) { // it was not sent
			continue
		}
		ref := LeaseRef{Name: name, ID: id}
		floor, err := c.leftBehind(ctx, r.life, &ref)
		if err != nil {
			c.giveBack(ref, r.life, ttl)
			return nil, err
		}
		if ref.Token != 0 {
			return c.granted(ctx, ref, ttl, result{outcome: wire.Outcome{Floor: floor}, waited: true})
		}
	}
}

// leftBehind looks for a lease that was asked for in a life that is lost, and sets its token. The grant outlives the session; none can
// follow when the cluster has ended that too.
func (c *Client) leftBehind(ctx context.Context, life SessionID, ref *LeaseRef) (floor uint64, err error) {
	for attempt := 0; ; attempt++ {
		if _, err := c.SessionInfo(ctx, life); errors.Is(err, ErrNotFound) {
			break
		} else if err != nil {
			return 0, err
		}
		pause(ctx, attempt, retryPause, retryPauseMax)
	}
	info, err := c.Get(ctx, ref.Name, Most(wire.MostMax))
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, err
	}
	for _, h := range info.Holders {
		if h.Lease == ref.ID || h.Lease == LeaseID(wire.ID(ref.ID).Fingerprint()) { // a node with access rules does not show the id
			ref.Token = h.Token
		}
	}
	return info.Floor, nil
}

// granted returns a new lease. After a wait nobody knows how long ago the grant was: then a renewal tells until when it lasts.
func (c *Client) granted(ctx context.Context, ref LeaseRef, ttl time.Duration, r result) (*Lease, error) {
	l := c.newLease(ctx, ref, Previous(r.outcome.Previous), r.outcome.Floor)
	l.slot = int(r.outcome.Slot) - 1
	if !r.waited {
		l.extend(r.first, ttl)
		return l, nil
	}
	if err := l.Renew(ctx, ttl); err != nil {
		if !shares(ctx) {
			c.giveBack(ref, SessionID{}, ttl)
		}
		return nil, err
	}
	return l, nil
}

// leaseGiveBack is for how long the release of a lease is repeated when nobody waits for it, and its TTL is not known.
const leaseGiveBack = time.Minute

// giveBack releases, in the background, a lease that nobody waits for any more. If its token is not known, it was asked for in a life that is
// lost, and may not have been granted. After ttl it has ended by itself.
func (c *Client) giveBack(ref LeaseRef, life SessionID, ttl time.Duration) {
	done := make(chan struct{})
	c.mu.Lock()
	c.undoing[done] = struct{}{}
	c.mu.Unlock()
	end := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.undoing, done)
		close(done)
	}
	started := c.start(func(ctx context.Context) {
		defer end()
		ctx, cancel := context.WithTimeout(ctx, ttl)
		defer cancel()
		if ref.Token == 0 {
			_, _ = c.leftBehind(ctx, life, &ref)
		}
		if ref.Token != 0 {
			_, _ = c.ask(ctx, releaseLease(ref))
		}
	})
	if !started {
		end()
	}
}

// Lease returns a lease that another program acquired, or this one before its restart. Its validity is not known until Renew.
func (c *Client) Lease(ref LeaseRef) *Lease {
	return c.newLease(c.life, ref, Previous{}, 0)
}

func (c *Client) newLease(values context.Context, ref LeaseRef, previous Previous, floor uint64) *Lease {
	l := &Lease{c: c, ref: ref, floor: floor, previous: previous, slot: -1}
	ctx, cancel := context.WithCancelCause(held{token: ref.Token}.within(values))
	l.ctx, l.cancel = &checked{Context: ctx, err: l.Err}, cancel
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

// ValidUntil returns until when the lease is held for certain; the zero time if that is not known.
func (l *Lease) ValidUntil() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.until == 0 {
		return time.Time{}
	}
	return l.c.clock.at(l.until)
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
	l.ended = true
	l.cancel(cause)
	if l.timer != nil {
		l.timer.Stop()
	}
}

// extend moves the validity to what a confirmation of something sent at a time carries, only ever forwards. See client/README.md,
// Leases.
func (l *Lease) extend(sent, ttl time.Duration) {
	margin := marginOf(ttl)
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := sent + ttl/100*99 - margin; until > l.until {
		l.until, l.look = until, margin
	}
	l.watch()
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
		l.over(ErrLockLost)
	}
	return err
}

func (l *Lease) over(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stop(cause)
}

// Release ends the lease. It may be repeated. It waits until the cluster has confirmed it or ctx ends; the release goes on in the background
// then. ErrNotHeld: it was gone already.
func (l *Lease) Release(ctx context.Context) error {
	over := ctx.Err() != nil
	l.over(ErrReleased)
	ctx, cancel := l.c.outlast(ctx, over)
	defer cancel()
	q := releaseLease(l.ref)
	m, err := l.c.ask(ctx, q)
	if err != nil {
		if ctx.Err() != nil {
			l.c.giveBack(l.ref, SessionID{}, leaseGiveBack)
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

// HandOn takes the lease over: a grant with a new id and a new token, that lasts ttl from now. The old reference is worth nothing
// afterwards. ErrNotHeld: it is gone. When the outcome is not known, call it again: it returns what the first call was granted.
func (l *Lease) HandOn(ctx context.Context, ttl time.Duration) (*Lease, error) {
	first := time.Duration(-1)
	id, again := l.heir(ctx)
	trace := traceOf(ctx)
	metadata := l.c.metadataIn(ctx, l.c.cfg.Identity, trace)
	m, err := l.c.ask(ctx, &query{
		op: opHandOn, name: l.ref.Name, changes: true,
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
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.next = LeaseID{}
	l.mu.Unlock()
	out, err := outcomeOf(m, opHandOn, l.ref.Name)
	if err != nil {
		if errors.Is(err, ErrNotHeld) {
			l.over(ErrLockLost)
		}
		return nil, err
	}
	l.over(ErrReleased)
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
