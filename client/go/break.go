package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// BrokenError says who has broken a hold. It is ErrBroken and ErrLockLost.
type BrokenError struct {
	By     string // who, in his own words
	Reason string
	Until  time.Time // the hold lasts until then, unless it is ended before; zero: it has ended at once
}

// Error returns who and why.
func (e *BrokenError) Error() string {
	text := "the lock is lost: somebody broke the hold"
	if e.By != "" {
		text = fmt.Sprintf("the lock is lost: %q broke the hold", e.By)
	}
	if e.Reason != "" {
		text += fmt.Sprintf(", because: %q", e.Reason)
	}
	return text
}

// Is makes it an ErrBroken and an ErrLockLost.
func (e *BrokenError) Is(target error) bool { return target == ErrBroken || target == ErrLockLost }

// BreakOptions say how a hold is broken.
type BreakOptions struct {
	By     string        // who does it, for its holder and in messages; the identity of the client if it is empty
	Reason string        // for its holder, and in messages
	Grace  time.Duration // for its holder to end by itself, at most a day
	// Now ends the hold at once. Its holder may still believe that it holds the lock, beside the next one: only what checks tokens is safe.
	Now bool
}

const (
	opBreak    = "break"
	opSetSlots = "set the slots of"
)

// Break ends the hold of one token against its holder's will; if another one has the lock by now, nothing happens: ErrNotHeld. The holder is told
// at once. The lock is free when it has released it; or after the grace, but not before the holder must know that it has lost the lock, which takes
// the TTL of its session. Break returns when the cluster has decided it.
func (c *Client) Break(ctx context.Context, name string, token uint64, o BreakOptions) error {
	if o.By == "" {
		o.By = c.cfg.Identity
	}
	m := wire.Break{Trace: traceOf(ctx), Name: name, Token: token, By: o.By, Reason: o.Reason, Grace: o.Grace, Now: o.Now}
	err := c.steer(ctx, opBreak, name, func(id uint64) wire.Message {
		m := m
		m.ID = id
		return &m
	})
	if o.Now && (err == nil || !asError(err).Known) { // the lease may be one of this client
		c.leases.revoked(&wire.Revoked{Token: token, How: HowBroken, By: o.By, Reason: o.Reason})
	}
	return err
}

// SetSlots changes how many slots a lock has, also while it is in use. From then on it does not matter what Slots says. Who has a slot keeps it.
// With 0 the number of the next Slots counts again once nobody uses the lock; ErrNotHeld: that is so already.
func (c *Client) SetSlots(ctx context.Context, name string, slots int) error {
	if slots < 0 || slots > 1<<31 {
		return &Error{Code: uint16(wire.Invalid), Op: opSetSlots, Name: name, Known: true, Err: fmt.Errorf("%w: %d slots", ErrInvalid, slots)}
	}
	trace := traceOf(ctx)
	return c.steer(ctx, opSetSlots, name, func(id uint64) wire.Message {
		return &wire.SetSlots{ID: id, Trace: trace, Name: name, Limit: uint32(slots)}
	})
}

func (c *Client) steer(ctx context.Context, op, name string, request func(id uint64) wire.Message) error {
	q := &query{op: op, name: name, changes: true, request: request}
	m, err := c.ask(ctx, q)
	if err != nil {
		return err
	}
	if _, err = outcomeOf(m, op, name); errors.Is(err, ErrNotHeld) && q.unknown {
		return nil // the first one did it, most likely; there is nothing left to do in any case
	}
	return err
}

// breakNotice is what a hold knows of its break.
type breakNotice struct {
	cause *BrokenError
	until time.Duration // by the clock's real time
}

// breaking records that a graceful break ends the hold at until, by the clock's real time.
func (l *Lock) breaking(cause *BrokenError, until time.Duration) {
	c := l.session.c
	cause.Until = c.clock.at(until)
	again := l.broken.Swap(&breakNotice{cause: cause, until: until}) != nil
	if l.steering.or().stopOnBreak {
		l.interrupt(cause)
	}
	if f := l.steering.or().onBreak; f != nil && !again {
		c.start(func(context.Context) { f(cause) })
	}
}

func brokenBy(body any) *BrokenError {
	m, ok := body.(*wire.Revoked)
	if !ok {
		panic(fmt.Sprintf("client: a hold was revoked by a %T", body))
	}
	return &BrokenError{By: m.By, Reason: m.Reason}
}

// endedBy ends a hold that somebody else has ended. If the cluster waits for its release, Unlock sends that.
func (d *driver) endedBy(l *Lock, e clientcore.Ended) {
	if !e.Release {
		d.letGo(l)
	}
	if b := l.broken.Load(); b != nil {
		l.end(b.cause)
		return
	}
	l.end(revocationCause(e.Body))
}

// revocationCause returns the error for a hold that a revocation has ended.
func revocationCause(body any) error {
	if cause := brokenBy(body); cause.By+cause.Reason != "" {
		return cause
	}
	return ErrBroken
}

// DeadlockError says how a request would have waited for itself. It is ErrDeadlock, and ErrNotAcquired: whoever can do without the lock after a while can
// do so at once.
type DeadlockError struct {
	Cycle []Waiting // the request first; after the last one comes the first
}

// Waiting is one step of a deadlock: who waits for which lock. The next one has that lock, or stands before him.
type Waiting struct {
	Person
	Session SessionID
	Name    string // empty, as is Person, if the access rules hide it from this client
}

// Error tells the cycle.
func (e *DeadlockError) Error() string {
	if len(e.Cycle) == 0 {
		return ErrDeadlock.Error()
	}
	var text strings.Builder
	fmt.Fprintf(&text, "a deadlock: it waits for %q", e.Cycle[0].Name)
	for _, w := range e.Cycle[1:] {
		if w.Name == "" {
			text.WriteString(", whose holder waits for a lock that you may not see")
			continue
		}
		fmt.Fprintf(&text, ", whose holder %q waits for %q", w.Identity, w.Name)
	}
	text.WriteString(", which is held by the one who asks")
	return text.String()
}

// Is makes it an ErrDeadlock and an ErrNotAcquired.
func (e *DeadlockError) Is(target error) bool {
	return target == ErrDeadlock || target == ErrNotAcquired
}

func deadlockOf(cycle []wire.Waits) *DeadlockError {
	e := &DeadlockError{}
	for _, w := range cycle {
		e.Cycle = append(e.Cycle, Waiting{Person: person(w.Metadata), Session: SessionID(w.Life.Public()), Name: w.Name})
	}
	return e
}
