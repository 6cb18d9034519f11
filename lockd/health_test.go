package lockd_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestHealth checks that every node returns the leader's report, and that a crashed node is
// reported as unhealthy.
func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		time.Sleep(30 * time.Second)
		health := func(i int) *lockd.ClusterHealth {
			t.Helper()
			h, err := c.Server(i).Health(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return h
		}
		var leader string
		for i := range 3 {
			h := health(i)
			if h.Voters != 3 || h.Healthy != 3 || h.Needed != 2 || h.Margin != 1 ||
				len(h.Servers) != 3 || i > 0 && h.Leader != leader {
				t.Errorf("node %d: got %+v, want three healthy voters", i, h)
			}
			leader = h.Leader
			// Fit means healthy. Healthy and Silent are durations in milliseconds.
			for j, s := range h.Servers {
				if s.Name != c.Name(j) || !s.Fit || s.Healthy < 20_000 || s.Silent != 0 ||
					(s.Role == "leader") != (s.Name == leader) {
					t.Errorf("node %d: got member %+v, want it healthy", i, s)
				}
			}
		}
		crashed := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Name(i) != leader })
		c.Crash(crashed)
		time.Sleep(10 * time.Second)
		h := health((crashed + 1) % 3)
		if h.Healthy != 2 || h.Margin != 0 || h.Leader != leader {
			t.Errorf("after a crash: got %+v, want two healthy voters", h)
		}
		if s := h.Servers[crashed]; s.Fit || s.Contact < 5000 || s.Silent < 5000 || s.Healthy != 0 {
			t.Errorf("got crashed member %+v, want it unhealthy", s)
		}
	})
}

// A new leader has not been contacted by any member yet, so it uses the time of its election as the
// last contact. A crashed member must still be reported as unhealthy.
func TestNewLeaderReportsCrashedMemberUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		h, err := c.Server(0).Health(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		crashed := slices.IndexFunc(h.Servers, func(s lockd.ServerHealth) bool { return s.Name == h.Leader })
		c.Crash(crashed)
		if h, err = c.Server((crashed + 1) % 3).Health(t.Context()); err != nil ||
			h.Healthy != 2 || h.Servers[crashed].Fit {
			t.Errorf("first report after the leader crashed: got %+v, %v; want two healthy voters", h, err)
		}
	})
}

// Before a new leader removes a live member, it checks that a quorum remains. It must not count a
// crashed member toward that quorum, or the cluster would become unavailable.
func TestNewLeaderProtectsQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3)
		h, err := c.Server(0).Health(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		oldLeader := slices.IndexFunc(h.Servers, func(s lockd.ServerHealth) bool { return s.Name == h.Leader })
		newLeader := (oldLeader + 1) % 3
		c.Crash((oldLeader + 2) % 3)
		if _, err := c.Server(oldLeader).Execute(t.Context(),
			lockd.ClusterCommand{Kind: lockd.CommandTransfer, Node: c.Name(newLeader)}); err != nil {
			t.Fatal(err)
		}
		remove := lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: c.Name(oldLeader)}
		_, err = c.Server(oldLeader).Execute(t.Context(), remove)
		if err == nil || !strings.Contains(err.Error(), "use --force") {
			t.Errorf("removing one of the two live nodes: got %v, want a quorum error", err)
		}
	})
}
