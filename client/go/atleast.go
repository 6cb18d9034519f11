package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// AtLeast keeps the names taken until d has passed since the grant, even if the lock is unlocked
// sooner or the program dies. Work that many programs start at about the same time then runs once.
// d must be positive and at most 30 days. A break or a handover ends the minimum early.
//
// Until Unlock it is an ordinary lock: it ends with its session, even within the minimum.
//
// Below cluster version 5, the client backs the lock with a lease that it renews. Such a lock cannot
// be re-entered or handed over (ErrUnsupported), and an Unlock before d has passed is recorded as
// an expiry.
//
// AtLeast does not apply to AcquireLease and TryLease.
func AtLeast(d time.Duration) Option {
	return func(o *demand) { o.ask.MinHold, o.atLeast = d, true }
}

// PeriodLock is a [Lock] that was acquired with [AtLeast]. It is safe for concurrent use.
type PeriodLock struct{ *Lock }

// Unlock is [Lock.Unlock]. If the lock was lost, the error is both an ErrLockLost and an ErrNotHeld.
func (p *PeriodLock) Unlock(ctx context.Context) error {
	return implying(p.Lock.Unlock(ctx), ErrLockLost, ErrNotHeld)
}

// LockAtLeast is [Client.Lock] with the option [AtLeast].
func (c *Client) LockAtLeast(
	ctx context.Context, name string, atLeast time.Duration, opts ...Option,
) (*PeriodLock, error) {
	return periodLock(c.Lock(ctx, name, append(slices.Clip(opts), AtLeast(atLeast))...))
}

// TryLockAtLeast is LockAtLeast without waiting.
func (c *Client) TryLockAtLeast(
	ctx context.Context, name string, atLeast time.Duration, opts ...Option,
) (*PeriodLock, error) {
	return periodLock(c.TryLock(ctx, name, append(slices.Clip(opts), AtLeast(atLeast))...))
}

func periodLock(l *Lock, err error) (*PeriodLock, error) {
	if err != nil {
		return nil, err
	}
	return &PeriodLock{Lock: l}, nil
}

// lockAtLeast acquires a lock with a minimum hold time. If the session is lost meanwhile, it retries
// after any grant of that session has been released.
func (c *Client) lockAtLeast(ctx context.Context, d *demand) (*Lock, error) {
	began, whole := time.Now(), d.ask.Wait
	for {
		r := c.acquire(ctx, d)
		if r.undone != nil {
			select {
			case <-r.undone:
			case <-ctx.Done():
			}
		}
		if whole != wire.Forever {
			d.ask.Wait = max(whole-time.Since(began), 0)
		}
		switch {
		case errors.Is(r.err, ErrUnsupported):
			return c.lockWithLease(ctx, d)
		case !errors.Is(r.err, ErrSessionExpired):
			return r.lock, r.err
		case ctx.Err() != nil:
			return nil, &Error{Op: d.op, Name: d.ask.Names[0], Err: context.Cause(ctx)}
		}
	}
}

// minHoldUnknown finishes a request with a minimum hold time whose session has ended. A grant that
// never arrived would keep the names taken although no work has started, so it is released.
func (d *driver) minHoldUnknown(q *call) {
	var undone <-chan struct{}
	if q.sent {
		life, received := q.life.ref, q.life.lastMinHold
		undone = d.c.undo(q.acquire.MinHold, func(ctx context.Context) { d.c.releaseRetained(ctx, life, q.name, received) })
	}
	if d.closing || d.refused != nil {
		d.unwanted(q, nil)
		return
	}
	q.finish(result{undone: undone, err: (&Error{Err: ErrSessionExpired}).of(q.op, q.name)})
}

// releaseRetained releases what the cluster retains of a lost session's holds of name, except for
// tokens up to received: their work may have started. After an error, the holds expire instead.
func (c *Client) releaseRetained(ctx context.Context, life wire.Life, name string, received uint64) {
	if c.awaitSessionEnd(ctx, life, name) != nil {
		return
	}
	info, _ := c.Get(ctx, name, Most(wire.MostMax))
	for _, h := range info.Holders {
		if id := LeaseID(life.ID.RetainedLease(h.Token)); h.Token > received && id.shownAs(h.Lease) {
			_, _ = c.ask(ctx, releaseLease(LeaseRef{Name: name, ID: id, Token: h.Token}))
		}
	}
}
