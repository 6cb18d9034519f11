package client

import (
	"context"
	"slices"
	"time"
)

// AtLeast keeps the names taken until d has passed since the grant, even if the lock is unlocked
// sooner or the program dies. Work that many programs start at about the same time then runs once.
// d must be positive and at most 30 days. A break or a handover ends the minimum early.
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
