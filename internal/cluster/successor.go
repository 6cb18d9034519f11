package cluster

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

const (
	// Each step in the selection of a successor may take minStepTime, plus stepRoundTrips to the
	// farthest voter. A survey opens three connections in sequence.
	minStepTime    = 300 * time.Millisecond
	stepRoundTrips = 16
	// maxTransferTimeouts is the longest wait for a new leader, in election timeouts.
	maxTransferTimeouts = 15
)

// A candidate is a voter that could take over the leadership.
type candidate struct {
	*peers.NodeReport
	id     raft.PeerID
	uptime time.Duration
	// writeDelay is a lower bound for the time of a recent slow write, or zero if there was none.
	writeDelay time.Duration
}

// candidates returns the other voters that have the log up to minMatch, have a working disk and are
// not stopping. They are sorted by write delay, then by preference, and then by distance.
func (n *Node) candidates(ctx context.Context, s raft.Status, minMatch raft.Index) (list []candidate) {
	voters := slices.DeleteFunc(n.reachableVoters(s), func(v raft.Peer) bool {
		return v.ID == n.Self || progressOf(s, v.ID).Match < minMatch
	})
	for id, info := range n.pollMembers(ctx, voters) {
		report := &info.Report
		writeDelay := progressOf(s, id).DiskStall
		if report.Disk == nodetypes.DiskStalled {
			writeDelay = max(writeDelay, minDiskStall)
		}
		if report.Disk != nodetypes.DiskFull && !report.DiskTooSlow && !report.Stopping {
			list = append(list, candidate{report, id, info.Uptime, writeDelay})
		}
	}
	self := n.Profile
	// The leader's own zone comes first, because a voter that has just started has no measurement.
	distance := func(c candidate) time.Duration {
		if c.Zone != "" && c.Zone == self.Zone {
			return 0
		}
		return cmp.Or(c.QuorumRTT, math.MaxInt64)
	}
	slices.SortFunc(list, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.writeDelay, b.writeDelay),
			cmp.Compare(a.Rank(self.PreferredLeaders), b.Rank(self.PreferredLeaders)),
			cmp.Compare(distance(a), distance(b)), a.id.Compare(b.id))
	})
	return list
}

// progressOf returns the leader's view of a member, or the zero value if there is none.
func progressOf(s raft.Status, id raft.PeerID) raft.PeerStatus {
	if i := slices.IndexFunc(s.Peers, func(p raft.PeerStatus) bool { return p.ID == id }); i >= 0 {
		return s.Peers[i]
	}
	return raft.PeerStatus{}
}

// successors returns the candidates that can take over now, best first. Without a zone or preferred
// leaders, the voter with the longest log is best.
func (n *Node) successors(ctx context.Context, s raft.Status) (ids []raft.PeerID) {
	for _, c := range n.candidates(ctx, s, s.Commit-min(s.Commit, raft.Index(n.Policy.Lag))) {
		ids = append(ids, c.id)
	}
	if self := n.Profile; self.Zone == "" && len(self.PreferredLeaders) == 0 {
		slices.SortStableFunc(ids, func(a, b raft.PeerID) int {
			return cmp.Compare(progressOf(s, b).Match, progressOf(s, a).Match)
		})
	}
	return ids
}

// stepTime returns the time that working links need for a poll or a survey. A broken link shows
// only as a timeout, so a longer wait would delay every transfer during a fault.
func (n *Node) stepTime() time.Duration {
	if rtt := time.Duration(n.conditions.maxRTT.Load()); rtt > 0 {
		return min(minStepTime+stepRoundTrips*rtt, maxSurveyTime)
	}
	return maxSurveyTime
}

// Successor returns the best voter to take over from this leader, which is the first candidate
// among those that would serve the most other members. If there is no candidate, it returns the
// zero ID, with which Raft selects the voter with the longest log. It leaves half of the time until
// the deadline of ctx for the transfer.
func (n *Node) Successor(ctx context.Context) raft.PeerID {
	s, _, err := n.Raft.Status(ctx)
	if err != nil || s.Role != raft.Leader {
		return raft.PeerID{}
	}
	timeout := peers.RequestTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pollCtx, cancelPoll := context.WithTimeout(ctx, n.stepTime())
	defer cancelPoll()
	candidates := n.successors(pollCtx, s)
	if len(candidates) < 2 {
		return cmp.Or(candidates...)
	}
	reach := n.survey(ctx, n.stepTime(), s, candidates, slices.Concat(candidates, n.servedMembers(s)))
	others := func(id raft.PeerID) int { return len(without(reach[id].Served, n.Self)) }
	return slices.MaxFunc(candidates, func(a, b raft.PeerID) int {
		return cmp.Or(cmp.Compare(others(a), others(b)), compareReach(reach[a], reach[b]))
	})
}

// awaitSuccessor blocks until another node leads, or the transfer has failed. On slow disks, the
// transfer and its election take several election timeouts.
func (n *Node) awaitSuccessor(ctx context.Context) (err error) {
	hasSuccessor := func(s State) bool { return !s.IsLeader() && s.HasLeader() }
	for range maxTransferTimeouts {
		err = n.State.WaitTimeout(ctx, n.ElectionTimeout, hasSuccessor)
		if err == nil {
			return nil
		}
		s, _, statusErr := n.Raft.Status(ctx)
		if statusErr != nil || (s.Role == raft.Leader && s.Transfer.IsZero()) {
			break
		}
	}
	return err
}

// transferByCommand executes [nodetypes.CommandTransfer]. The target is zero if the command names
// no node. The preference stays in effect, and the result says so if it may undo the transfer.
func (n *Node) transferByCommand(ctx context.Context, s raft.Status, target raft.Peer) (string, error) {
	if target.ID.IsZero() {
		target.ID = n.Successor(ctx)
	}
	result, err := n.transfer(ctx, s, target)
	if err != nil || len(n.Profile.PreferredLeaders) == 0 {
		return result, err
	}
	leaderID := n.State.Current().Leader
	leader := slices.DeleteFunc(s.Config.Peers(), func(p raft.Peer) bool { return p.ID != leaderID })
	info := n.pollMembers(ctx, leader)[leaderID]
	if info != nil && info.Report.Rank(info.Report.PreferredLeaders) > 0 {
		result += ". Leadership returns to a more preferred voter once that voter is stable " +
			"and reachable, after " + minStablePeriod.String() +
			" or more; to prevent that, change preferred_leaders"
	}
	return result, nil
}
