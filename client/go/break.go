package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A BrokenError reports that an operator forcibly ended (broke) a hold; see [Client.Break]. It
// matches [ErrBroken] and [ErrLockLost].
type BrokenError struct {
	// By is the self-reported name of the operator who broke the hold.
	By string

	// Reason is the explanation that the operator provided.
	Reason string

	// Until is the end of the grace period. The hold remains valid until then unless it is released
	// earlier. Until is zero if the hold ended immediately.
	Until time.Time

	// Account is the operator's authenticated identity. It is empty if the cluster has no access
	// rules.
	Account string
}

// Error returns a message that includes the operator and the reason, if they are known.
func (e *BrokenError) Error() string { return "lock lost: " + e.describe() }

func (e *BrokenError) describe() string {
	text := "broken by an operator"
	if e.By != "" {
		text = fmt.Sprintf("broken by %q", e.By)
	}
	var details []string
	if e.Account != "" {
		details = append(details, fmt.Sprintf("authenticated as %q", e.Account))
	}
	if e.Reason != "" {
		details = append(details, fmt.Sprintf("reason: %q", e.Reason))
	}
	if len(details) > 0 {
		text += " (" + strings.Join(details, ", ") + ")"
	}
	return text
}

// Is reports whether target is [ErrBroken] or [ErrLockLost].
func (e *BrokenError) Is(target error) bool { return target == ErrBroken || target == ErrLockLost }

// BreakOptions configures [Client.Break].
type BreakOptions struct {
	// By is the name of the operator, which is shown to the holder and in error messages. It
	// defaults to the client's identity.
	By string

	// Reason is an explanation that is shown to the holder and in error messages.
	Reason string

	// Grace is the time the holder has to release the lock itself. The maximum is 24 hours.
	Grace time.Duration

	// Now ends the hold immediately, without a grace period.
	//
	// The previous holder may keep running until it is notified, while the next holder is already
	// working. This option is therefore safe only for resources that check fencing tokens.
	Now bool
}

// maxOperatorLen is the maximum length of BreakOptions.By in bytes.
const maxOperatorLen = 256

const (
	opBreak    = "break"
	opSetSlots = "set the slots of"
)

// Break forcibly ends the hold with the given token. It returns [ErrNotHeld] if that token no
// longer holds the lock, so it never affects a later holder.
//
// The holder is notified immediately, and the lock becomes free as soon as the holder releases it.
// Otherwise the lock becomes free after the grace period, but not before the holder's validity
// deadline has passed. That can take as long as the TTL of the holder's session.
//
// Break returns once the cluster has committed the request. It does not wait for the lock to become
// free.
func (c *Client) Break(ctx context.Context, name string, token uint64, opts BreakOptions) error {
	if opts.By == "" {
		opts.By = locktypes.FitText(c.cfg.Identity, maxOperatorLen)
	}
	m := wire.Break{
		Trace:     encodeTrace(ctx),
		Name:      name,
		Token:     token,
		Operator:  opts.By,
		Reason:    opts.Reason,
		Grace:     opts.Grace,
		Immediate: opts.Now,
	}
	err := c.runCommand(ctx, opBreak, name, func(id uint64) wire.Message {
		m := m
		m.ID = id
		return &m
	})
	// If this client holds the broken lease itself, end its handles without waiting for a
	// notification.
	if opts.Now && (err == nil || !asError(err).Known) { // the break took effect or may have
		c.leases.handleRevoked(
			&wire.Revoked{Token: token, EndReason: EndBroken, Operator: opts.By, Reason: opts.Reason},
		)
	}
	return err
}

// SetSlots overrides the number of slots of a semaphore, even while it is in use. From then on the
// cluster ignores the limit that requests pass to [Slots]. Current holders keep their slots.
//
// A value of 0 removes the override, and the limit passed to Slots applies again once the lock is
// idle. SetSlots returns [ErrNotHeld] if there is no override to remove.
func (c *Client) SetSlots(ctx context.Context, name string, slots int) error {
	if slots < 0 || slots > 1<<31 {
		return &Error{
			Code:  uint16(wire.Invalid),
			Op:    opSetSlots,
			Name:  name,
			Known: true,
			Err:   fmt.Errorf("%w: slot limit %d is out of range", ErrInvalid, slots),
		}
	}
	trace := encodeTrace(ctx)
	return c.runCommand(ctx, opSetSlots, name, func(id uint64) wire.Message {
		return &wire.SetSlots{ID: id, Trace: trace, Name: name, Limit: uint32(slots)}
	})
}

func (c *Client) runCommand(ctx context.Context, op, name string, request func(id uint64) wire.Message) error {
	req := &rpc{op: op, name: name, mutates: true, request: request}
	m, err := c.invoke(ctx, req)
	if err != nil {
		return err
	}
	if _, err = parseOutcome(m, op, name); req.outcomeUnknown &&
		(errors.Is(err, ErrNotHeld) || errors.Is(err, ErrNoPool)) {
		return nil // an earlier attempt probably succeeded, and nothing is left to do
	}
	return err
}

// A breakNotice records that an operator has broken a hold and that the grace period is running.
type breakNotice struct {
	cause *BrokenError
	until time.Duration // end of the grace period, in client time
}

// startBreak records that the hold is being broken and notifies the holder. The until argument is
// the end of the grace period, in client time.
func (l *Lock) startBreak(cause *BrokenError, until time.Duration) {
	c := l.session.c
	cause.Until = c.clock.ToTime(until)
	duplicate := l.pendingBreak.Swap(&breakNotice{cause: cause, until: until}) != nil
	if l.req.hooks.orDefault().stopOnBreak {
		l.interrupt(cause)
	}
	if f := l.req.hooks.orDefault().onBreak; f != nil && !duplicate {
		c.spawn(func(context.Context) { f(cause) })
	}
}

func newBrokenError(body any) *BrokenError {
	m, ok := body.(*wire.Revoked)
	if !ok {
		panic(fmt.Sprintf("client: unexpected revocation body %T", body))
	}
	return &BrokenError{By: m.Operator, Reason: m.Reason, Account: m.OperatorAccount}
}

// handleRevocation ends a hold that the cluster has revoked. If the cluster still expects a
// release, the hold stays registered so that Unlock can send it.
func (d *driver) handleRevocation(l *Lock, e clientcore.Ended) {
	if !e.NeedsRelease {
		d.removeHold(l)
	}
	if b := l.pendingBreak.Load(); b != nil {
		l.end(b.cause)
		return
	}
	l.end(revocationCause(e.Body))
}

// revocationCause returns the error for a hold that a revocation has ended.
func revocationCause(body any) error {
	if cause := newBrokenError(body); cause.By+cause.Reason+cause.Account != "" {
		return cause
	}
	return ErrBroken
}

// A DeadlockError reports that a request was rejected because waiting would have caused a deadlock.
// It matches [ErrDeadlock]. It also matches [ErrNotAcquired], so code that handles a [MaxWait]
// timeout handles deadlocks too.
type DeadlockError struct {
	// Cycle lists the requests that form the deadlock, starting with the rejected one. The last
	// request is blocked by the first.
	Cycle []DeadlockStep
}

// A DeadlockStep is one waiting request in a deadlock cycle. The client in the next step either
// holds the requested lock or is ahead of this request in the queue.
type DeadlockStep struct {
	Person
	Session SessionID

	// Name is the requested lock. Name and Person are empty if access rules hide the lock from this
	// client.
	Name string
}

// Error returns a description of the cycle.
func (e *DeadlockError) Error() string {
	if len(e.Cycle) == 0 {
		return ErrDeadlock.Error()
	}
	var text strings.Builder
	fmt.Fprintf(&text, "deadlock: the request waits for %q", e.Cycle[0].Name)
	for _, w := range e.Cycle[1:] {
		if w.Name == "" {
			text.WriteString(", whose holder waits for a lock hidden by access rules")
			continue
		}
		fmt.Fprintf(&text, ", whose holder %q waits for %q", w.Identity, w.Name)
	}
	text.WriteString(", which the caller holds")
	return text.String()
}

// Is reports whether target is [ErrDeadlock] or [ErrNotAcquired].
func (e *DeadlockError) Is(target error) bool {
	return target == ErrDeadlock || target == ErrNotAcquired
}

func newDeadlockError(cycle []wire.DeadlockStep) *DeadlockError {
	e := &DeadlockError{}
	for _, w := range cycle {
		e.Cycle = append(e.Cycle,
			DeadlockStep{
				Person: decodeDescription(w.Metadata).person(), Session: SessionID(w.Session.Public()), Name: w.Name,
			})
	}
	return e
}
