package membership_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/membership"
)

// A testCluster runs gossip nodes on an in-memory network.
type testCluster struct {
	t   *testing.T
	net *fakenet.Network
}

// A testNode is a running Gossip that records its events.
type testNode struct {
	*membership.Gossip
	t    *testing.T
	host string
	stop context.CancelFunc
	done chan error

	mu         sync.Mutex // guards the fields below
	suspects   []string
	rejections []membership.Rejection
	failures   []string // names of members that were reported as failed
}

func host(i int) string { return fmt.Sprintf("10.0.0.%d", i) }

// start runs node i with nodes 1 to i-1 as seeds.
func (c *testCluster) start(i int, options ...func(*membership.Options)) *testNode {
	c.t.Helper()
	h := c.net.Host(host(i))
	m := &testNode{t: c.t, host: host(i), done: make(chan error, 1)}
	packets, err := h.ListenPacket(":7402")
	if err != nil {
		c.t.Fatal(err)
	}
	streams, err := h.Listen(":7402")
	if err != nil {
		c.t.Fatal(err)
	}
	o := membership.Options{
		Self: membership.Meta{
			Peer: membership.Peer{
				Node:        uint64(i),
				Incarnation: 1,
			},
			Cluster:   membership.ClusterID{7},
			Name:      fmt.Sprintf("n%d", i),
			Raft:      host(i) + ":7401",
			FormatMin: 1,
			FormatMax: 2,
		},
		ClusterName: "test", Packets: packets, Streams: streams, Dial: h.Dial, Logger: slog.New(slog.DiscardHandler),
	}
	for j := 1; j < i; j++ {
		seed, err := membership.ParseSeed(host(j))
		if err != nil {
			c.t.Fatal(err)
		}
		o.Seeds = append(o.Seeds, seed)
	}
	o.Events = membership.Events{
		Suspect: func(s membership.Member) { m.withLock(func() { m.suspects = append(m.suspects, s.Name) }) },
		Refused: func(r membership.Rejection) { m.withLock(func() { m.rejections = append(m.rejections, r) }) },
		Changed: func() {
			for _, other := range m.Members() {
				if other.Status == membership.Failed {
					m.withLock(func() { m.failures = append(m.failures, other.Name) })
				}
			}
		},
	}
	for _, f := range options {
		f(&o)
	}
	if m.Gossip, err = membership.New(o); err != nil {
		c.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(c.t.Context())
	m.stop = stop
	go func() { m.done <- m.Run(ctx) }()
	return m
}

func (m *testNode) withLock(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// leave stops the node gracefully.
func (m *testNode) leave() {
	m.t.Helper()
	m.stop()
	if err := <-m.done; err != nil {
		m.t.Errorf("%s: %v", m.host, err)
	}
}

// crash stops a node while it is partitioned from the others, so that they do not receive its leave
// message.
func (c *testCluster) crash(m *testNode, others ...*testNode) {
	for _, o := range others {
		c.net.Cut(m.host, o.host)
	}
	m.leave()
	for _, o := range others {
		c.net.Heal(m.host, o.host)
	}
}

func (m *testNode) suspected() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.suspects)
}

func (m *testNode) rejectionReasons() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var reasons []string
	for _, r := range m.rejections {
		reasons = append(reasons, r.Reason.Error())
	}
	return strings.Join(reasons, "\n")
}

// view returns the node's member list in the form "n1 alive, n2 failed".
func (m *testNode) view() string {
	var list []string
	for _, o := range m.Members() {
		list = append(list, o.Name+" "+o.Status.String())
	}
	return strings.Join(list, ", ")
}

// checkViewAfter waits for delay and then checks each node's member list.
func checkViewAfter(t *testing.T, delay time.Duration, view string, members ...*testNode) {
	t.Helper()
	time.Sleep(delay)
	synctest.Wait()
	for _, m := range members {
		if got := m.view(); got != view {
			t.Errorf("%s: got members %s, want %s", m.host, got, view)
		}
	}
}

func runCluster(t *testing.T, f func(t *testing.T, c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, &testCluster{t, fakenet.New()})
		// memberlist's last probes finish several seconds after shutdown.
		time.Sleep(time.Minute)
	})
}

// TestJoinSeesLatestMetadata changes the metadata of a node whose event handler is blocked.
func TestJoinSeesLatestMetadata(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		unblock := make(chan struct{})
		n1 := c.start(1, func(o *membership.Options) { o.Events.Changed = func() { <-unblock } })
		synctest.Wait()
		if err := n1.SetSelf(func(m *membership.Meta) { m.Zone = "east" }); err != nil {
			t.Error(err)
		}
		n2 := c.start(2)
		checkViewAfter(t, time.Second, "n1 alive, n2 alive", n2)
		if got := n2.Members()[0].Zone; got != "east" {
			t.Errorf("n2 sees n1 in zone %q, want east", got)
		}
		close(unblock)
		n1.leave()
		n2.leave()
		time.Sleep(time.Minute)
		if err := n1.SetSelf(func(m *membership.Meta) { m.Zone = "west" }); err != nil {
			t.Errorf("SetSelf after Run has returned: %v", err)
		}
	})
}

func TestMembersFindEachOther(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2, n3 := c.start(1), c.start(2), c.start(3)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		if err := n2.SetSelf(func(m *membership.Meta) { m.Zone, m.LowDisk = "east", true }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if m := n3.Members()[1]; m.Zone != "east" || !m.LowDisk || m.Raft != "10.0.0.2:7401" ||
			m.Address.String() != "10.0.0.2:7402" {
			t.Errorf("n3 has member %+v, want the updated metadata and the addresses of n2", m)
		}
		if err := n2.SetSelf(func(m *membership.Meta) { m.Zone = strings.Repeat("x", 32) }); err == nil {
			t.Error("SetSelf accepted oversized metadata")
		}
		for _, m := range []*testNode{n1, n2, n3} {
			m.leave()
		}
	})
}

func TestGracefulLeave(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2, n3 := c.start(1), c.start(2), c.start(3)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		n3.leave()
		checkViewAfter(t, 500*time.Millisecond, "n1 alive, n2 alive, n3 left", n1, n2)
		if suspects := append(n1.suspected(), n2.suspected()...); len(suspects) > 0 {
			t.Errorf("got suspects %v, want none", suspects)
		}
		n1.leave()
		n2.leave()
	})
}

// TestMemberRestartsAtNewAddress checks that a crashed node can rejoin from a new address once its
// old address has timed out. Until then, any rejection that mentions a copied data directory must
// also mention that the node may have moved.
func TestMemberRestartsAtNewAddress(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2, n3 := c.start(1), c.start(2), c.start(3)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		c.crash(n3, n1, n2)
		movedNode := c.start(4, func(o *membership.Options) { o.Self.Peer.Node, o.Self.Name = 3, "n3" })
		checkViewAfter(t, 30*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, movedNode)
		for _, m := range []*testNode{n1, n2, movedNode} {
			if addr := m.Members()[2].Address.Addr().String(); addr != host(4) {
				t.Errorf("%s has n3 at %s, want its new address", m.host, addr)
			}
			if reasons := m.rejectionReasons(); strings.Contains(reasons, "copy") &&
				!strings.Contains(reasons, "moved") {
				t.Errorf("%s: rejection %q mentions a copy but not a move", m.host, reasons)
			}
			m.leave()
		}
	})
}

// TestGracefulLeaveLogsNoWarning checks that a node logs no failure to leave if the other node
// receives its leave message.
func TestGracefulLeaveLogsNoWarning(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		var log bytes.Buffer
		n1 := c.start(1)
		n2 := c.start(2, func(o *membership.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive", n1, n2)
		n2.leave()
		checkViewAfter(t, time.Second, "n1 alive, n2 left", n1)
		if strings.Contains(log.String(), "leave broadcast") {
			t.Errorf("unexpected log output: %s", &log)
		}
		n1.leave()
	})
}

// TestMemberIsSuspectedAndFails checks that a member is suspected before it is declared failed.
// memberlist reports suspicions only in its log, so this test also detects a change in the wording
// of those messages.
func TestMemberIsSuspectedAndFails(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2, n3 := c.start(1), c.start(2), c.start(3)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		c.net.Cut(n3.host, n1.host)
		c.net.Cut(n3.host, n2.host)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if suspects := append(
			n1.suspected(),
			n2.suspected()...); !slices.Contains(suspects, "n3") ||
			n1.view() != "n1 alive, n2 alive, n3 alive" {
			t.Errorf("got suspects %v and members %s, want n3 suspected but still alive", suspects, n1.view())
		}
		checkViewAfter(t, 6*time.Second, "n1 alive, n2 alive, n3 failed", n1, n2)
		if c := n1.Counts(); c.Suspicions+n2.Counts().Suspicions == 0 || c.Failures != 1 || c.Refutations != 0 {
			t.Errorf("n1: got counts %+v, want a suspicion, 1 failure and no refutations", c)
		}
		c.net.Heal(n3.host, n1.host)
		c.net.Heal(n3.host, n2.host)
		checkViewAfter(t, 20*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		if c := n3.Counts(); c.Refutations == 0 {
			t.Errorf("n3: got counts %+v after rejoining, want a refutation", c)
		}
		for _, m := range []*testNode{n3, n1, n2} {
			m.leave()
		}
	})
}

// TestLongPartitionHeals covers a partition that memberlist cannot heal by itself, because both
// sides have discarded their dead members.
func TestLongPartitionHeals(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		seed, err := membership.ParseSeed(host(6))
		if err != nil {
			t.Fatal(err)
		}
		withSeed := func(o *membership.Options) { o.Seeds = []membership.Seed{seed} }
		n6 := c.start(6, withSeed)
		var nodes []*testNode
		for i := range 5 {
			nodes = append(nodes, c.start(i+1, withSeed))
		}
		// A broadcast can miss a node, so wait for the full state sync, which runs every 15 s.
		time.Sleep(time.Minute)
		n6.leave() // no seed is reachable from here on
		const converged = "n1 alive, n2 alive, n3 alive, n4 alive, n5 alive, n6 left"
		checkViewAfter(t, 10*time.Second, converged, nodes...)
		for _, m := range nodes[:2] {
			for _, o := range nodes[2:] {
				c.net.Cut(m.host, o.host)
			}
		}
		checkViewAfter(t, 5*time.Minute, "n1 alive, n2 alive, n3 failed, n4 failed, n5 failed, n6 left", nodes[:2]...)
		checkViewAfter(t, 0, "n1 failed, n2 failed, n3 alive, n4 alive, n5 alive, n6 left", nodes[2:]...)
		for _, m := range nodes[:2] {
			for _, o := range nodes[2:] {
				c.net.Heal(m.host, o.host)
			}
		}
		checkViewAfter(t, 30*time.Second, converged, nodes...)
		for _, m := range nodes {
			m.leave()
		}
	})
}

func TestFullClusterRestart(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2, n3 := c.start(1), c.start(2), c.start(3)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		for _, m := range []*testNode{n1, n2, n3} {
			c.crash(m, slices.DeleteFunc([]*testNode{n1, n2, n3}, func(o *testNode) bool { return o == m })...)
		}
		n3, n1, n2 = c.start(3), c.start(1), c.start(2)
		checkViewAfter(t, 30*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		for _, m := range []*testNode{n1, n2, n3} {
			m.leave()
		}
	})
}

func TestIncompatibleNodesRejectEachOther(t *testing.T) {
	for name, test := range map[string]struct {
		change         func(*membership.Options)
		wantN1, wantN2 string
	}{
		"cluster": {
			func(o *membership.Options) { o.Self.Cluster = membership.ClusterID{8} },
			"peer belongs to cluster 08", "peer belongs to cluster 07",
		},
		"formats": {
			func(o *membership.Options) { o.Self.FormatMin, o.Self.FormatMax, o.Self.Build = 3, 4, "v9" },
			"supports formats 3 to 4", "supports formats 1 to 2",
		},
		"cluster name": {
			func(o *membership.Options) { o.ClusterName = "other" },
			`peer uses gossip label "lockd/other", but this node's cluster name is "test"`,
			"different gossip key or cluster name",
		},
		"key": {
			func(o *membership.Options) { o.Keyring = newKeyring(t, membership.NewKey()) },
			"peer encrypts gossip, but this node has no gossip key",
			"peer does not encrypt gossip, but this node uses gossip key",
		},
		"loopback": {
			func(o *membership.Options) { o.Advertise = netip.MustParseAddrPort("127.0.0.1:7402") },
			"is a loopback address", "is a loopback address",
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(t *testing.T, c *testCluster) {
				n1, n2 := c.start(1), c.start(2, test.change)
				checkViewAfter(t, 20*time.Second, "n1 alive", n1)
				checkViewAfter(t, 0, "n2 alive", n2)
				if got := n1.rejectionReasons(); !strings.Contains(got, test.wantN1) {
					t.Errorf("n1: got rejections %q, want %q", got, test.wantN1)
				}
				if got := n2.rejectionReasons(); !strings.Contains(got, test.wantN2) {
					t.Errorf("n2: got rejections %q, want %q", got, test.wantN2)
				}
				n1.leave()
				n2.leave()
			})
		})
	}
}

// TestRejectionIsReportedOnce checks that repeated join attempts do not repeat the Refused event.
func TestRejectionIsReportedOnce(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1 := c.start(1)
		n2 := c.start(2, func(o *membership.Options) { o.Self.Cluster = membership.ClusterID{8} })
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		for _, m := range []*testNode{n1, n2} {
			if got := m.rejectionReasons(); got == "" || strings.Contains(got, "\n") {
				t.Errorf("%s: got rejections %q, want exactly one", m.host, got)
			}
		}
		n1.leave()
		n2.leave()
	})
}

func TestNewValidatesOptions(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		h := c.net.Host(host(1))
		packets, err := h.ListenPacket(":7402")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = packets.Close() }()
		valid := membership.Options{ClusterName: "c", Packets: packets}
		for want, change := range map[string]func(*membership.Options){
			"unknown gossip profile":   func(o *membership.Options) { o.Profile = "slow" },
			"cluster name must be":     func(o *membership.Options) { o.ClusterName = "" },
			"the maximum is 63":        func(o *membership.Options) { o.Self.Name = strings.Repeat("n", 64) },
			"set an advertise address": func(o *membership.Options) { o.Packets = wildcardConn{packets} },
		} {
			o := valid
			change(&o)
			if _, err := membership.New(o); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		if _, err := membership.New(valid); err != nil {
			t.Error(err)
		}
	})
}

// wildcardConn is a socket that reports a wildcard listen address.
type wildcardConn struct{ net.PacketConn }

func (wildcardConn) LocalAddr() net.Addr { return fakenet.Addr("0.0.0.0:7402") }
