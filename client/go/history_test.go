package client_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestHistory checks that the history survives a restart of two of the three nodes, and that its
// times are correct although cluster time stopped during the outage.
func TestHistory(t *testing.T) {
	tier.Full(t)
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		holdFor := func(c *client.Client, d time.Duration) {
			t.Helper()
			l := mustLock(t, c, "x")
			time.Sleep(d)
			must(t, l.Unlock(t.Context()))
		}
		start := time.Now()
		holdFor(a, time.Minute)
		time.Sleep(time.Second) // let the last node learn that the release is committed
		env.Crash(0)
		env.Crash(1)
		time.Sleep(5 * time.Minute) // no quorum
		env.Run(0)
		env.Run(1)
		env.WaitReady()
		time.Sleep(time.Second) // cluster time resumes where it stopped
		second := time.Now()
		holdFor(b, time.Minute)
		third := time.Now()
		held := mustLock(t, a, "x")
		time.Sleep(time.Minute)
		h, err := b.History(t.Context(), "x")
		must(t, err)
		if len(h.Holds) != 3 || len(h.Silent) != 0 || h.Since.After(start.Add(time.Second)) {
			t.Fatalf("History = %+v, want all three holds and a response from every node", h)
		}
		for i, want := range []client.HoldRecord{
			{
				Identity: "a",
				Began:    start, Ended: start.Add(time.Minute), How: client.EndReleased,
			},
			{
				Identity: "b",
				Began:    second, Ended: second.Add(time.Minute), How: client.EndReleased,
			},
			{Identity: "a", Began: third, Token: held.Token()},
		} {
			got := h.Holds[i]
			if got.Identity != want.Identity || got.How != want.How ||
				got.Began.Sub(want.Began).Abs() > 2*time.Second ||
				got.Ended.Sub(want.Ended).Abs() > 2*time.Second {
				t.Errorf("hold %d = %+v, want %+v", i, got, want)
			}
		}
		if h, err := a.History(t.Context(), "never"); err != nil || len(h.Holds) != 0 {
			t.Errorf("History of an unused lock = %+v, %v, want no holds", h, err)
		}
	})
}

// TestTopAndExplain checks the contention statistics and the estimated wait times.
func TestTopAndExplain(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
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
			explanation, err := b.Explain(t.Context(), "x", test.options...)
			must(t, err)
			if explanation.Ahead != test.ahead || (explanation.Expected-test.wait).Abs() > time.Second ||
				test.wait > 0 && explanation.Holds != 5 {
				t.Errorf("got explanation %+v, want %+v", explanation, test)
			}
		}
		top, err := a.Top(t.Context(), 10)
		must(t, err)
		if len(top.Locks) != 1 || top.Locks[0].Name != "x" || top.Locks[0].Waiting != 2 ||
			top.Locks[0].Holder.Identity != "a" ||
			(top.Locks[0].Waited-6*time.Second).Abs() > time.Second ||
			(top.Locks[0].Longest-4*time.Second).Abs() > time.Second {
			t.Errorf("Top = %+v, want lock x held by a, with waits of 4s and 2s", top)
		}
		must(t, l.Unlock(t.Context()))
	})
}

// TestFilteredListContinuesAfterScanLimit uses more locks than a node scans for one page.
func TestFilteredListContinuesAfterScanLimit(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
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
			{client.HeldFor(0), "[00000x z]"},
			{client.HeldFor(30 * time.Second), "[]"},
			{client.HeldOn("elsewhere"), "[]"},
		} {
			names := []string{}
			for s, err := range b.List(t.Context(), "", client.HeldBy("b"), test.option) {
				must(t, err)
				names = append(names, s.Name)
				if s.Holder.Identity != "b" {
					t.Errorf("List yielded %+v, want holder b", s)
				}
			}
			if got := fmt.Sprint(names); got != test.want {
				t.Errorf("List = %v, want %s", names, test.want)
			}
		}
		count := 0
		for s, err := range b.List(t.Context(), "", client.HeldFor(30*time.Second)) {
			must(t, err)
			if count++; s.HeldFor < time.Minute || s.Holder.Identity != "a" {
				t.Fatalf("List yielded %+v, want holder a for at least 1m", s)
			}
		}
		if count != locks {
			t.Errorf("got %d locks, want %d", count, locks)
		}
	})
}
