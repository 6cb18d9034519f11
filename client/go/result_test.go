package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

type exitError int

func (exitError) Error() string   { return "a secret" }
func (e exitError) ExitCode() int { return int(e) }

// previousResult returns the result that the next holder of a lock receives.
func previousResult(t *testing.T, c *client.Client, name string) client.Result {
	t.Helper()
	l := mustLock(t, c, name)
	must(t, l.Unlock(t.Context()))
	return l.PreviousResult()
}

func TestWithLockReportsResult(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		failed := client.Result{Outcome: client.OutcomeFailed}
		for name, test := range map[string]struct {
			work func(*client.Lock) error
			want client.Result
		}{
			"success": {func(*client.Lock) error { return nil }, client.Result{Outcome: client.OutcomeSucceeded}},
			"error":   {func(*client.Lock) error { return errors.New("a secret") }, failed},
			"panic":   {func(*client.Lock) error { panic("a secret") }, failed},
			"signal":  {func(*client.Lock) error { return exitError(-1) }, failed},
			"exit code": {
				func(*client.Lock) error { return fmt.Errorf("run: %w", exitError(3)) },
				client.Result{Outcome: client.OutcomeFailed, HasExitCode: true, ExitCode: 3},
			},
			"canceled": {
				func(*client.Lock) error { return context.Canceled }, client.Result{Outcome: client.OutcomeInterrupted},
			},
			"explicit": {func(l *client.Lock) error { return l.SetResult(failed) }, failed},
		} {
			func() {
				defer func() { _ = recover() }()
				_ = c.WithLock(t.Context(), name, func(_ context.Context, l *client.Lock) error { return test.work(l) })
			}()
			holds := mustGet[client.History](t)(c.History(t.Context(), name)).Holds
			if got := previousResult(t, c, name); got != test.want || len(holds) != 1 || holds[0].Result != test.want {
				t.Errorf("%s: got %+v and the history %+v, want %+v", name, got, holds, test.want)
			}
		}
	})
}

func TestCloseInterruptsWork(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, entered, done := env.newClient("a"), make(chan struct{}), make(chan error)
		go func() {
			done <- c.WithLock(t.Context(), "x", func(ctx context.Context, _ *client.Lock) error {
				close(entered)
				<-ctx.Done()
				return nil
			})
		}()
		<-entered
		must(t, c.Close(t.Context()))
		if err := <-done; !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
		if got := previousResult(t, env.newClient("b"), "x"); got.Outcome != client.OutcomeInterrupted {
			t.Errorf("got %+v, want an interruption", got)
		}
	})
}

func TestForfeitAppliesLockDelay(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		must(t, mustLock(t, c, "x", client.LockDelay(time.Minute)).Forfeit(t.Context()))
		if _, err := c.TryLock(t.Context(), "x"); !errors.Is(err, client.ErrNotAcquired) {
			t.Fatalf("during the lock-delay: got %v, want ErrNotAcquired", err)
		}
		l := mustLock(t, c, "x")
		if l.Previous().How != client.EndExpired || l.PreviousResult().Outcome != client.OutcomeInterrupted {
			t.Errorf("got %+v and %+v, want an expired and interrupted hold", l.Previous(), l.PreviousResult())
		}
	})
}

// TestExpiryOfFinishedLeaseIsNoInterruption checks the history of a lease whose metadata marks its
// work as finished. Only stored data has that mark, so the proxy adds it.
func TestExpiryOfFinishedLeaseIsNoInterruption(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		finished := mustGet[[]byte](t)((&wire.Metadata{Finished: true}).Encode())
		interrupted := mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Minute))
		time.Sleep(2 * time.Minute)
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if a, ok := m.(*wire.Acquire); ok {
					a.Metadata = finished
				}
				return []wire.Message{m}, nil
			}
		})
		mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "x", time.Minute))
		time.Sleep(2 * time.Minute)
		for _, latest := range []bool{false, true} {
			q := client.HistoryQuery{Outcomes: []client.Outcome{client.OutcomeInterrupted}, Latest: latest}
			holds := mustGet[client.History](t)(c.QueryHistory(t.Context(), q)).Holds
			if len(holds) != 1 || holds[0].Token != interrupted.Token() {
				t.Errorf("Latest %t: got the interrupted holds %+v, want only the first lease", latest, holds)
			}
		}
	})
}

func TestHistorySeparatesWorkFromMinimumHold(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		_ = c.WithLock(t.Context(), "x", func(context.Context, *client.Lock) error {
			time.Sleep(2 * time.Second)
			return exitError(3)
		}, client.AtLeast(time.Minute))
		for leader, err := range c.Observe(t.Context(), "x") {
			if leader.Token != 0 || err != nil {
				t.Errorf("got the leader %+v and error %v, want neither", leader, err)
			}
			break
		}
		for _, hasEnded := range []bool{false, true} {
			q := client.HistoryQuery{Outcomes: []client.Outcome{client.OutcomeFailed}}
			holds := mustGet[client.History](t)(c.QueryHistory(t.Context(), q)).Holds
			if len(holds) != 1 || !holds[0].Retained || holds[0].Worked.Round(time.Second) != 2*time.Second ||
				holds[0].Result.ExitCode != 3 || holds[0].FreeAt.IsZero() != hasEnded {
				t.Errorf("ended: %t: got %+v, want a retained hold that failed after 2s", hasEnded, holds)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestHistoryRecordsStateOfExpiredHolder(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		mustLock(t, env.newClient("a"), "x", client.AtLeast(time.Minute))
		time.Sleep(5 * time.Second)
		env.partition("a")
		time.Sleep(2 * time.Minute)
		holds := mustGet[client.History](t)(env.newClient("b").History(t.Context(), "x")).Holds
		if len(holds) != 1 || holds[0].Liveness != client.LivenessUnresponsive ||
			holds[0].Result.Outcome != client.OutcomeInterrupted {
			t.Errorf("got %+v, want an interrupted hold of an unresponsive client", holds)
		}
	})
}

// TestLatestRunOfEachLock includes a lock whose last run is summarized, and follows a failure.
func TestLatestRunOfEachLock(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c, last := env.newClient("a"), map[string]uint64{}
		run := func(name string, err error) {
			_ = c.WithLock(t.Context(), name, func(_ context.Context, l *client.Lock) error {
				last[name] = l.Token()
				return err
			})
		}
		run("stopped", nil)
		run("stopped", nil)
		for i := range 100 {
			run("busy", map[bool]error{true: exitError(1)}[i%5 == 0])
		}
		running := mustLock(t, c, "stopped")
		tokens := func(q client.HistoryQuery) (tokens []uint64) {
			for _, h := range mustGet[client.History](t)(c.QueryHistory(t.Context(), q)).Holds {
				tokens = append(tokens, h.Token)
			}
			return tokens
		}
		want := []uint64{last["stopped"], last["busy"], running.Token()}
		if got := tokens(client.HistoryQuery{Latest: true}); !slices.Equal(got, want) {
			t.Errorf("got tokens %d, want %d", got, want)
		}
		if got := tokens(client.HistoryQuery{Outcomes: []client.Outcome{client.OutcomeFailed}}); len(got) != 20 {
			t.Errorf("got %d failures, want 20", len(got))
		}
	})
}

func TestTopCountsEarlierGrantsAndNoStandbys(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		for range 4 {
			must(t, mustLock(t, c, "x").Unlock(t.Context()))
		}
		mustLock(t, c, "x")
		mustGet[*client.Leadership](t)(c.Campaign(t.Context(), "election", nil))
		go func() { _, _ = c.Lock(t.Context(), "x") }()
		go func() { _, _ = c.Campaign(t.Context(), "election", nil) }()
		time.Sleep(10 * time.Second)
		top := mustGet[client.Top](t)(c.Top(t.Context(), 10)).Locks
		if len(top) != 1 || top[0].Name != "x" || top[0].Granted != 5 {
			t.Errorf("got %+v, want only x, with 5 grants", top)
		}
	})
}
