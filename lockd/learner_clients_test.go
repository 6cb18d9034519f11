package lockd_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// countingDialer counts the connections that clients make.
type countingDialer struct {
	dial func(ctx context.Context, address string) (net.Conn, error)

	mu    sync.Mutex // guards the fields below
	open  map[string]int
	dials int // connections made since the last takeDials
}

func (d *countingDialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	d.count(address, 1)
	return &countedConn{Conn: conn, onClose: sync.OnceFunc(func() { d.count(address, -1) })}, nil
}

func (d *countingDialer) count(address string, delta int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[address] += delta
	d.dials += max(delta, 0)
}

// takeDials returns the number of connections made since the last call.
func (d *countingDialer) takeDials() (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, d.dials = d.dials, 0
	return n
}

// openConns returns the number of open connections to each node.
func (d *countingDialer) openConns(nodes ...*testcluster.Node) (list []int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range nodes {
		list = append(list, d.open[n.Config.ListenClient])
	}
	return list
}

type countedConn struct {
	net.Conn
	onClose func()
}

func (c *countedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

const (
	numClients    = 40
	rebalanceTime = 90 * time.Second // time for clients to return to a learner that has recovered
)

// learnerFixture is a cluster of three voters and two learners, with clients that prefer learners
// and hold one lock each.
type learnerFixture struct {
	*simCluster
	learners []*testcluster.Node
	leader   *testcluster.Node
	dialer   *countingDialer
	locks    []*client.Lock
}

func withLearners(t *testing.T, f func(t *testing.T, c *learnerFixture)) {
	t.Helper()
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		sim.bootstrap()
		for range 2 {
			sim.add(func(c *lockd.Config) { c.NonVoter = true }).Start()
		}
		sim.awaitMembers("n1 n2 n3 (n4) (n5)", sim.Nodes...)
		c := &learnerFixture{
			simCluster: sim, learners: sim.Nodes[3:], leader: sim.Nodes[sim.MustLeader()],
			dialer: &countingDialer{dial: sim.Net.Host("clients").Dial, open: map[string]int{}},
		}
		for i := range numClients {
			cl := c.client(sim.Nodes[i%len(sim.Nodes)])
			defer func() { _ = cl.Close(t.Context()) }() // the lock need not be released
			l, err := cl.Lock(t.Context(), fmt.Sprint("held/", i))
			if err != nil {
				t.Fatal(err)
			}
			c.locks = append(c.locks, l)
		}
		c.checkBalanced(0)
		f(t, c)
	})
}

// client returns a client with a single initial endpoint.
func (c *learnerFixture) client(endpoint *testcluster.Node) *client.Client {
	c.t.Helper()
	cl, err := client.New(
		client.Config{
			Endpoints: []string{endpoint.Config.ListenClient},
			Dial:      c.dialer.Dial,
			Prefer:    client.PreferLearners,
		},
	)
	if err != nil {
		c.t.Fatal(err)
	}
	return cl
}

// connsAfter sleeps for d, checks that no lock was lost, and returns the number of connections to
// each node.
func (c *learnerFixture) connsAfter(d time.Duration, nodes ...*testcluster.Node) []int {
	c.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	for _, l := range c.locks {
		if err := l.Err(); err != nil {
			c.t.Fatalf("%s: %v", l.Name(), err)
		}
	}
	return c.dialer.openConns(nodes...)
}

// checkBalanced checks that the clients are spread over both learners after a delay.
func (c *learnerFixture) checkBalanced(delay time.Duration) {
	c.t.Helper()
	if conns := c.connsAfter(delay, c.learners...); conns[0]+conns[1] != numClients ||
		min(conns[0], conns[1]) < numClients/6 {
		c.t.Errorf("learners have %v connections, want %d spread over both", conns, numClients)
	}
}

// TestClientsRebalanceAcrossLearners stops both learners in turn and restarts them. No lock may be
// lost, no client may connect to the leader, and each learner must regain its share of the clients.
func TestClientsRebalanceAcrossLearners(t *testing.T) {
	tier.Full(t)
	withLearners(t, func(t *testing.T, c *learnerFixture) {
		first, second := c.learners[0], c.learners[1]
		first.Crash()
		if conns := c.connsAfter(30*time.Second, second, c.leader); !slices.Equal(conns, []int{numClients, 0}) {
			t.Errorf("remaining learner and leader have %v connections, want all on the learner", conns)
		}
		second.Crash()
		if conns := c.connsAfter(30*time.Second, c.leader); conns[0] != 0 {
			t.Errorf("without learners, the leader has %v connections, want 0", conns)
		}
		first.Start()
		if conns := c.connsAfter(rebalanceTime, first); conns[0] != numClients {
			t.Errorf("restarted learner has %v connections, want all clients", conns)
		}
		second.Start()
		c.checkBalanced(rebalanceTime)
	})
}

// TestLearnersServeReadsAndWatches checks that reads and watches go to a learner even if the
// client's only endpoint is a voter.
func TestLearnersServeReadsAndWatches(t *testing.T) {
	withLearners(t, func(t *testing.T, c *learnerFixture) {
		checkOnLearners := func(stage string, extraConns int) {
			t.Helper()
			if conns := c.connsAfter(0, c.learners...); conns[0]+conns[1] != numClients+extraConns {
				t.Errorf("%s: learners have %v connections, want all clients", stage, conns)
			}
		}
		for _, n := range c.Nodes[:3] {
			reader, watcher := c.client(n), c.client(n)
			if _, err := reader.Get(t.Context(), "held/0"); err != nil {
				t.Error(err)
			}
			checkOnLearners("after Get", 1)
			for e, err := range watcher.Watch(t.Context(), "held/0", client.Current()) {
				if err != nil {
					t.Fatal(err)
				}
				if e.Kind == client.EventCurrent {
					checkOnLearners("during Watch", 2)
					break
				}
			}
			for _, cl := range []*client.Client{reader, watcher} {
				if err := cl.Close(t.Context()); err != nil {
					t.Error(err)
				}
			}
			checkOnLearners("after Close", 0)
		}
	})
}

// TestClientsLeavePartitionedLearner checks that clients leave a learner that accepts connections
// but cannot reach the voters, and that they return when the partition heals.
func TestClientsLeavePartitionedLearner(t *testing.T) {
	tier.Full(t)
	withLearners(t, func(t *testing.T, c *learnerFixture) {
		for i := range 3 {
			c.Net.Cut(hostIP(3), hostIP(i))
		}
		if conns := c.connsAfter(time.Minute, c.learners...); !slices.Equal(conns, []int{0, numClients}) {
			t.Errorf("partitioned and healthy learner have %v connections, want all on the healthy one", conns)
		}
		for i := range 3 {
			c.Net.Heal(hostIP(3), hostIP(i))
		}
		c.checkBalanced(rebalanceTime)
	})
}

// TestClientsBackOffFromBrokenLearner uses a learner that receives from the leader but cannot send
// to it. Clients must retry that learner with increasing backoff.
func TestClientsBackOffFromBrokenLearner(t *testing.T) {
	tier.Full(t)
	withLearners(t, func(t *testing.T, c *learnerFixture) {
		for i := range 3 {
			c.Net.CutOneWay(hostIP(3), hostIP(i))
		}
		c.connsAfter(time.Minute)
		c.dialer.takeDials()
		c.connsAfter(2 * time.Minute)
		if n := c.dialer.takeDials(); n > 3*numClients {
			t.Errorf("%d clients dialed %d times in 2 minutes, want at most 3 times each", numClients, n)
		}
	})
}
