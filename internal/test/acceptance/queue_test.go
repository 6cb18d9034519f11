package acceptance

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestPitfallExpiredWaiterLeavesQueue verifies that a waiter whose session expires is removed from
// the queue and is never granted the lock, and that the next waiter moves up. If a waiter's session
// is closed instead, its Lock call must fail promptly.
func TestPitfallExpiredWaiterLeavesQueue(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		holder, third := dialFrom(t, c, "holder", 5*time.Second), dialFrom(t, c, "third", 5*time.Second)
		second := dialFrom(t, c, "second", 2*time.Second)
		l := mustLock(t, holder, "gate")
		ctx, cancel := context.WithCancel(t.Context())
		expiring := lockAsync(ctx, second, "gate")
		synctest.Wait()
		surviving := lockAsync(t.Context(), third, "gate")
		synctest.Wait()
		if info := mustGet(t, holder, "gate"); info.Waiting != 2 || info.Waiters[0].Identity != "second" {
			t.Fatalf("got %d waiters %+v, want 2 with \"second\" at the head", info.Waiting, info.Waiters)
		}
		c.Isolate("second")
		time.Sleep(4 * time.Second) // longer than the waiter's TTL
		if info := mustGet(t, holder, "gate"); info.Waiting != 1 || info.Waiters[0].Identity != "third" {
			t.Fatalf("after the expiry: got %d waiters %+v, want only \"third\"", info.Waiting, info.Waiters)
		}
		mustUnlock(t, l)
		mustUnlock(t, surviving.wait(t))
		if _, err := holder.Get(t.Context(), "gate"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("Get after both unlocks: got %v, want ErrNotFound", err)
		}
		cancel()
		<-expiring.done
		if expiring.err == nil {
			t.Error("the expired waiter was granted the lock")
		}
		c.Reconnect("second")
	})
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := dialFrom(t, c, "one", 5*time.Second)
		session, err := cl.NewSession(t.Context(), client.SessionConfig{TTL: 5 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		l := mustLock(t, cl, "gate")
		waiter := lockAsync(t.Context(), cl, "gate", client.InSession(session))
		synctest.Wait()
		start := time.Now()
		if err := session.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-waiter.done
		if waiter.err == nil || waiter.returnedAt.Sub(start) > time.Second {
			t.Errorf("Lock returned %v after %v, want an error within 1s", waiter.err, waiter.returnedAt.Sub(start))
		}
		mustUnlock(t, l)
	})
}

// TestPitfallCancelRacesWithGrant cancels a Lock call shortly before or after the lock is granted.
// The call may succeed or fail, but a failed call must not leave the lock held.
func TestPitfallCancelRacesWithGrant(t *testing.T) {
	tier.System(t)
	n := seeds.EnvInt(t, "LOCKD_RUNS", 500)
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 3 { // latency widens the race window
			c.Net.Delay(c.Name(i), "a", time.Millisecond)
			c.Net.Delay(c.Name(i), "b", time.Millisecond)
		}
		a, b := dialFrom(t, c, "a", 10*time.Second), dialFrom(t, c, "b", 10*time.Second)
		rng := rand.New(rand.NewPCG(5, 5))
		granted := 0
		for range n {
			l := mustLock(t, a, "race")
			ctx, cancel := context.WithCancel(t.Context())
			waiter := lockAsync(ctx, b, "race")
			time.Sleep(5 * time.Millisecond)
			time.AfterFunc(time.Duration(rng.Int64N(int64(8*time.Millisecond))), cancel)
			time.Sleep(2 * time.Millisecond)
			mustUnlock(t, l)
			<-waiter.done
			cancel()
			if waiter.err == nil {
				granted++
				mustUnlock(t, waiter.lock)
			}
			time.Sleep(time.Second) // cancellation completes in the background
			if info, err := a.Get(t.Context(), "race"); !errors.Is(err, client.ErrNotFound) {
				t.Fatalf("Get = %+v, %v after Lock returned %v; want ErrNotFound", info, err, waiter.err)
			}
		}
		t.Logf("%d races: %d granted, %d canceled", n, granted, n-granted)
		if granted == 0 || granted == n {
			t.Error("all runs had the same outcome, so the race was not exercised")
		}
	})
}

// TestPitfallRetriedUnlockKeepsNewerGrant drops the response to an Unlock, so that the client
// retries it after the same session has acquired the lock again. The retry must not release the
// newer grant.
func TestPitfallRetriedUnlockKeepsNewerGrant(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl, reader := dialFrom(t, c, "flaky", 20*time.Second), dialFrom(t, c, "reader", 5*time.Second)
		for range seeds.EnvInt(t, "LOCKD_RUNS", 20) {
			old := mustLock(t, cl, "door")
			for i := range 3 {
				c.Net.CutOneWay(c.Name(i), "flaky") // drop responses only
			}
			unlocked := make(chan error, 1)
			go func() { unlocked <- old.Unlock(t.Context()) }()
			time.Sleep(100 * time.Millisecond)
			if info, err := reader.Get(t.Context(), "door"); !errors.Is(err, client.ErrNotFound) {
				t.Fatalf("Get after the release = %+v, %v; want ErrNotFound", info, err)
			}
			relock := lockAsync(t.Context(), cl, "door") // uses the same session
			time.Sleep(100 * time.Millisecond)
			c.Net.Reset("flaky")
			c.Reconnect("flaky")
			l := relock.wait(t)
			if err := <-unlocked; err != nil {
				t.Errorf("Unlock: %v", err)
			}
			time.Sleep(5 * time.Second) // let in-flight messages arrive
			if check, err := reader.CheckToken(t.Context(), "door", l.Token()); err != nil ||
				check.Validity != client.TokenValid || l.Err() != nil {
				t.Fatalf("newer grant: got a %v token, CheckToken error %v, lock error %v; want a valid hold",
					check.Validity, err, l.Err())
			}
			mustUnlock(t, l)
		}
	})
}

// TestHoldDurationAdvancesWhileIdle verifies that Get reports how long a lock has been held even if
// the cluster has been idle since the grant.
func TestHoldDurationAdvancesWhileIdle(t *testing.T) {
	runInBubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := dialFrom(t, c, "one", 15*time.Second)
		l := mustLock(t, cl, "long")
		time.Sleep(10 * time.Second)
		if held := mustGet(t, cl, "long").Holders[0].Since; held < 9*time.Second || held > 10*time.Second {
			t.Errorf("Since = %v, want 9s to 10s", held)
		}
		mustUnlock(t, l)
	})
}
