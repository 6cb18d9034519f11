package cluster

import (
	"errors"
	"net"
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// The new node has passed its probe, and the old member has since been restarted in its place.
func TestJoinWaitsIfTheOldMemberReturnsToTheAddress(t *testing.T) {
	tier.System(t)
	cluster := [16]byte{1}
	start := func(id raft.NodeID) (*tcp.Transport, raft.Peer) {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		self := raft.Peer{ID: raft.PeerID{Node: id, Incarnation: 1}, Address: listener.Addr().String()}
		transport, err := tcp.New(tcp.Options{
			Cluster: cluster, Self: self.ID, Listener: listener, Advertise: self.Address,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = transport.Close() })
		transport.SetStatus(tcp.Status{Detail: (&peers.Detail{Name: "n2"}).Encode()})
		return transport, self
	}
	n := &Node{}
	n.Cluster, n.Directory = cluster, peers.NewDirectory(wire.Node{}, "lockd", nil)
	n.Transport, _ = start(1)
	_, old := start(2)
	joiner := raft.Peer{ID: raft.PeerID{Node: 3, Incarnation: 1}, Address: old.Address}
	if _, err := n.isReplaced(t.Context(), raft.Status{}, old, joiner, "n2"); !errors.Is(err, errAdmissionPending) {
		t.Errorf("got %v, want %v", err, errAdmissionPending)
	}
}
