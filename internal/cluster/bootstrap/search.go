package bootstrap

import (
	"context"
	"slices"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// FindMembers searches for the other nodes of this node's cluster, and returns each with the
// address at which it responded. It probes the same addresses as a node that has no cluster yet,
// and the addresses of members, which may have been swapped. It skips the connected members.
func (m *Monitor) FindMembers(ctx context.Context, members []raft.Peer) (found []raft.Peer) {
	addresses, ambiguousSeeds := m.finder.candidates(ctx)
	connected := map[string]bool{}
	for _, p := range members {
		addresses = append(addresses, p.Address)
		if address, ok := m.transport.PeerAddress(p.ID); ok {
			connected[address] = true
		}
	}
	isConnected := func(address string) bool { return connected[address] }
	s := m.finder.surveyCandidates(ctx, m.transport, m.self,
		slices.DeleteFunc(addresses, isConnected), slices.DeleteFunc(ambiguousSeeds, isConnected))
	for _, node := range s.members {
		if node.Cluster == m.cluster {
			found = append(found, raft.Peer{ID: node.ID, Address: node.address})
		}
	}
	// The only seed can be one node's Raft port. That node's gossip pool lists the others.
	i := slices.IndexFunc(s.members, func(node probeResult) bool {
		return node.Cluster == m.cluster && node.location != nil && node.location.Gossip != "" &&
			m.finder.gossip != nil && !m.finder.isAliveInGossip(node.ID)
	})
	if i >= 0 {
		_ = s.members[i].location.JoinGossip(ctx, m.finder.gossip) // the next search retries
	}
	return found
}

// isAliveInGossip reports whether gossip, which must be enabled, lists a node as alive.
func (f *Finder) isAliveInGossip(id raft.PeerID) bool {
	return slices.ContainsFunc(f.gossip.Members(), func(m membership.Member) bool {
		return m.Status == membership.Alive && peers.RaftID(m.Peer) == id
	})
}
