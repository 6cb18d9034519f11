package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// ErrNotLeader is returned when a request for the leader reaches another node.
var ErrNotLeader = peers.WithCode(nodetypes.CodeNotLeader, errors.New("this node is not the leader"))

// Execute runs an admin command on the leader, forwarding it if necessary, and returns a
// description of the result. It retries if the command reaches a former leader, which is common
// just after an election.
func (n *Node) Execute(ctx context.Context, cmd nodetypes.ClusterCommand) (string, error) {
	return retry(ctx, commandTimeout, commandRetryInterval, func() (result string, retryable bool, err error) {
		result, err = n.executeOnce(ctx, cmd)
		return result, peers.CodeOf(err) == nodetypes.CodeNotLeader, err
	})
}

func (n *Node) executeOnce(ctx context.Context, cmd nodetypes.ClusterCommand) (string, error) {
	if err := n.Removal(); err != nil {
		return "", err
	}
	s, err := n.statusAfterElection(ctx)
	if err != nil {
		return "", err
	}
	if s.Role == raft.Leader {
		return n.executeAsLeader(ctx, cmd)
	}
	address, ok := addressOf(s.Config, s.Leader)
	if !ok {
		return "", n.NoLeaderError(ctx)
	}
	resp, err := peers.Call(ctx, n.Transport, address, peers.Request{Command: &cmd})
	return resp.Result, err
}

// statusAfterElection returns the Raft status. It waits briefly for a leader, because this node may
// not know the winner of a recent election yet.
func (n *Node) statusAfterElection(ctx context.Context) (raft.Status, error) {
	const leaderWait = 500 * time.Millisecond
	for timeout := time.After(leaderWait); ; {
		_, changed := n.State.Get()
		s, _, err := n.Raft.Status(ctx)
		if err != nil || !s.Leader.IsZero() {
			return s, err
		}
		select {
		case <-changed:
		case <-timeout:
			return s, nil
		case <-ctx.Done():
			return s, context.Cause(ctx)
		}
	}
}

// Retry interval and timeout of a command that is blocked by an election or by another
// configuration change.
const (
	commandRetryInterval = 20 * time.Millisecond
	commandTimeout       = 10 * time.Second
)

// executeAsLeader runs a command on the leader. It first waits for any configuration change in
// progress, and returns when its own change has completed. A removal also waits briefly for copies
// of the lock history.
func (n *Node) executeAsLeader(ctx context.Context, cmd nodetypes.ClusterCommand) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for start := time.Now(); ; {
		s, _, err := n.Raft.Status(ctx)
		if err == nil && !s.Config.Joint() {
			if result != "" {
				return result, nil
			}
			result, err = n.attemptCommand(ctx, s, cmd)
		}
		interval := commandRetryInterval
		if errors.Is(err, errHistoryPending) && time.Since(start) < maxHistoryWait {
			interval = historyPollInterval
		} else if err != nil && !errors.Is(err, raft.ErrConfigPending) && !errors.Is(err, raft.ErrConfigChanged) &&
			!errors.Is(err, errVoterPending) {
			return "", err
		}
		if result != "" && !n.State.Current().IsLeader() {
			return result, nil // the command removed, demoted or replaced this leader
		}
		if !sleep.For(ctx, interval) {
			return "", errors.Join(context.Cause(ctx), err)
		}
	}
}

// attemptCommand makes one attempt to execute a command on the leader and returns a description of
// the result.
func (n *Node) attemptCommand(ctx context.Context, s raft.Status, cmd nodetypes.ClusterCommand) (string, error) {
	if cmd.Kind == nodetypes.CommandEndWait {
		return n.endWait(ctx, s, cmd)
	}
	if cmd.Kind == nodetypes.CommandTransfer && cmd.Node == "" {
		return n.transferByCommand(ctx, s, raft.Peer{})
	}
	p, err := n.resolveTarget(s, cmd)
	if err != nil {
		return "", err
	}
	if cmd.Kind == nodetypes.CommandTransfer {
		return n.transferByCommand(ctx, s, p)
	}
	name := n.displayName(p.ID)
	next, err := nextConfig(s.Config, p, cmd.Kind)
	if err != nil {
		return "", err
	}
	if sameRoleCounts(next, s.Config) {
		if next.IsVoter(p.ID) {
			return name + " is already a voter", nil
		}
		return name + " is already a learner", nil
	}
	var displacedVoter raft.Peer
	if cmd.Kind == nodetypes.CommandPromote && !cmd.Force {
		if displacedVoter, err = n.voterToDisplace(s, p); err != nil {
			return "", err
		}
	}
	if !displacedVoter.ID.IsZero() {
		next, _ = nextConfig(next, displacedVoter, nodetypes.CommandDemote) // fails only for an unknown kind
	}
	if err := n.checkQuorum(s, next, cmd.Force); err != nil {
		return "", err
	}
	if err := n.checkHistoryCopies(ctx, s, p, cmd); err != nil {
		return "", err
	}
	if _, err := n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return "", fmt.Errorf("%s %s: %w", cmd.Kind, name, err)
	}
	result := describeChange(cmd.Kind, name, len(next.Voters))
	if !displacedVoter.ID.IsZero() {
		result += fmt.Sprintf(". The unreachable voter %s was demoted to preserve fault tolerance; "+
			"if it is lost, run: lockd cluster remove %v", n.displayName(displacedVoter.ID), displacedVoter.ID)
	}
	result += n.toleranceWarning(s, next)
	if cmd.Kind == nodetypes.CommandDemote && n.wantsVote(p.ID) {
		result += ". The node still requests promotion and will be promoted again unless it is restarted as a non-voter"
	}
	return result, nil
}

// describeChange returns the message for a completed promotion, demotion or removal.
func describeChange(kind nodetypes.CommandKind, name string, voters int) string {
	count := fmt.Sprintf("%d voters", voters)
	if voters == 1 {
		count = "1 voter"
	}
	switch kind {
	case nodetypes.CommandPromote:
		return fmt.Sprintf("promoted %s to voter (%s)", name, count)
	case nodetypes.CommandDemote:
		return fmt.Sprintf("demoted %s to learner (%s)", name, count)
	default:
		return fmt.Sprintf("removed %s (%s)", name, count)
	}
}

// nextConfig returns the configuration that results from applying a command of the given kind to p.
func nextConfig(c raft.Config, p raft.Peer, kind nodetypes.CommandKind) (raft.Config, error) {
	withoutPeer := func(list []raft.Peer) []raft.Peer {
		return slices.DeleteFunc(slices.Clone(list), func(q raft.Peer) bool { return q.ID == p.ID })
	}
	switch voter := c.IsVoter(p.ID); kind {
	case nodetypes.CommandPromote:
		if voter {
			return c, nil
		}
		return raft.Config{Voters: append(withoutPeer(c.Voters), p), Learners: withoutPeer(c.Learners)}, nil
	case nodetypes.CommandDemote:
		if !voter {
			return c, nil
		}
		return raft.Config{Voters: withoutPeer(c.Voters), Learners: append(withoutPeer(c.Learners), p)}, nil
	case nodetypes.CommandRemove:
		return raft.Config{Voters: withoutPeer(c.Voters), Learners: withoutPeer(c.Learners)}, nil
	case nodetypes.CommandTransfer, nodetypes.CommandEndWait:
	}
	return raft.Config{}, fmt.Errorf("unknown command %q", kind)
}

func sameRoleCounts(a, b raft.Config) bool {
	return len(a.Voters) == len(b.Voters) && len(a.Learners) == len(b.Learners)
}

// wantsVote reports whether a member requests promotion to voter, either in its gossip metadata or
// in its response to a probe.
func (n *Node) wantsVote(id raft.PeerID) bool {
	if m, ok := n.gossipMember(id); ok {
		return !m.NonVoter
	}
	return n.Directory.WantsVote(id)
}

var errVoterPending = errors.New("the change depends on a voter that has not responded to the new leader yet")

// checkQuorum returns an error, which includes the voter counts, if changing the configuration to
// next would lose the quorum.
func (n *Node) checkQuorum(s raft.Status, next raft.Config, force bool) error {
	before, after := n.voterHealth(s, s.Config.Voters), n.voterHealth(s, next.Voters)
	err := membership.CheckQuorum(before, after)
	if err != nil && force && len(after) > 0 && membership.Margin(before) >= 0 {
		return nil
	}
	if err != nil && membership.Margin(before) >= 0 && len(after) > 0 {
		return fmt.Errorf("%w; use --force to override", err)
	}
	// A new leader initializes each member's last contact to the time of the election, so a dead
	// voter appears healthy at first. Delay the change if its quorum depends on a voter that has
	// not acknowledged any entry.
	isPendingVoter := func(p raft.PeerStatus) bool { return p.Match == 0 && s.Config.IsVoter(p.ID) }
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), isPendingVoter)
	if err == nil && !force && membership.Margin(n.voterHealth(s, next.Voters)) < 0 {
		return errVoterPending
	}
	return err
}

// voterHealth returns the health of the given voters as observed by the leader.
func (n *Node) voterHealth(s raft.Status, list []raft.Peer) (voters []membership.Voter) {
	for _, p := range list {
		elapsed, ok := sinceLastContact(s, p.ID)
		voters = append(voters,
			membership.Voter{Name: n.Directory.Name(p.ID), Healthy: ok && elapsed < n.ElectionTimeout})
	}
	return voters
}

func (n *Node) transfer(ctx context.Context, s raft.Status, target raft.Peer) (string, error) {
	if target.ID == s.ID {
		return n.Directory.Name(target.ID) + " is already the leader", nil
	}
	if err := n.Raft.Transfer(ctx, target.ID); err != nil {
		return "", err
	}
	if err := n.awaitSuccessor(ctx); err != nil {
		return "", fmt.Errorf("no other node became the leader: %w", err)
	}
	return "transferred leadership to " + n.Directory.Name(n.State.Current().Leader), nil
}
