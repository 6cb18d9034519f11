package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/tier"
)

// startWatch runs a watch until the test ends and sends its events to the returned channel.
func startWatch(t *testing.T, c *client.Client, name string, opts ...client.WatchOption) <-chan client.Event {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	events, done := make(chan client.Event, 10_000), make(chan struct{})
	go func() {
		defer close(done)
		for e, err := range c.Watch(ctx, name, opts...) {
			if err != nil {
				if !errors.Is(err, context.Canceled) && !errors.Is(err, client.ErrClosed) {
					t.Error(err)
				}
				return
			}
			events <- e
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	synctest.Wait()
	return events
}

// drainEvents returns the events received so far, formatted as one line each.
func drainEvents(events <-chan client.Event) (lines []string) {
	for {
		synctest.Wait()
		select {
		case e := <-events:
			line := fmt.Sprint(e.Kind)
			if e.Name != "" {
				line += fmt.Sprintf(" %s %s %d", e.Name, e.Identity, e.Token)
			}
			if e.Kind == client.EventEnded {
				line += " " + e.How.String()
			}
			if e.Reason != "" {
				line += " " + e.Reason
			}
			if e.Current {
				line += " already"
			}
			lines = append(lines, line)
		default:
			return lines
		}
	}
}

func TestWatch(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, c := env.newClient("a"), env.newClient("b"), env.newClient("c")
		single, prefix := startWatch(t, c, "jobs/a"), startWatch(t, c, "jobs/", client.Prefix())
		time.Sleep(time.Second)
		l := mustLock(t, a, "jobs/a", client.Value([]byte("v")))
		_, err := b.Lock(t.Context(), "jobs/a", client.MaxWait(time.Second))
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Fatal(err)
		}
		other := mustLock(t, b, "jobs/b")
		must(t, l.SetValue(t.Context(), []byte("w")))
		late := startWatch(t, c, "jobs/", client.Prefix(), client.Current())
		time.Sleep(time.Second)
		must(t, l.Unlock(t.Context()))
		time.Sleep(time.Second)

		held := fmt.Sprintf("granted jobs/a a %d", l.Token())
		released := fmt.Sprintf("ended jobs/a a %d released", l.Token())
		valueSet := fmt.Sprintf("value jobs/a a %d", l.Token())
		second := fmt.Sprintf("granted jobs/b b %d", other.Token())
		waiting, gaveUp := "waiting jobs/a b 0", "gave-up jobs/a b 0 timed out"
		for _, test := range []struct {
			name   string
			events <-chan client.Event
			want   []string
		}{
			{"single name", single, []string{held, waiting, gaveUp, valueSet, released}},
			{"name prefix", prefix, []string{held, waiting, gaveUp, second, valueSet, released}},
			{"with a snapshot", late, []string{"resync", held + " already", second + " already", "current", released}},
		} {
			if got := drainEvents(test.events); !slices.Equal(got, test.want) {
				t.Errorf("%s: got\n%s\nwant\n%s", test.name, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
			}
		}
	})
}

// TestWatchEventTimes checks the event times for an old hold on a node that has applied no command
// since the grant.
func TestWatchEventTimes(t *testing.T) {
	tier.Full(t)
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		start := time.Now()
		lease, err := a.AcquireLease(t.Context(), "x", 5*time.Hour)
		must(t, err)
		time.Sleep(5 * time.Minute)
		events := startWatch(t, b, "x", client.Current())
		time.Sleep(time.Second)
		must(t, lease.Release(t.Context()))
		time.Sleep(time.Second)
		if synctest.Wait(); len(events) != 4 {
			t.Fatalf("got %d events, want 4", len(events))
		}
		<-events
		held := <-events
		<-events
		ended := <-events
		for name, offset := range map[string]time.Duration{
			"granted": held.At.Sub(start),
			"since":   ended.Since.Sub(start),
			"ended":   ended.At.Sub(start.Add(5*time.Minute + time.Second)),
		} {
			if offset.Abs() > 5*time.Second {
				t.Errorf("%s time is off by %v, want at most 5s", name, offset)
			}
		}
	})
}

// TestWatchSurvivesNodeCrashes crashes every node, including the one that serves the watch. The
// watcher must receive every event once and in order.
func TestWatchSurvivesNodeCrashes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		events := startWatch(t, b, "jobs/", client.Prefix())
		time.Sleep(time.Second)
		var want []string
		for i := range 3 {
			for n := range 20 {
				if n == 5 {
					env.Crash(i)
				}
				l, err := a.Lock(t.Context(), fmt.Sprint("jobs/", n%3))
				must(t, err)
				must(t, l.Unlock(t.Context()))
				want = append(want, fmt.Sprintf("granted jobs/%d a %d", n%3, l.Token()),
					fmt.Sprintf("ended jobs/%d a %d released", n%3, l.Token()))
			}
			// The watcher must fail over before the next crash. If every node restarted during its
			// backoff, a resync would be the correct result.
			time.Sleep(2 * time.Second)
			env.Run(i)
			env.WaitReady()
			time.Sleep(2 * time.Second) // the restarted node catches up
		}
		time.Sleep(30 * time.Second)
		if got := drainEvents(events); !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

// TestWatchResumesFromRevision resumes a watch in another client. A revision from another
// incarnation must cause a resync.
func TestWatchResumesFromRevision(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		events := startWatch(t, b, "", client.Prefix())
		l := mustLock(t, a, "x")
		first := <-events
		must(t, l.Unlock(t.Context()))
		parsed, err := client.ParseRevision(first.Revision.String())
		if err != nil || parsed != first.Revision {
			t.Fatalf("ParseRevision = %v, %v, want %v", parsed, err, first.Revision)
		}
		if got := drainEvents(startWatch(t, env.newClient("c"), "x", client.After(parsed))); len(got) != 1 ||
			!strings.HasPrefix(got[0], "ended x a") {
			t.Errorf("resuming after the grant: got %q, want only the end of the hold", got)
		}
		parsed.Incarnation[0]++
		if got := drainEvents(startWatch(t, env.newClient("d"), "x", client.After(parsed))); len(got) != 2 ||
			got[0] != "resync the cluster was restored" {
			t.Errorf("resuming from another incarnation: got %q, want a resync", got)
		}
		for _, text := range []string{
			"", "1", "00-1", parsed.String() + "x", strings.Repeat("00", 17) + "-1", strings.Repeat("0", 32) + "-1.-1",
		} {
			if r, err := client.ParseRevision(text); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("ParseRevision(%q) = %v, %v, want ErrInvalid", text, r, err)
			}
		}
	})
}

func TestObserve(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b, c := env.newClient("a"), env.newClient("b"), env.newClient("c")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		leaders := make(chan string, 100)
		go func() {
			defer close(leaders)
			for l, err := range c.Observe(ctx, "scheduler") {
				if err != nil {
					return
				}
				leaders <- l.Identity + "=" + string(l.Value)
			}
		}()
		time.Sleep(time.Second)
		first, err := a.Campaign(t.Context(), "scheduler", []byte("1"))
		must(t, err)
		must(t, first.Proclaim(t.Context(), []byte("2")))
		go func() {
			if _, err := b.Campaign(t.Context(), "scheduler", []byte("3")); err != nil {
				t.Error(err)
			}
		}()
		time.Sleep(time.Second)
		must(t, first.Resign(t.Context()))
		time.Sleep(time.Second)
		cancel()
		var got []string
		for l := range leaders {
			got = append(got, l)
		}
		if want := []string{"=", "a=1", "a=2", "=", "b=3"}; !slices.Equal(got, want) {
			t.Errorf("Observe yielded %q, want %q", got, want)
		}
	})
}

// TestWatchReportsOperatorActions checks the events for Break and SetSlots.
func TestWatchReportsOperatorActions(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, ops := env.newClient("a"), env.newClient("ops")
		events := startWatch(t, ops, "gpu")
		time.Sleep(time.Second)
		l := mustLock(t, a, "gpu", client.Slots(2))
		must(t, ops.SetSlots(t.Context(), "gpu", 5))
		must(t, ops.Break(t.Context(), "gpu", l.Token(), client.BreakOptions{Reason: "it hangs", Grace: time.Minute}))
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		var got []string
		for len(events) > 0 {
			e := <-events
			got = append(got, fmt.Sprint(e.Kind, " ", e.Slots, " ", e.How, " ", e.Reason, " ", e.By != ""))
		}
		want := []string{
			"granted 0 unknown  false",
			"slots 5 unknown  false",
			"breaking 0 unknown it hangs true",
			"ended 0 broken it hangs true",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got events %q, want %q", got, want)
		}
	})
}
