package lockd_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// lossyPacketConn drops outgoing datagrams while blocked is set.
type lossyPacketConn struct {
	net.PacketConn
	blocked *atomic.Bool
}

// WriteTo implements net.PacketConn.
func (c lossyPacketConn) WriteTo(b []byte, target net.Addr) (int, error) {
	if c.blocked.Load() {
		return len(b), nil
	}
	return c.PacketConn.WriteTo(b, target)
}

var errGossipBlocked = errors.New("gossip is blocked")

// blockableGossip returns an option for node i. While blocked[i] is set, the node's datagrams are
// dropped and gossip streams to and from it fail.
func blockableGossip(blocked []atomic.Bool, i int) func(*lockd.Config) {
	return func(c *lockd.Config) {
		listenPacket, dial := c.ListenPacket, c.Dial
		c.ListenPacket = func(ctx context.Context, address string) (net.PacketConn, error) {
			p, err := listenPacket(ctx, address)
			return lossyPacketConn{p, &blocked[i]}, err
		}
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			for target := range blocked {
				if (blocked[i].Load() || blocked[target].Load()) && address == hostIP(target)+":7402" {
					return nil, errGossipBlocked
				}
			}
			return dial(ctx, address)
		}
	}
}

// TestGossipFailureDoesNotAffectRaft blocks gossip while Raft keeps working. The leader must not
// change, no voter may be replaced by the spare learner, and no lock may be lost.
func TestGossipFailureDoesNotAffectRaft(t *testing.T) {
	tier.Full(t)
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		blocked := make([]atomic.Bool, 4)
		withDeclaredSize := func(c *lockd.Config) { c.DeclaredSize, c.ReplaceAfter = 3, 5*time.Second }
		for i := range 3 {
			sim.add(bootstrapExpect(3), blockableGossip(blocked, i), withDeclaredSize).Start()
		}
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		sim.add(blockableGossip(blocked, 3), withDeclaredSize).Start()
		sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes...)
		time.Sleep(30 * time.Second) // n4 becomes eligible for promotion

		c, err := client.New(
			client.Config{Endpoints: []string{hostIP(0) + ":7400"}, Dial: sim.Net.Host("10.0.1.1").Dial},
		)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close(context.WithoutCancel(t.Context())) }()
		held, err := c.Lock(t.Context(), "jobs/nightly")
		if err != nil {
			t.Fatal(err)
		}
		initial := sim.status(sim.Nodes[0])
		countFailed := func(observer int) (n int) {
			members, err := sim.Nodes[observer].GossipMembers()
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range members {
				if m.Status == "failed" {
					n++
				}
			}
			return n
		}
		leader := slices.IndexFunc(sim.Nodes, func(n *testcluster.Node) bool { return n.Config.Name == initial.Leader })
		checkUnchanged := func(stage string) {
			time.Sleep(time.Minute)
			synctest.Wait()
			for _, n := range sim.Nodes {
				if s := sim.status(n); s.Term != initial.Term || s.Leader != initial.Leader ||
					sim.members(n) != "n1 n2 n3 (n4)" || s.Sessions != 1 {
					t.Errorf("%s blocked: %s has leader %s in term %d (was %s in term %d), "+
						"members %s, %d sessions; want no change", stage, n.Config.Name,
						s.Leader, s.Term, initial.Leader, initial.Term, sim.members(n), s.Sessions)
				}
			}
		}
		blocked[(leader+1)%3].Store(true) // block one follower
		checkUnchanged("one")
		if n := countFailed(leader); n != 1 {
			t.Fatalf("with one node blocked: got %d failed members, want 1", n)
		}
		for i := range blocked {
			blocked[i].Store(true)
		}
		checkUnchanged("all")
		if n := countFailed(leader); n != 3 {
			t.Fatalf("with all nodes blocked: got %d failed members, want 3", n)
		}
		if err := context.Cause(held.Context()); err != nil {
			t.Errorf("lock was lost: %v", err)
		}
		for i := range blocked {
			blocked[i].Store(false)
		}
		time.Sleep(30 * time.Second)
		if n := countFailed(leader); n != 0 {
			t.Errorf("after unblocking: got %d failed members, want 0", n)
		}
		if err := held.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A new node is removed while the leader's gossip still lists it as joining.
func TestOutdatedGossipDoesNotUndoRemoval(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		var raftBlocked atomic.Bool
		raftBlocked.Store(true)
		gossipBlocked := make([]atomic.Bool, 4)
		sim.bootstrap(blockDial(hostIP(3)+":7401", &raftBlocked))
		sim.add(blockableGossip(gossipBlocked, 3)).Start()
		time.Sleep(3 * time.Second) // gossip reports n4, but the leader cannot reach its Raft port
		// The other nodes can still open streams to n4, so they keep listing it as alive.
		gossipBlocked[3].Store(true)
		raftBlocked.Store(false)
		sim.awaitMembers("n1 n2 n3 (n4)", sim.Nodes...)
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandRemove, "n4")
		time.Sleep(5 * time.Second)
		if got, want := sim.members(sim.Nodes[0]), "n1 n2 n3"; got != want {
			t.Errorf("got members %q after the removal, want %q", got, want)
		}
	})
}
