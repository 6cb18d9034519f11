package client_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd"
)

func TestQueryHistoryRejectsInvalidQueries(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		for _, q := range []client.HistoryQuery{
			{Name: "a", Prefix: "b"},
			{Name: "a", Search: "a"},
			{Search: strings.Repeat("x", 513)},
			{Search: "\xff"},
			{Prefix: strings.Repeat("x", 513)},
			{Since: time.Now(), Until: time.Now().Add(-time.Second)},
			{Limit: client.MaxHistoryLimit + 1},
			{Ended: []client.EndReason{client.EndUnknown}},
		} {
			if _, err := c.QueryHistory(t.Context(), q); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("QueryHistory(%+v) = %v, want ErrInvalid", q, err)
			}
		}
	})
}

func TestQueryHistoryDoesNotWaitForUnreachableNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c := env.newClient("a", func(c *client.Config) { c.Endpoints = c.Endpoints[:1] })
		mustLock(t, c, "x")
		env.Net.Cut("a", env.Name(2))
		start := time.Now()
		h, err := c.QueryHistory(t.Context(), client.HistoryQuery{Name: "x"})
		must(t, err)
		if len(h.Holds) != 1 || !slices.Equal(h.Silent, []string{env.Name(2)}) || time.Since(start) > 3*time.Second {
			t.Errorf("after %v: got %+v, want one hold and one silent node within 3s", time.Since(start), h)
		}
	})
}

func TestQueryHistoryWithoutDurableHistory(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		must(t, mustLock(t, c, "x").Unlock(t.Context()))
		h, err := c.QueryHistory(t.Context(), client.HistoryQuery{Prefix: "x"})
		if !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("prefix query = %+v, %v, want ErrUnsupported", h, err)
		}
		for reason, want := range map[client.EndReason]int{client.EndReleased: 1, client.EndExpired: 0} {
			h, err := c.QueryHistory(t.Context(), client.HistoryQuery{Name: "x", Ended: []client.EndReason{reason}})
			if err != nil || len(h.Holds) != want || len(h.Outdated) != 1 {
				t.Errorf("query for %v holds = %+v, %v, want %d and an outdated node", reason, h, err, want)
			}
		}
	}, func(_ int, c *lockd.Config) { c.HistoryRetention = lockd.HistoryOff })
}

// TestHistoryListsNewestHoldsOfBusyLock checks that the last 20 holds are listed, and so is every
// hold that ended after Since. Each hold must be listed or counted once.
func TestHistoryListsNewestHoldsOfBusyLock(t *testing.T) {
	for _, total := range []int{15, 50} {
		withCluster(t, 3, func(t *testing.T, env *testEnv) {
			c := env.newClient("a")
			time.Sleep(3 * time.Second)
			var tokens []uint64
			var releasedAt []time.Time
			for range total {
				l := mustLock(t, c, "x")
				time.Sleep(100 * time.Millisecond)
				tokens, releasedAt = append(tokens, l.Token()), append(releasedAt, time.Now())
				must(t, l.Unlock(t.Context()))
			}
			time.Sleep(time.Second)
			h, err := c.History(t.Context(), "x")
			must(t, err)
			for i, token := range tokens {
				isListed := slices.ContainsFunc(h.Holds, func(r client.HoldRecord) bool { return r.Token == token })
				if !isListed && (i >= total-20 || releasedAt[i].After(h.Since)) {
					t.Errorf("hold %d of %d is not listed", i+1, total)
				}
			}
			if h.Since.After(releasedAt[max(total-19, 0)]) {
				t.Errorf("Since = %v, want a time before the last 19 of %d holds", h.Since, total)
			}
			count := len(h.Holds)
			for _, s := range h.Summaries {
				count += s.Count
			}
			if count != total {
				t.Errorf("got %d holds and summaries %+v, want a total of %d", len(h.Holds), h.Summaries, total)
			}
		})
	}
}

// TestHistoryCountsSummarizedHoldsBeforeGap queries only a former leader. That node receives the
// last holds too late to record them, but keeps them in memory.
func TestHistoryCountsSummarizedHoldsBeforeGap(t *testing.T) {
	const recorded, missed = 40, 3
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		time.Sleep(3 * time.Second)
		var lastRecorded uint64
		for range recorded {
			l := mustLock(t, c, "x")
			lastRecorded = l.Token()
			must(t, l.Unlock(t.Context()))
		}
		nodes, err := c.Nodes(t.Context())
		must(t, err)
		leader := nodes[slices.IndexFunc(nodes, func(n client.Node) bool { return n.Leader })].Name
		for i, n := range env.Nodes {
			if n.Config.Name != leader { // the leader would otherwise copy the records from this node
				env.Stop(i)
				n.Config.HistoryRetention = lockd.HistoryOff
				env.Run(i)
				time.Sleep(time.Second)
			}
		}
		env.partition(leader)
		time.Sleep(5 * time.Second)
		for range missed {
			must(t, mustLock(t, c, "x").Unlock(t.Context()))
		}
		time.Sleep(5 * time.Second)
		env.heal(leader)
		time.Sleep(10 * time.Second)

		env.partition("reader")
		env.Net.Heal("reader", leader)
		h, err := env.newClient("reader").History(t.Context(), "x")
		must(t, err)
		count := len(slices.DeleteFunc(h.Holds, func(r client.HoldRecord) bool { return r.Token > lastRecorded }))
		for _, s := range h.Summaries {
			count += s.Count
		}
		if count != recorded || len(h.Coverage) != 2 {
			t.Errorf("got %d holds and the coverage %v, want %d holds before a gap", count, h.Coverage, recorded)
		}
	})
}

func TestHistoryReportsQueueTimeOfCurrentHold(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		first := mustLock(t, a, "x")
		time.AfterFunc(5*time.Second, func() { _ = first.Unlock(t.Context()) })
		_, err := b.Lock(t.Context(), "x")
		must(t, err)
		h, err := b.History(t.Context(), "x")
		must(t, err)
		if len(h.Holds) != 2 || h.Holds[1].Waited.Round(time.Second) != 5*time.Second {
			t.Errorf("got holds %+v, want a second hold that waited 5s", h.Holds)
		}
	})
}

func TestQueryHistoryQueriesConnectedNodeOnce(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		mustLock(t, c, "x")
		queries := 0
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeHistory {
					queries++
				}
				return []wire.Message{m}, nil
			}
		})
		h, err := c.History(t.Context(), "x")
		must(t, err)
		if queries != 1 || len(h.Holds) != 1 || len(h.Silent) != 0 {
			t.Errorf("got %+v from %d queries, want one hold from one query", h, queries)
		}
	})
}
