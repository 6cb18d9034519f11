package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	// minWindow is the time in which a write must reach the leader of a fast cluster.
	minWindow = 500 * time.Millisecond
	// maxClockAge is the age up to which a reading of the leader's clock is used without a new
	// read.
	maxClockAge = 10 * time.Second
	// driftDivisor bounds the difference between the rates of two clocks to 1%.
	driftDivisor = 100
)

// A leaderClock is a reading of the leader's monotonic clock.
type leaderClock struct {
	term     uint64
	uptime   time.Duration
	received time.Time
}

// isRecent reports whether c, which may be nil, can be used without a new read.
func (c *leaderClock) isRecent() bool {
	return c != nil && time.Since(c.received) < maxClockAge
}

// uptimeAt returns a lower bound for the leader's uptime at t.
func (c *leaderClock) uptimeAt(t time.Time) time.Duration {
	elapsed := t.Sub(c.received)
	return max(c.uptime+elapsed-elapsed.Abs()/driftDivisor, 0)
}

// A write sends changes of keys to the cluster under a guard.
type write struct {
	*backend
	caller   *Caller // nil for a write in the background
	clock    *leaderClock
	revision uint64
	owner    uint64
	margin   time.Duration // added to each TTL
	sent     time.Time     // start of the last call of send
}

// send applies updates and returns the first new token. When it returns, the leader has either
// received the updates or will reject them. The context must have a deadline.
func (w *write) send(ctx context.Context, updates []client.KeyUpdate) (uint64, error) {
	w.sent = time.Now()
	// This check must follow the reads and the start of the window. Any later command of a client
	// that leaves then changes a revision that this write expects.
	if w.caller != nil && w.caller.hasLeft() {
		return 0, ErrCallerLeft
	}
	notAfter := w.sent.Add(w.window())
	if deadline, _ := ctx.Deadline(); deadline.Before(notAfter) {
		notAfter = deadline
	}
	guard := client.KeyGuard{
		Term: w.clock.term, NotAfter: w.clock.uptimeAt(notAfter),
		Revision: w.revision, Margin: w.margin, Owner: w.owner,
	}
	token, err := w.client.UpdateKeysGuarded(ctx, guard, updates...)
	if e, ok := errors.AsType[*client.Error](err); ok && !e.Known {
		w.backend.clock.Store(nil) // during an outage, later requests fail before they send a change
		time.Sleep(time.Until(notAfter))
		return 0, fmt.Errorf("%w: %w", ErrOutcomeUnknown, e.Err)
	}
	if err != nil && !errors.Is(err, client.ErrNotHeld) {
		return 0, err
	}
	w.latency.Store(int64(time.Since(w.sent)))
	if err != nil {
		return 0, errConflict
	}
	return token, nil
}

// lastLatency returns the duration of the latest write that reached the log.
func (b *backend) lastLatency() time.Duration { return time.Duration(b.latency.Load()) }

// window returns the time in which a write must reach the leader.
func (b *backend) window() time.Duration { return minWindow + 2*b.lastLatency() }

// timeLeft returns the time until the deadline of ctx.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return max(time.Until(deadline), 0)
}
