package lockd_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// simCluster runs nodes on a fake network in a synctest bubble. Each node has its own host, and by
// default the nodes discover each other via gossip.
type simCluster struct {
	*testcluster.Cluster
	t *testing.T
}

// hostIP returns the host of node i. It is an IP address because gossip does not advertise host
// names.
func hostIP(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

func withSimCluster(t *testing.T, f func(t *testing.T, sim *simCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim := &simCluster{testcluster.NewBubble(t), t}
		defer time.Sleep(time.Minute) // let memberlist's last probes time out
		defer sim.CrashAll()
		f(t, sim)
	})
}

// add creates the next node without starting it. Its seeds are the nodes that were added earlier.
func (sim *simCluster) add(options ...func(c *lockd.Config)) *testcluster.Node {
	i := len(sim.Nodes)
	n := sim.Add(hostIP(i))
	n.Config.ListenGossip = hostIP(i) + ":7402"
	for j := range max(i, 1) {
		n.Config.Join = append(n.Config.Join, hostIP(j))
	}
	for _, f := range options {
		f(&n.Config)
	}
	return n
}

// bootstrap starts three nodes with BootstrapExpect, and waits until they have formed a cluster.
func (sim *simCluster) bootstrap(options ...func(c *lockd.Config)) {
	sim.t.Helper()
	for range 3 {
		sim.add(append(options, bootstrapExpect(3))...).Start()
	}
	sim.awaitMembers("n1 n2 n3", sim.Nodes...)
}

func (sim *simCluster) status(n *testcluster.Node) lockd.NodeStatus {
	sim.t.Helper()
	s, err := n.Status(sim.t.Context())
	if err != nil {
		sim.t.Fatalf("%s: %v", n.Config.Name, err)
	}
	return s
}

// members returns a node's view of the membership. Learners are in parentheses, for example "n1 n2
// n3 (n4)".
func (sim *simCluster) members(n *testcluster.Node) string {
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
func (sim *simCluster) awaitMembers(want string, nodes ...*testcluster.Node) {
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
					n.Config.Name, s.Role, got, s.Leader, s.Cluster)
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
	for _, n := range sim.Nodes {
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
			sim.add(bootstrapExpect(5)).Start()
		}
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.Nodes...)
		if c := sim.clusters(); len(c) != 1 {
			t.Errorf("got clusters %v, want one", c)
		}
		sim.Nodes[2].Crash()
		sim.Nodes[2].Start()
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.Nodes...)
	})
}

func TestInitCreatesClusterAndOthersJoin(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		for range 5 {
			sim.add().Start()
		}
		time.Sleep(5 * time.Second)
		if c := sim.clusters(); len(c) != 0 {
			t.Fatalf("got clusters %v before Init, want none", c)
		}
		if err := sim.Nodes[1].Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n1 n2 n3 n4 n5", sim.Nodes...)
		for _, n := range sim.Nodes {
			if err := n.Init(t.Context()); err == nil ||
				!strings.Contains(err.Error(), "already belongs to a cluster") {
				t.Errorf("second Init on %s: got %v, want an error that the cluster exists", n.Config.Name, err)
			}
		}
		learner := sim.add(func(c *lockd.Config) { c.NonVoter = true })
		learner.Start()
		sim.awaitMembers("n1 n2 n3 n4 n5 (n6)", sim.Nodes...)
		time.Sleep(time.Minute)
		sim.awaitMembers("n1 n2 n3 n4 n5 (n6)", sim.Nodes...)
	})
}

func TestRacingStartsFormOneCluster(t *testing.T) {
	rounds := 20
	if tier.Short() {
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
				for i, node := range sim.Nodes {
					node.Start()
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
							sim.Nodes[0].Crash()
							sim.Nodes[0].Start()
						}
					}
				}
				if n == size {
					sim.awaitMembers("n1 n2 n3", sim.Nodes...)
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
		sim.bootstrap()
		execute := func(i int, kind lockd.CommandKind, node string) error {
			result, err := sim.Nodes[i].Execute(t.Context(), lockd.ClusterCommand{Kind: kind, Node: node})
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
		if err := execute(0, lockd.CommandRemove, "n9"); !errors.Is(err, lockd.ErrNode) ||
			!strings.Contains(fmt.Sprint(err), "members are n1, n2, n3") {
			t.Errorf("removing an unknown node: got %v, want ErrNode", err)
		}
		sim.add().Start()
		sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
		if err := execute(0, lockd.CommandDemote, "n2"); err != nil {
			t.Fatal(err)
		}
		if err := execute(1, lockd.CommandPromote, "n2"); err != nil {
			t.Fatal(err)
		}
		if err := execute(3, lockd.CommandRemove, "n1"); err != nil {
			t.Fatal(err)
		}
		sim.awaitMembers("n2 n3 n4", sim.Nodes[1:]...)
		time.Sleep(time.Minute) // the removed node must not rejoin
		sim.awaitMembers("n2 n3 n4", sim.Nodes[1:]...)
		if _, err := sim.Nodes[0].Health(t.Context()); err == nil ||
			!strings.Contains(err.Error(), removedText) {
			t.Errorf("Health on the removed node: got %v, want a removal error", err)
		}
		sim.Nodes[0].Crash()
		sim.Nodes[1].Crash()
		time.Sleep(5 * time.Second)
		if err := execute(2, lockd.CommandRemove, "n3"); err == nil ||
			!strings.Contains(err.Error(), "2 of 3 voters are healthy, 2 required") {
			t.Errorf("removal that would lose the quorum: got %v, want a quorum error", err)
		}
		if err := execute(2, lockd.CommandRemove, "n2"); err != nil {
			t.Error(err)
		}
		sim.awaitMembers("n3 n4", sim.Nodes[2:]...)
	})
}
