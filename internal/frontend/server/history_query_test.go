package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// newClusterWithHistory returns a single-node cluster that has started to record a durable history.
func newClusterWithHistory(t *testing.T, options ...func(*server.Options)) *testCluster {
	t.Helper()
	cluster := newTestCluster(t, 1, append(options, func(o *server.Options) {
		o.History = historystore.Open(historystore.Options{
			FS: &historystore.MemoryFS{}, Retention: time.Hour, MaxSize: 64 << 20,
		})
		t.Cleanup(o.History.Close)
	})...)
	time.Sleep(2 * historystore.ConfirmInterval)
	synctest.Wait()
	return cluster
}

func (c *testClient) queryHistory(req wire.History) *wire.HistoryReply {
	req.ID, req.Query = c.nextID(), true
	c.send(&req)
	return expect[*wire.HistoryReply](c)
}

func historyNames(r *wire.HistoryReply) (names []string) {
	for _, h := range r.Holds {
		names = append(names, h.Name)
	}
	slices.Sort(names)
	return names
}

func TestHistoryPrefixShowsOnlyVisibleLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rules, err := access.Parse(fmt.Appendf(nil, "identities:\n"+
			"  all: { credentials: ['%s'], may: [{ hold: '' }] }\n"+
			"  team: { credentials: ['%s'], may: [{ see: a/ }] }\n", hashOf("all"), hashOf("team")))
		if err != nil {
			t.Fatal(err)
		}
		cluster := newClusterWithHistory(t,
			func(o *server.Options) { o.Access = func() *access.Rules { return rules } })
		c := cluster.connectAs("all")
		ref := c.openPrivateSession(1)
		token := c.call(c.newAcquire(ref, 1, 0, "a", "a/past", "b/past"), wire.Granted).Token
		c.call(c.newRelease(ref, 2, "a", token), wire.OK)
		c.call(c.newAcquire(ref, 3, 0, "a", "a/held", "b/held"), wire.Granted)

		team := cluster.connectAs("team")
		for _, prefix := range []string{"", "a", "a/"} {
			r := team.queryHistory(wire.History{Name: prefix, Prefix: true, Limit: 2})
			if got := historyNames(r); !slices.Equal(got, []string{"a/held", "a/past"}) || r.Truncated {
				t.Errorf("prefix %q: got %q, truncated: %t; want a/held and a/past", prefix, got, r.Truncated)
			}
		}
		for _, req := range []*wire.History{
			{Name: "b/", Query: true, Prefix: true}, {Name: "a", Query: true}, {Name: "a", Prefix: true},
		} {
			req.ID = team.nextID()
			team.send(req)
			team.expectFailure()
		}
		frame, _ := wire.Append(nil, &wire.History{Name: "b/past", Query: true})
		if _, err := cluster.nodes[0].srv.History().Relayed(t.Context(), frame, []string{"a/"}, 1<<16); err == nil {
			t.Error("relayed query for an invisible lock succeeded")
		}
	})
}

// TestHistoryFitsInFrame uses more current and past holds with large metadata than fit in a frame.
func TestHistoryFitsInFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newClusterWithHistory(t)
		c := cluster.connect(0)
		ref := c.openSessionWith(1, time.Minute, 0)
		var last string
		for i := range uint64(600) {
			last = fmt.Sprintf("%s%03d", strings.Repeat("x", 500), i)
			acquire := c.newAcquire(ref, 2*i+1, 0, last)
			acquire.Request.Acked, acquire.Metadata = 2*i, make([]byte, wire.MaxMetadata)
			token := c.call(acquire, wire.Granted).Token
			if time.Sleep(time.Millisecond); i%2 == 0 {
				c.call(c.newRelease(ref, 2*i+2, last, token), wire.OK)
			}
		}
		r := c.queryHistory(wire.History{Prefix: true})
		names := historyNames(r)
		if !r.Truncated || len(names) < 200 || names[len(names)-1] != last {
			t.Fatalf("got %d holds, truncated: %t; want a truncated reply with the newest", len(names), r.Truncated)
		}
		for _, h := range r.Holds {
			if h.EndedAgo > r.CutoffAgo {
				t.Errorf("hold ended %v ago, before the cutoff at %v", h.EndedAgo, r.CutoffAgo)
			}
		}
	})
}

// TestHistoryFindsBreakOfReleasedHold checks that the filter for broken holds includes a hold that
// was released within the grace period. A request without a query gets the short history.
func TestHistoryFindsBreakOfReleasedHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newClusterWithHistory(t)
		c, operator := cluster.connect(0), cluster.connect(0)
		ref := c.openSession(1)
		token := c.call(c.newAcquire(ref, 1, 0, "x"), wire.Granted).Token
		operator.send(&wire.Break{ID: operator.nextID(), Name: "x", Token: token, Operator: "ann", Grace: time.Minute})
		operator.expectReply()
		if r := operator.queryHistory(wire.History{Name: "x"}); len(r.Holds) != 1 || len(r.Holds[0].Breaks) != 1 {
			t.Errorf("got %+v, want the current hold with its pending break", r)
		}
		expect[*wire.Revoked](c)
		c.call(c.newRelease(ref, 2, "x", token), wire.OK)

		reader := cluster.connect(0)
		r := reader.queryHistory(wire.History{Name: "x", EndReasons: []uint16{4}})
		if len(r.Holds) != 1 || len(r.Holds[0].Breaks) != 1 || r.Holds[0].Breaks[0].Operator != "ann" {
			t.Errorf("got %+v, want the released hold with its break", r)
		}
		reader.send(&wire.History{ID: reader.nextID(), Name: "x"})
		if r := expect[*wire.HistoryReply](reader); r.Filtered || len(r.Holds) != 1 || r.Holds[0].Token != token {
			t.Errorf("request without a query: got %+v, want the hold", r)
		}
	})
}

// TestHistoryListsNewestCurrentHolds uses several batches of locks, whose names are not in the
// order of their grants.
func TestHistoryListsNewestCurrentHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithHistory(t).connect(0)
		ref := c.openSessionWith(1, time.Minute, 0)
		const total = 600
		var names []string
		for i := range uint64(total) {
			names = append(names, fmt.Sprint(i*257%total))
			acquire := c.newAcquire(ref, i+1, 0, names[i])
			acquire.Request.Acked = i
			c.call(acquire, wire.Granted)
			time.Sleep(time.Millisecond)
		}
		for _, limit := range []int{1, 10, total - 1, total} {
			r := c.queryHistory(wire.History{Prefix: true, Limit: uint64(limit)})
			want := slices.Sorted(slices.Values(names[total-limit:]))
			if got := historyNames(r); !slices.Equal(got, want) || r.Truncated != (limit < total) {
				t.Errorf("limit %d: got %q, truncated: %t; want %q", limit, got, r.Truncated, want)
			}
		}
	})
}
