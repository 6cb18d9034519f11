package lockd_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// simCluster runs nodes on a fake network in a synctest bubble. Each node has its own host, and by
// default the nodes discover each other via gossip.
type simCluster struct {
	t     *testing.T
	net   *fakenet.Network
	nodes []*simNode
}

type simNode struct {
	config  lockd.Config
	server  *lockd.Server
	stop    context.CancelFunc
	runErr  chan error
	failure error // unexpected error from Run
}

// hostIP returns the host of node i. It is an IP address because gossip does not advertise host
// names.
func hostIP(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

func withSimCluster(t *testing.T, f func(t *testing.T, sim *simCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim := &simCluster{t: t, net: fakenet.New()}
		defer time.Sleep(time.Minute) // let memberlist's last probes time out
		defer sim.close()
		f(t, sim)
	})
}

// add creates the next node without starting it. Its seeds are the nodes that were added earlier.
func (sim *simCluster) add(options ...func(c *lockd.Config)) *simNode {
	i := len(sim.nodes)
	c := testcluster.HostConfig(sim.net, hostIP(i))
	c.Name, c.ListenGossip = fmt.Sprintf("n%d", i+1), hostIP(i)+":7402"
	c.Memory, c.Disk, c.TokenFloor = true, &lockd.MemoryDisk{}, 1<<30
	for j := range max(i, 1) {
		c.Join = append(c.Join, hostIP(j))
	}
	if os.Getenv("LOCKD_LOG") != "" {
		c.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("me", c.Name)
	}
	for _, f := range options {
		f(&c)
	}
	n := &simNode{config: c}
	sim.nodes = append(sim.nodes, n)
	return n
}

func (sim *simCluster) run(n *simNode) {
	sim.t.Helper()
	var err error
	if n.server, err = lockd.New(n.config); err != nil {
		sim.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(sim.t.Context())
	n.stop, n.runErr = stop, make(chan error, 1)
	go func() { n.runErr <- n.server.Run(ctx) }()
}

func (n *simNode) crash() {
	if n.stop == nil {
		return
	}
	_ = n.server.Close()
	if err := <-n.runErr; err != nil && !errors.Is(err, lockd.ErrClosed) {
		n.failure = err
	}
	n.stop()
	n.stop = nil
}

func (sim *simCluster) close() {
	var wg sync.WaitGroup
	for _, n := range sim.nodes {
		wg.Go(n.crash)
	}
	wg.Wait()
	for _, n := range sim.nodes {
		if n.failure != nil {
			sim.t.Errorf("%s: %v", n.config.Name, n.failure)
		}
	}
}

func (sim *simCluster) status(n *simNode) lockd.NodeStatus {
	sim.t.Helper()
	s, err := n.server.Status(sim.t.Context())
	if err != nil {
		sim.t.Fatalf("%s: %v", n.config.Name, err)
	}
	return s
}

// members returns a node's view of the membership. Learners are in parentheses, for example "n1 n2
// n3 (n4)".
func (sim *simCluster) members(n *simNode) string {
	var list []string
	for _, s := range sim.status(n).Nodes {
		if name := s.Name; s.Voter {
			list = append(list, name)
		} else {
			list = append(list, "("+name+")")
		}
	}
	slices.SortFunc(list, func(a, b string) int {
		return strings.Compare(strings.Trim(a, "()"), strings.Trim(b, "()"))
	})
	return strings.Join(list, " ")
}

// awaitMembers waits until the given nodes have a leader, belong to the same cluster, and report
// the wanted members.
func (sim *simCluster) awaitMembers(want string, nodes ...*simNode) {
	sim.t.Helper()
	var problems string
	for range 600 {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		problems = ""
		cluster := ""
		for _, n := range nodes {
			s := sim.status(n)
			if got := sim.members(n); got != want || s.Leader == "" || cluster != "" && s.Cluster != cluster {
				problems += fmt.Sprintf("%s: role %s, members %q, leader %q, cluster %s\n",
					n.config.Name, s.Role, got, s.Leader, s.Cluster)
			}
			cluster = s.Cluster
		}
		if problems == "" {
			return
		}
	}
	sim.t.Fatalf("timed out waiting for members %s:\n%s", want, problems)
}

// clusters returns the distinct cluster IDs of the nodes.
func (sim *simCluster) clusters() (list []string) {
	for _, n := range sim.nodes {
		if c := sim.status(n).Cluster; c != "" && !slices.Contains(list, c) {
			list = append(list, c)
		}
	}
	return list
}

func bootstrapExpect(n int) func(*lockd.Config) {
	return func(c *lockd.Config) { c.BootstrapExpect = n }
}

func TestBootstrapExpectWithFiveNodes(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 5 {
			sim.run(sim.add(bootstrapExpect(5)))
		}
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.nodes...)
		if c := sim.clusters(); len(c) != 1 {
			t.Errorf("got clusters %v, want one", c)
		}
		sim.nodes[2].crash()
		sim.run(sim.nodes[2])
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.nodes...)
	})
}

func TestInitCreatesClusterAndOthersJoin(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 5 {
			sim.run(sim.add())
		}
		time.Sleep(5 * time.Second)
		if c := sim.clusters(); len(c) != 0 {
			t.Fatalf("got clusters %v before Init, want none", c)
		}
		if err := sim.nodes[1].server.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.nodes...)
		for _, n := range sim.nodes {
			if err := n.server.Init(t.Context()); err == nil ||
				!strings.Contains(err.Error(), "already belongs to a cluster") {
				t.Errorf("second Init on %s: got %v, want an error that the cluster exists", n.config.Name, err)
			}
		}
		learner := sim.add(func(c *lockd.Config) { c.NonVoter = true })
		sim.run(learner)
		sim.awaitMembers("n1 n2 n3 n4 n5 (n6)", sim.nodes...)
		time.Sleep(time.Minute)
		sim.awaitMembers("n1 n2 n3 n4 n5 (n6)", sim.nodes...)
	})
}

func TestRacingStartsFormOneCluster(t *testing.T) {
	rounds := 20
	if testing.Short() {
		rounds = 4
	}
	for round := range rounds {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				const size = 3
				n := size + round%3 // nodes beyond the expected number join later
				for range n {
					sim.add(bootstrapExpect(size),
						func(c *lockd.Config) { c.Join = []string{hostIP(0), hostIP(1), hostIP(n - 1)} })
				}
				for i, node := range sim.nodes {
					sim.run(node)
					switch round % 4 {
					case 1:
						time.Sleep(time.Duration(round*137%1500) * time.Millisecond)
					case 2:
						if i == size-1 {
							time.Sleep(time.Second)
						}
					case 3:
						if i == 1 { // crash a node during the bootstrap
							time.Sleep(time.Duration(round*211%2500) * time.Millisecond)
							sim.nodes[0].crash()
							sim.run(sim.nodes[0])
						}
					}
				}
				if n == size {
					sim.awaitMembers("n1 n2 n3", sim.nodes...)
				}
				for range 20 {
					time.Sleep(time.Second)
					if c := sim.clusters(); len(c) > 1 {
						t.Fatalf("got clusters %v, want at most one", c)
					}
				}
			})
		})
	}
}

func TestClusterCommands(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 3 {
			sim.run(sim.add(bootstrapExpect(3)))
		}
		sim.awaitMembers("n1 n2 n3", sim.nodes...)
		execute := func(i int, kind lockd.CommandKind, node string) error {
			result, err := sim.nodes[i].server.Execute(t.Context(), lockd.ClusterCommand{Kind: kind, Node: node})
			if err == nil && result == "" {
				t.Errorf("%s %s: got an empty result", kind, node)
			}
			return err
		}
		for i := range 3 { // includes commands sent via followers
			if err := execute(i, lockd.CommandTransfer, fmt.Sprintf("n%d", (i+1)%3+1)); err != nil {
				t.Fatal(err)
			}
		}
		if err := execute(0, lockd.CommandRemove, "n9"); !errors.Is(err, lockd.ErrNode) &&
			!strings.Contains(fmt.Sprint(err), "members are n1, n2, n3") {
			t.Errorf("removing an unknown node: got %v, want ErrNode", err)
		}
		sim.run(sim.add())
		sim.awaitMembers("n1 n2 n3 n4", sim.nodes...)
		if err := execute(0, lockd.CommandDemote, "n2"); err != nil {
			t.Fatal(err)
		}
		if err := execute(1, lockd.CommandPromote, "n2"); err != nil {
			t.Fatal(err)
		}
		if err := execute(3, lockd.CommandRemove, "n1"); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n2 n3 n4", sim.nodes[1:]...)
		time.Sleep(time.Minute) // the removed node must not rejoin
		sim.awaitMembers("n2 n3 n4", sim.nodes[1:]...)
		if _, err := sim.nodes[0].server.Health(t.Context()); err == nil ||
			!strings.Contains(err.Error(), lockd.RemovedText) {
			t.Errorf("Health on the removed node: got %v, want a removal error", err)
		}
		sim.nodes[0].crash()
		sim.nodes[1].crash()
		time.Sleep(5 * time.Second)
		if err := execute(2, lockd.CommandRemove, "n3"); err == nil ||
			!strings.Contains(err.Error(), "2 of 3 voters are healthy, 2 required") {
			t.Errorf("removal that would lose the quorum: got %v, want a quorum error", err)
		}
		if err := execute(2, lockd.CommandRemove, "n2"); err != nil {
			t.Error(err)
		}
		sim.awaitMembers("n3 n4", sim.nodes[2:]...)
	})
}
