package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Timing of the membership checks of a node that has no leader.
const (
	// removalCheckDelay is the time from the loss of the leader to the first check. Most elections
	// take less time.
	removalCheckDelay = 200 * time.Millisecond
	// removalCheckInterval is the time between checks, and the timeout of each.
	removalCheckInterval = time.Second
)

// errRemoved is wrapped by the errors of a node that was removed from its cluster.
var errRemoved = peers.WithCode(nodetypes.CodeRemoved, errors.New("this node was removed from its cluster"))

// errNotMember is the leader's response to a request from a node outside the configuration.
var errNotMember = fmt.Errorf("%w: the leader accepts requests from members only", errRemoved)

// removedError returns the error of a node whose cluster continues without it.
func removedError(leader string) error {
	return fmt.Errorf("%w, whose leader is %s: stop this node and do not recover it; "+
		"with an empty data directory it can join as a new node", errRemoved, leader)
}

// Removal returns an error with [nodetypes.CodeRemoved] if another node has confirmed that this
// node is no longer a member. Otherwise it returns nil. It does not block.
func (n *Node) Removal() error {
	if err := n.removal.Load(); err != nil {
		return *err
	}
	return nil
}

// watchRemoval keeps [Node.Removal] up to date until ctx is done, and calls onChange with each new
// value.
//
// The leader stops replicating to a node as soon as it appends the entry that removes the node, so
// a removed follower never receives that entry. A node without a leader therefore queries the other
// nodes. If a leader contacts this node later, the node counts as a member again, because a new
// leader may have discarded the uncommitted removal.
func (n *Node) watchRemoval(ctx context.Context, onChange func(removal error)) {
	for round := 0; ctx.Err() == nil; round++ {
		if removal := n.checkRemoval(ctx, round); removal != nil && !n.State.Current().HasLeader() {
			n.removal.Store(&removal)
			onChange(removal)
			if n.State.Wait(ctx, State.HasLeader) != nil {
				return
			}
			n.removal.Store(nil)
			onChange(nil)
			n.Logger.Info("this node is a member again and accepts clients")
		}
		// Continue only once the node has been without a leader for the whole delay.
		for delay := removalCheckInterval; !n.State.lasts(ctx, delay, State.isLeaderless); delay = removalCheckDelay {
			if ctx.Err() != nil || n.State.Wait(ctx, State.isLeaderless) != nil {
				return
			}
		}
	}
}

// checkRemoval returns the removal error if a node of the same cluster reports a configuration
// without this node.
func (n *Node) checkRemoval(ctx context.Context, round int) error {
	s, _, err := n.Raft.Status(ctx)
	if err != nil || !s.Leader.IsZero() || len(s.Config.Peers()) == 0 {
		return nil // the node is stopping, is a member, or has not been admitted yet
	}
	ctx, cancel := context.WithTimeout(ctx, removalCheckInterval)
	defer cancel()
	var (
		wg      sync.WaitGroup
		once    sync.Once
		removal error
	)
	for _, address := range n.addressesToQuery(s.Config, round) {
		wg.Go(func() {
			if h := n.fetchHealth(ctx, address); h != nil && !n.isListed(h) {
				once.Do(func() { removal = removedError(h.Leader) })
				cancel()
			}
		})
	}
	wg.Wait()
	return removal
}

// addressesToQuery returns the Raft addresses to query in one round: all other voters, and one
// learner or gossip member in round-robin order. Learners and gossip members are needed if all the
// voters that this node knows have been replaced.
func (n *Node) addressesToQuery(c raft.Config, round int) []string {
	var voters, others []string
	for _, p := range n.atCurrentAddresses(c.Peers()) {
		switch {
		case p.ID == n.Self:
		case c.IsVoter(p.ID):
			voters = append(voters, p.Address)
		default:
			others = append(others, p.Address)
		}
	}
	for _, m := range n.gossipMembers() {
		id := peers.RaftID(m.Peer)
		if m.Status == membership.Alive && m.Cluster == n.Cluster && id != n.Self && !c.Contains(id) {
			others = append(others, m.Raft)
		}
	}
	if len(others) == 0 {
		return voters
	}
	return append(voters, others[round%len(others)])
}

// isMember reports whether the sender of a request is in this node's latest configuration.
func (n *Node) isMember(ctx context.Context, from tcp.Caller) (bool, error) {
	s, _, err := n.Raft.Status(ctx)
	return err == nil && from.Cluster == n.Cluster && s.Config.Contains(from.ID), err
}

// healthForNonMember responds to a health request from a node outside the configuration. It returns
// a report that names the leader and lists no servers. A node of any lockd version concludes from
// such a report that it was removed, whereas it would interpret an error as a lost quorum.
//
// Followers respond too, because the removed node may not have the current leader's address. The
// linearizable read ensures that a lagging node does not report a new member as removed.
func (n *Node) healthForNonMember(ctx context.Context, from tcp.Caller) (*nodetypes.ClusterHealth, error) {
	state := n.State.Current()
	if !state.HasLeader() || (from.Cluster != n.Cluster && !state.IsLeader()) {
		return nil, ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, removalCheckInterval)
	defer cancel()
	if _, err := n.Raft.Read(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	if member, err := n.isMember(ctx, from); member || err != nil {
		return nil, errors.Join(ErrNotLeader, err) // the sender retries as a member
	}
	return &nodetypes.ClusterHealth{Leader: n.Directory.Name(state.Leader), Term: uint64(state.Term)}, nil
}
