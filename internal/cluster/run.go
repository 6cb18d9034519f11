package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// RunOptions contains the inputs of the background tasks of a [Node].
type RunOptions struct {
	// AnnouncesAddress is true if other nodes can dial Options.Address. The node then announces that
	// address whenever the configuration contains a different one. The only member of a cluster
	// does so only if it ExpectsPeers.
	AnnouncesAddress, ExpectsPeers bool
	// Search returns the nodes of this cluster that it finds, given the members in the
	// configuration.
	Search func(ctx context.Context, members []raft.Peer) []raft.Peer
	// OnRemoval is called with each new value of [Node.Removal].
	OnRemoval func(removal error)
}

// Run runs the background tasks until ctx is done.
func (n *Node) Run(ctx context.Context, o RunOptions) {
	var wg sync.WaitGroup
	defer wg.Wait()

	// The leader's duties.
	wg.Go(func() { n.whileLeading(ctx, (&autopilot{n: n}).run) })
	wg.Go(func() { n.whileLeading(ctx, (&placement{n: n, backoffs: map[raft.PeerID]backoff{}}).run) })

	// These tasks are idle while the node has a leader.
	wg.Go(func() { n.logLeaderLoss(ctx) })
	wg.Go(func() { n.watchRemoval(ctx, o.OnRemoval) })
	wg.Go(func() { n.findMovedMembers(ctx, o.Search) })

	// These tasks are idle while the cluster version and the configuration are up to date.
	wg.Go(func() { n.raiseVersion(ctx) })
	if o.AnnouncesAddress {
		wg.Go(func() { n.announceAddress(ctx, o.ExpectsPeers) })
	}

	// These tasks take periodic measurements.
	wg.Go(func() { n.watchDisk(ctx) })
	wg.Go(func() { n.watchDistance(ctx) })
	if n.Gossip != nil {
		wg.Go(func() { n.stayInLeaderGossip(ctx) })
	}
}

// whileLeading runs a duty once for each term in which this node is the leader, until ctx is done.
//
// The duty must return when [leadership.lasts] returns false. Its context is not canceled at that
// point, because a duty can end the leadership itself, and must then observe the result.
func (n *Node) whileLeading(ctx context.Context, duty func(context.Context, leadership)) {
	n.State.whenever(ctx, State.IsLeader, func() { duty(ctx, leadership{n.State, n.State.Current().Term}) })
}

// A leadership is a term in which this node is the leader.
type leadership struct {
	state *Tracker
	term  raft.Term
}

// lasts waits for d. It returns false as soon as the leadership has ended or ctx is done.
func (l leadership) lasts(ctx context.Context, d time.Duration) bool {
	return l.state.lasts(ctx, d, func(s State) bool { return s.IsLeader() && s.Term == l.term })
}
