//go:build unix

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
	"github.com/lockd/lockd/internal/protocol/wire"
)

// watching collects what a watch yields, until the test ends.
func watching(t *testing.T, c *client.Client, name string, opts ...client.WatchOption) <-chan client.Event {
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

// take returns what was told so far, a line for each event.
func take(events <-chan client.Event) (lines []string) {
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
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, c := w.client("a"), w.client("b"), w.client("c")
		one, all := watching(t, c, "jobs/a"), watching(t, c, "jobs/", client.Prefix())
		time.Sleep(time.Second)
		l := mustLock(t, a, "jobs/a", client.Value([]byte("v")))
		_, err := b.Lock(t.Context(), "jobs/a", client.MaxWait(time.Second))
		if !errors.Is(err, client.ErrNotAcquired) {
			t.Fatal(err)
		}
		other := mustLock(t, b, "jobs/b")
		must(t, l.SetValue(t.Context(), []byte("w")))
		late := watching(t, c, "jobs/", client.Prefix(), client.Current())
		time.Sleep(time.Second)
		must(t, l.Unlock(t.Context()))
		time.Sleep(time.Second)

		held, free := fmt.Sprintf("granted jobs/a a %d", l.Token()), fmt.Sprintf("ended jobs/a a %d released", l.Token())
		set, second := fmt.Sprintf("value jobs/a a %d", l.Token()), fmt.Sprintf("granted jobs/b b %d", other.Token())
		waits, gaveUp := "waiting jobs/a b 0", "gave-up jobs/a b 0 timed out"
		for _, test := range []struct {
			what string
			from <-chan client.Event
			want []string
		}{
			{"one name", one, []string{held, waits, gaveUp, set, free}},
			{"a prefix", all, []string{held, waits, gaveUp, second, set, free}},
			{"with the state", late, []string{"resync", held + " already", second + " already", "current", free}},
		} {
			if got := take(test.from); !slices.Equal(got, test.want) {
				t.Errorf("%s:\n%s\nwant\n%s", test.what, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
			}
		}
	})
}

// TestWatchTellsTimes: a hold that is minutes old is told as such by a node that has heard nothing since.
func TestWatchTellsTimes(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		began := time.Now()
		lease, err := a.AcquireLease(t.Context(), "x", 5*time.Hour)
		must(t, err)
		time.Sleep(5 * time.Minute)
		events := watching(t, b, "x", client.Current())
		time.Sleep(time.Second)
		must(t, lease.Release(t.Context()))
		time.Sleep(time.Second)
		if synctest.Wait(); len(events) != 4 {
			t.Fatalf("%d events", len(events))
		}
		<-events
		held := <-events
		<-events
		ended := <-events
		for what, off := range map[string]time.Duration{
			"granted": held.At.Sub(began), "since": ended.Since.Sub(began), "ended": ended.At.Sub(began.Add(5*time.Minute + time.Second)),
		} {
			if off.Abs() > 5*time.Second {
				t.Errorf("%s: %v off", what, off)
			}
		}
	})
}

// TestWatchOutlivesItsNodes crashes each node in turn, including the one that serves the watch. The
// watcher must receive every event once and in order.
func TestWatchOutlivesItsNodes(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		events := watching(t, b, "jobs/", client.Prefix())
		time.Sleep(time.Second)
		var want []string
		for i := range 3 {
			for n := range 20 {
				if n == 5 {
					w.Crash(i)
				}
				l, err := a.Lock(t.Context(), fmt.Sprint("jobs/", n%3))
				must(t, err)
				must(t, l.Unlock(t.Context()))
				want = append(want, fmt.Sprintf("granted jobs/%d a %d", n%3, l.Token()), fmt.Sprintf("ended jobs/%d a %d released", n%3, l.Token()))
			}
			// The watcher must fail over before the next crash. If every node restarted during its
			// backoff, a resync would be the correct result.
			time.Sleep(2 * time.Second)
			w.Run(i)
			w.WaitReady()
			time.Sleep(2 * time.Second) // the restarted node catches up
		}
		time.Sleep(30 * time.Second)
		if got := take(events); !slices.Equal(got, want) {
			t.Errorf("told\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

// TestWatchGoesOnFromARevision in another client, and is told so when the cluster cannot.
func TestWatchGoesOnFromARevision(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		events := watching(t, b, "", client.Prefix())
		l := mustLock(t, a, "x")
		first := <-events
		must(t, l.Unlock(t.Context()))
		parsed, err := client.ParseRevision(first.Revision.String())
		if err != nil || parsed != first.Revision {
			t.Fatalf("%v, %v, want %v", parsed, err, first.Revision)
		}
		if got := take(watching(t, w.client("c"), "x", client.After(parsed))); len(got) != 1 || !strings.HasPrefix(got[0], "ended x a") {
			t.Errorf("behind the grant: %q", got)
		}
		parsed.Incarnation[0]++
		if got := take(watching(t, w.client("d"), "x", client.After(parsed))); len(got) != 2 || got[0] != "resync the cluster was restored" {
			t.Errorf("of another incarnation: %q", got)
		}
		for _, text := range []string{"", "1", "00-1", parsed.String() + "x", strings.Repeat("00", 17) + "-1", strings.Repeat("0", 32) + "-1.-1"} {
			if r, err := client.ParseRevision(text); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("%q is read as %v, %v", text, r, err)
			}
		}
	})
}

func TestObserve(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b, c := w.client("a"), w.client("b"), w.client("c")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		told := make(chan string, 100)
		go func() {
			defer close(told)
			for l, err := range c.Observe(ctx, "scheduler") {
				if err != nil {
					return
				}
				told <- l.Identity + "=" + string(l.Value)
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
		for l := range told {
			got = append(got, l)
		}
		if want := []string{"=", "a=1", "a=2", "=", "b=3"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

// TestWatchOfOldNodes: as long as there is a node that can be watched, it is found; when there is none, the error says what helps.
func TestWatchOfOldNodes(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		for _, old := range []int{2, 3} {
			refused := 0
			c, p := w.proxied(fmt.Sprint("client", old))
			p.set(func() {
				p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
					if ask, ok := m.(*wire.Watch); ok && refused < old {
						refused++
						return nil, []wire.Message{&wire.Failure{ID: ask.ID, Code: wire.Unsupported, Known: true, Text: "this node does not know type 0x28"}}
					}
					return []wire.Message{m}, nil
				}
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for e, err := range c.Watch(ctx, "x", client.Current()) {
				if old == 2 && (err != nil || e.Kind != client.EventResync) {
					t.Errorf("one node can be watched: %v, %v", e, err)
				}
				if old == 3 && (!errors.Is(err, client.ErrVersion) || !strings.Contains(err.Error(), "upgrade")) {
					t.Errorf("no node can be watched: %v, %v", e, err)
				}
				break
			}
		}
	})
}

// TestWatchTellsOfOperators who break a hold and set slots.
func TestWatchTellsOfOperators(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, ops := w.client("a"), w.client("ops")
		for got[client.Status](t)(ops.Status(t.Context(), "")).ClusterVersion < 3 {
			time.Sleep(100 * time.Millisecond)
		}
		events := watching(t, ops, "gpu")
		time.Sleep(time.Second)
		l := mustLock(t, a, "gpu", client.Slots(2))
		must(t, ops.SetSlots(t.Context(), "gpu", 5))
		must(t, ops.Break(t.Context(), "gpu", l.Token(), client.BreakOptions{Reason: "it hangs", Grace: time.Minute}))
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		var told []string
		for len(events) > 0 {
			e := <-events
			told = append(told, fmt.Sprint(e.Kind, " ", e.Slots, " ", e.How, " ", e.Reason, " ", e.By != ""))
		}
		want := []string{"granted 0 unknown  false", "slots 5 unknown  false", "breaking 0 unknown it hangs true", "ended 0 broken it hangs true"}
		if !slices.Equal(told, want) {
			t.Errorf("%q, want %q", told, want)
		}
	})
}
