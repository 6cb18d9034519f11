package lockd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestStateBudget fills the state with leases, via the leader and via each follower. New leases
// must then fail with an error that names the setting, while renewals, keepalives and releases
// still succeed. Each node must log one warning each time that the state fills up.
func TestStateBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // the handler serializes writes
		logger := slog.New(slog.NewTextHandler(&log, nil))
		cluster := testcluster.StartBubble(t, 3, func(_ int, c *lockd.Config) { c.MaxState, c.Logger = 1<<20, logger })
		for i, endpoint := range cluster.Endpoints() {
			c, err := client.New(client.Config{Endpoints: []string{endpoint}, Dial: cluster.Net.Host("app").Dial})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			held, err := c.TryLock(ctx, fmt.Sprint("held/", i))
			var leases []*client.Lease
			for n := 0; err == nil; n++ {
				var l *client.Lease
				if l, err = c.TryLease(ctx, fmt.Sprintf("job/%d/%d", i, n), time.Hour,
					client.Value(make([]byte, 60<<10))); err == nil {
					leases = append(leases, l)
				}
			}
			if !errors.Is(err, client.ErrStateFull) || !strings.Contains(err.Error(), "--max-state") ||
				len(leases) == 0 {
				t.Fatalf("node %d: got %v after %d leases, want ErrStateFull", i, err, len(leases))
			}
			if err := leases[0].Renew(ctx, 2*time.Hour); err != nil {
				t.Errorf("Renew with a full state: %v", err)
			}
			time.Sleep(30 * time.Second) // keepalives must still succeed
			if err := held.Unlock(ctx); err != nil {
				t.Errorf("Unlock with a full state: %v", err)
			}
			for _, l := range leases {
				if err := l.Release(ctx); err != nil {
					t.Errorf("Release with a full state: %v", err)
				}
			}
			if l, err := c.TryLock(ctx, "afterwards"); err != nil {
				t.Errorf("TryLock after releasing the leases: %v", err)
			} else if err := l.Unlock(ctx); err != nil {
				t.Error(err)
			}
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
			cancel()
			time.Sleep(5 * time.Second)
			synctest.Wait()
			if n := strings.Count(log.String(), "budget is nearly full"); n != 3*(i+1) {
				t.Errorf("after filling the state %d times: got %d warnings, want 3 per fill", i+1, n)
			}
		}
	})
}

// TestLeakLeavesCapacityForOtherClients checks that a client that leaks locks is rejected before
// the state is full, so that other clients can still acquire locks.
func TestLeakLeavesCapacityForOtherClients(t *testing.T) {
	for name, leak := range map[string]struct{ leases, newSessions bool }{
		"locks of one session":    {},
		"leases of one session":   {leases: true},
		"leases of many sessions": {leases: true, newSessions: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.MaxState = 1 << 20 })
				connect := func() *client.Client { return newAppClient(t, cluster, cluster.Endpoints()...) }
				leaker, value := connect(), client.Value(make([]byte, 4<<10))
				existingLease, err := connect().TryLease(t.Context(), "early", time.Hour)
				for n := 0; err == nil && n < 1000; n++ {
					if leak.newSessions && n%50 == 0 {
						leaker = connect()
					}
					if leak.leases {
						_, err = leaker.TryLease(t.Context(), fmt.Sprint("leak/", n), time.Hour, value)
					} else {
						_, err = leaker.TryLock(t.Context(), fmt.Sprint("leak/", n), value)
					}
				}
				if !errors.Is(err, client.ErrStateFull) {
					t.Fatalf("leaking client: got %v, want ErrStateFull", err)
				}
				if _, err := existingLease.TakeOver(t.Context(), time.Hour); err != nil {
					t.Errorf("taking over an existing lease: %v", err)
				}
				otherClient := connect()
				if _, err := otherClient.TryLock(t.Context(), "lock"); err != nil {
					t.Errorf("TryLock by another client: %v", err)
				}
				if _, err := otherClient.TryLease(t.Context(), "lease", time.Hour); (err != nil) != leak.newSessions {
					t.Errorf("TryLease by another client: got %v, want an error only if many sessions leak", err)
				}
				err = nil
				for n := 0; err == nil && n < 50; n++ {
					_, err = otherClient.TryLock(t.Context(), fmt.Sprint("lock/", n), value)
				}
				if !errors.Is(err, client.ErrStateFull) {
					t.Errorf("after exhausting the reserve: got %v, want ErrStateFull", err)
				}
			})
		})
	}
}
