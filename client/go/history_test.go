//go:build unix

package client_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestHistory: who held a lock is known after each node in turn was started again, and the times are right after the cluster stood still.
func TestHistory(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		hold := func(c *client.Client, d time.Duration) {
			t.Helper()
			l := mustLock(t, c, "x")
			time.Sleep(d)
			must(t, l.Unlock(t.Context()))
		}
		began := time.Now()
		hold(a, time.Minute)
		time.Sleep(time.Second) // the last node hears that the release is committed
		w.Crash(0)
		w.Crash(1)
		time.Sleep(5 * time.Minute) // without a quorum
		w.Run(0)
		w.Run(1)
		w.WaitReady()
		time.Sleep(time.Second) // cluster time goes on from where it stood still
		second := time.Now()
		hold(b, time.Minute)
		third := time.Now()
		held := mustLock(t, a, "x")
		time.Sleep(time.Minute)
		h, err := b.History(t.Context(), "x")
		must(t, err)
		if len(h.Holds) != 3 || len(h.Silent) != 0 || h.Since.After(began.Add(time.Second)) {
			t.Fatalf("%+v", h)
		}
		for i, want := range []client.PastHold{
			{Person: client.Person{Identity: "a"}, Began: began, Ended: began.Add(time.Minute), How: client.HowReleased},
			{Person: client.Person{Identity: "b"}, Began: second, Ended: second.Add(time.Minute), How: client.HowReleased},
			{Person: client.Person{Identity: "a"}, Began: third, Token: held.Token()},
		} {
			got := h.Holds[i]
			if got.Identity != want.Identity || got.How != want.How || got.Began.Sub(want.Began).Abs() > 2*time.Second || got.Ended.Sub(want.Ended).Abs() > 2*time.Second {
				t.Errorf("hold %d: %+v, want %+v", i, got, want)
			}
		}
		if h, err := a.History(t.Context(), "never"); err != nil || len(h.Holds) != 0 {
			t.Errorf("%+v, %v", h, err)
		}
	})
}

// TestTopAndWhy: what those who wait for a lock cost, and how long they will wait.
func TestTopAndWhy(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		for range 5 {
			l := mustLock(t, a, "x")
			time.Sleep(10 * time.Second)
			must(t, l.Unlock(t.Context()))
		}
		l := mustLock(t, a, "x")
		s, err := b.NewSession(t.Context(), client.SessionConfig{})
		must(t, err)
		for _, option := range []client.Option{client.InSession(s), client.InSession(b.Session())} {
			go func() { _, _ = b.Lock(t.Context(), "x", option) }()
			time.Sleep(2 * time.Second)
		}
		for _, test := range []struct {
			options []client.Option
			ahead   int
			wait    time.Duration
		}{
			{nil, 2, 26 * time.Second},
			{[]client.Option{client.InSession(s)}, 0, 6 * time.Second},
			{[]client.Option{client.InSession(b.Session())}, 1, 16 * time.Second},
			{[]client.Option{client.Shared()}, 2, 0},
		} {
			why, err := b.Why(t.Context(), "x", test.options...)
			must(t, err)
			if why.Ahead != test.ahead || (why.Expected-test.wait).Abs() > time.Second || test.wait > 0 && why.Holds != 5 {
				t.Errorf("%+v, want %+v", why, test)
			}
		}
		top, err := a.Top(t.Context(), 10)
		must(t, err)
		if len(top.Locks) != 1 || top.Locks[0].Name != "x" || top.Locks[0].Waiting != 2 || top.Locks[0].Holder.Identity != "a" ||
			(top.Locks[0].Waited-6*time.Second).Abs() > time.Second || (top.Locks[0].Longest-4*time.Second).Abs() > time.Second {
			t.Errorf("%+v", top)
		}
		must(t, l.Unlock(t.Context()))
	})
}

// TestListOfAHost goes on where a node has looked at enough locks.
func TestListOfAHost(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a, b := w.client("a"), w.client("b")
		const locks = 6000
		for i := 0; i < locks; i += 50 {
			names := make([]string, 50)
			for j := range names {
				names[j] = fmt.Sprintf("%05d", i+j)
			}
			_, err := a.LockAll(t.Context(), names)
			must(t, err)
		}
		time.Sleep(time.Minute)
		mustLock(t, b, "00000x")
		mustLock(t, b, "z")
		for _, test := range []struct {
			option client.ReadOption
			want   string
		}{
			{client.HeldFor(0), "[00000x z]"}, {client.HeldFor(30 * time.Second), "[]"}, {client.HeldOn("elsewhere"), "[]"},
		} {
			names := []string{}
			for s, err := range b.List(t.Context(), "", client.HeldBy("b"), test.option) {
				must(t, err)
				names = append(names, s.Name)
				if s.Holder.Identity != "b" {
					t.Errorf("%+v", s)
				}
			}
			if got := fmt.Sprint(names); got != test.want {
				t.Errorf("%v, want %s", names, test.want)
			}
		}
		count := 0
		for s, err := range b.List(t.Context(), "", client.HeldFor(30*time.Second)) {
			must(t, err)
			if count++; s.HeldFor < time.Minute || s.Holder.Identity != "a" {
				t.Fatalf("%+v", s)
			}
		}
		if count != locks {
			t.Errorf("%d locks of %d", count, locks)
		}
	})
}

// TestEarlierNode: a node of an earlier release ignores what it does not know, or refuses it. Neither is taken for an answer.
func TestEarlierNode(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("a")
		mustLock(t, c, "x")
		p.set(func() {
			p.up = func(m wire.Message) (toNode, toClient []wire.Message) {
				switch m := m.(type) {
				case *wire.List:
					m.Select = false
				case *wire.History, *wire.Top:
					return nil, []wire.Message{&wire.Failure{ID: idOf(m), Code: wire.Unsupported, Known: true}}
				}
				return []wire.Message{m}, nil
			}
		})
		for s, err := range c.List(t.Context(), "", client.HeldOn("elsewhere")) {
			if !errors.Is(err, client.ErrUnsupported) {
				t.Errorf("%+v, %v", s, err)
			}
		}
		if _, err := c.Top(t.Context(), 1); !errors.Is(err, client.ErrUnsupported) {
			t.Error(err)
		}
		if _, err := c.History(t.Context(), "x"); !errors.Is(err, client.ErrUnsupported) {
			t.Error(err)
		}
	})
}
