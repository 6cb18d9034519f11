package rolling

import (
	"context"
	"fmt"
	"time"

	"github.com/lockd/lockd/client/go"
)

// addFeatureClients adds clients that use priorities, slot numbers, breaks and lease takeovers.
func (l *load) addFeatureClients() {
	ctx := l.newContext()
	for i := range 3 {
		c := l.newClient()
		l.repeat(ctx, func() { l.lockSlot(ctx, c, i) })
	}
	c := l.newClient()
	l.repeat(ctx, func() { l.breakHold(ctx, c) })
	l.repeat(ctx, func() { l.takeOver(ctx, c) })
}

// newContext returns a context that ends when the load stops.
func (l *load) newContext() context.Context {
	ctx, cancel := context.WithCancel(l.t.Context())
	cancelOthers := l.cancel
	l.cancel = func() {
		cancel()
		cancelOthers()
	}
	return ctx
}

// lockSlot acquires one of two slots with a priority, and checks that no other holder has the same
// slot number.
func (l *load) lockSlot(ctx context.Context, c *client.Client, priority int) {
	const slots = 2
	var lock *client.Lock
	if !l.request(ctx, "lock slot", func(ctx context.Context) (err error) {
		lock, err = c.Lock(ctx, "numbered", client.Slots(slots), client.Priority(priority))
		return err
	}) {
		return
	}
	if lock.Slot() < 0 || lock.Slot() >= slots {
		l.fail("got slot %d, want one below %d", lock.Slot(), slots)
	}
	l.enter(lock, fmt.Sprintf("numbered slot %d", lock.Slot()))()
	l.request(ctx, "unlock", lock.Unlock)
}

// breakHold acquires a lock and then breaks that hold, which asks the holder to release it within a
// grace period. It releases the lock when the notification arrives.
func (l *load) breakHold(ctx context.Context, c *client.Client) {
	const name, reason = "broken", "upgrade test"
	notified := make(chan string, 1)
	onBreak := client.OnBreak(func(e *client.BrokenError) {
		select {
		case notified <- e.Reason:
		default:
		}
	})
	var lock *client.Lock
	if !l.request(ctx, "lock", func(ctx context.Context) (err error) {
		lock, err = c.Lock(ctx, name, onBreak)
		return err
	}) {
		return
	}
	l.request(ctx, "break", func(ctx context.Context) error {
		if err := c.Break(ctx, name, lock.Token(), client.BreakOptions{Reason: reason, Grace: time.Hour}); err != nil {
			return err
		}
		select {
		case got := <-notified:
			if got != reason {
				return fmt.Errorf("reason = %q, want %q", got, reason)
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("the holder was not notified: %w", ctx.Err())
		}
	})
	l.request(ctx, "unlock", lock.Unlock)
}

// takeOver acquires a lease, takes it over and releases it.
func (l *load) takeOver(ctx context.Context, c *client.Client) {
	l.request(ctx, "take over", func(ctx context.Context) error {
		first, err := c.AcquireLease(ctx, "lease/taken", time.Minute, client.Slots(2))
		if err != nil {
			return err
		}
		second, err := first.TakeOver(ctx, time.Minute)
		if err != nil {
			return err
		}
		if second.Token() <= first.Token() {
			l.fail("takeover: got token %d, want one above %d", second.Token(), first.Token())
		}
		return second.Release(ctx)
	})
}
