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

// TestStateBudget lets one application take leases that it never releases. It is refused by name and number over the leader and over
// followers; what makes room, and what is there already, goes on. Each node warns once of each time that the state fills up.
func TestStateBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // its handler takes turns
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
				if l, err = c.TryLease(ctx, fmt.Sprintf("job/%d/%d", i, n), time.Hour, client.Value(make([]byte, 60<<10))); err == nil {
					leases = append(leases, l)
				}
			}
			if !errors.Is(err, client.ErrStateFull) || !strings.Contains(err.Error(), "--max-state") || len(leases) == 0 {
				t.Fatalf("over node %d: after %d leases: %v", i, len(leases), err)
			}
			if err := leases[0].Renew(ctx, 2*time.Hour); err != nil {
				t.Errorf("a lease is not renewed: %v", err)
			}
			time.Sleep(30 * time.Second) // the session lives on
			if err := held.Unlock(ctx); err != nil {
				t.Errorf("a lock is not released: %v", err)
			}
			for _, l := range leases {
				if err := l.Release(ctx); err != nil {
					t.Errorf("a lease is not released: %v", err)
				}
			}
			if l, err := c.TryLock(ctx, "afterwards"); err != nil {
				t.Errorf("nothing is granted though there is room again: %v", err)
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
				t.Errorf("the state was filled %d times, and 3 nodes have warned %d times", i+1, n)
			}
		}
	})
}

// An application that leaks is refused before the state is full, and the others go on.
func TestLeakLeavesRoomForOthers(t *testing.T) {
	for name, leak := range map[string]struct{ leases, newSessions bool }{
		"locks of one session":    {},
		"leases of one session":   {leases: true},
		"leases of many sessions": {leases: true, newSessions: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.MaxState = 1 << 20 })
				connect := func() *client.Client {
					c, err := client.New(client.Config{Endpoints: cluster.Endpoints(), Dial: cluster.Net.Host("app").Dial})
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { _ = c.Close(context.WithoutCancel(t.Context())) })
					return c
				}
				leaker, value := connect(), client.Value(make([]byte, 4<<10))
				early, err := connect().TryLease(t.Context(), "early", time.Hour)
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
					t.Fatalf("the leak ends with %v", err)
				}
				if _, err := early.HandOn(t.Context(), time.Hour); err != nil {
					t.Errorf("a lease that only replaces another: %v", err)
				}
				other := connect()
				if _, err := other.TryLock(t.Context(), "lock"); err != nil {
					t.Errorf("another client's lock: %v", err)
				}
				if _, err := other.TryLease(t.Context(), "lease", time.Hour); (err != nil) != leak.newSessions {
					t.Errorf("another client's lease: %v", err)
				}
				err = nil
				for n := 0; err == nil && n < 50; n++ {
					_, err = other.TryLock(t.Context(), fmt.Sprint("lock/", n), value)
				}
				if !errors.Is(err, client.ErrStateFull) {
					t.Errorf("beyond the reserve: %v", err)
				}
			})
		})
	}
}
