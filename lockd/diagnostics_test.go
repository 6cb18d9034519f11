package lockd_test

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestDiagnose checks the report on the host and on every peer, including a crashed one.
func TestDiagnose(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dirs := []string{}
	c := testcluster.Start(t, 3, func(_ int, c *lockd.Config) { dirs = append(dirs, c.DataDir) })
	got, err := c.Server(0).Diagnose(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got.Node != c.Name(0) || !got.Joined || got.Listens != c.Addresses(0) || got.Election == 0 ||
		got.Version == "" || len(got.Peers) != 2 {
		t.Errorf("got %+v, want a report of n1 with two peers", got)
	}
	if d := got.Host.Disk; d.Path != dirs[0] || d.Error != "" || d.Records != 100 ||
		d.P50 <= 0 || d.P99 < d.P50 || d.Max < d.P99 || d.Mark == 0 {
		t.Errorf("got disk check %+v, want 100 records written to the data directory", d)
	}
	for i, p := range got.Peers {
		if p.Name != c.Name(i+1) || p.RaftError+p.ClientError+p.UDPError+p.TCPError != "" || p.Version != got.Version {
			t.Errorf("got peer %+v, want a reachable peer with the same version", p)
		}
		if clock := p.Clock; !clock.Known || clock.Ahead.Abs() > clock.Uncertainty ||
			math.Abs(clock.Faster) > clock.Uncertain {
			t.Errorf("clock check of %s, which shares this clock: got %+v, want no offset or drift", p.Name, clock)
		}
	}
	if leftovers, err := filepath.Glob(filepath.Join(dirs[0], ".*")); err != nil || len(leftovers) > 0 {
		t.Errorf("got leftover files %v, %v; want none", leftovers, err)
	}
	c.Crash(2)
	if got, err = c.Server(0).Diagnose(t.Context()); err != nil || got.Peers[0].RaftError != "" ||
		got.Peers[1].RaftError == "" || got.Peers[1].ClientError == "" {
		t.Errorf("after crashing n3: got %+v, %v; want errors only for n3", got, err)
	}
}

// TestDiagnoseProbesGossipPorts checks that the report shows the gossip ports of a crashed node as
// unreachable.
func TestDiagnoseProbesGossipPorts(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap()
		diagnose := func() *lockd.Diagnostics {
			t.Helper()
			c, err := sim.Nodes[0].Diagnose(t.Context())
			if err != nil || len(c.Peers) != 2 || c.Host.Disk.Path != "" {
				t.Fatalf("got %+v, %v; want two peers and no disk check", c, err)
			}
			return c
		}
		for _, p := range diagnose().Peers {
			if p.Gossip == "" || p.RaftError+p.ClientError+p.UDPError+p.TCPError != "" || !p.Clock.Known {
				t.Errorf("got peer %+v, want all ports reachable", p)
			}
		}
		sim.Nodes[2].Crash()
		if p := diagnose().Peers; p[0].UDPError+p[0].TCPError != "" || p[1].UDPError == "" ||
			p[1].TCPError == "" || p[1].RaftError == "" {
			t.Errorf("after crashing n3: got %+v, want errors only for n3", p)
		}
	})
}

// TestDiagnoseBeforeJoin checks that a node without a cluster reports on the nodes that it has
// discovered.
func TestDiagnoseBeforeJoin(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.add().Start()
		sim.add().Start()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		c, err := sim.Nodes[0].Diagnose(t.Context())
		if err != nil || c.Joined || len(c.Peers) != 1 || c.Peers[0].Name != "n2" ||
			c.Peers[0].RaftError+c.Peers[0].UDPError != "" || c.Peers[0].Clock.Known {
			t.Errorf("got %+v, %v; want n2 reachable, without a clock check", c, err)
		}
	})
}

// TestCheckHostWithMissingDirectory checks that CheckHost uses the nearest existing ancestor and
// creates no directory.
func TestCheckHostWithMissingDirectory(t *testing.T) {
	t.Parallel()
	ancestor := t.TempDir()
	h := lockd.CheckHost(t.Context(), filepath.Join(ancestor, "data", "n1"))
	if h.Disk.Path != ancestor || h.Disk.Error != "" || h.Disk.Records == 0 || h.Processors == 0 ||
		h.Parallel == 0 || h.ClockError != "" {
		t.Errorf("got %+v, want a successful check of %s", h, ancestor)
	}
	if leftovers, err := os.ReadDir(ancestor); err != nil || len(leftovers) > 0 {
		t.Errorf("got leftover files %v, %v; want none", leftovers, err)
	}
}
