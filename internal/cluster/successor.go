package cluster

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

// A candidate is a voter that could take over the leadership.
type candidate struct {
	*peers.NodeReport
	id     raft.PeerID
	uptime time.Duration
}

// candidates returns the other voters that have the log up to minMatch, have a working disk and are
// not stopping. They are sorted by preference, and then by distance.
func (n *Node) candidates(ctx context.Context, s raft.Status, minMatch raft.Index) (list []candidate) {
	voters := slices.DeleteFunc(n.reachableVoters(s), func(v raft.Peer) bool {
		isBehind := func(p raft.PeerStatus) bool { return p.ID == v.ID && (p.Match < minMatch || p.DiskStall > 0) }
		return v.ID == n.Self || slices.ContainsFunc(s.Peers, isBehind)
	})
	for id, info := range n.pollMembers(ctx, voters) {
		// Versions up to 0.3.0 send no report.
		report := cmp.Or(info.Report, &peers.NodeReport{Name: n.displayName(id)})
		if report.Disk == "" && !report.Stopping {
			list = append(list, candidate{report, id, info.Uptime})
		}
	}
	self := n.NodeInfo().Report
	// The leader's own zone comes first, because a voter that has just started has no measurement.
	distance := func(c candidate) time.Duration {
		if c.Zone != "" && c.Zone == self.Zone {
			return 0
		}
		return cmp.Or(c.QuorumRTT, math.MaxInt64)
	}
	slices.SortFunc(list, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.Rank(self.PreferredLeaders), b.Rank(self.PreferredLeaders)),
			cmp.Compare(distance(a), distance(b)), a.id.Compare(b.id))
	})
	return list
}

// successors returns the candidates that can take over now, best first. Without a zone or preferred
// leaders, the voter with the longest log is best.
func (n *Node) successors(ctx context.Context, s raft.Status) (ids []raft.PeerID) {
	for _, c := range n.candidates(ctx, s, s.Commit-min(s.Commit, raft.Index(n.Policy.Lag))) {
		ids = append(ids, c.id)
	}
	if self := n.NodeInfo().Report; self.Zone == "" && len(self.PreferredLeaders) == 0 {
		match := map[raft.PeerID]raft.Index{}
		for _, p := range s.Peers {
			match[p.ID] = p.Match
		}
		slices.SortStableFunc(ids, func(a, b raft.PeerID) int { return cmp.Compare(match[b], match[a]) })
	}
	return ids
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
	candidates := n.successors(ctx, s)
	if len(candidates) < 2 {
		return cmp.Or(candidates...)
	}
	reach := n.survey(ctx, s, candidates, slices.Concat(candidates, n.servedMembers(s)))
	others := func(id raft.PeerID) int { return len(without(reach[id].Served, n.Self)) }
	return slices.MaxFunc(candidates, func(a, b raft.PeerID) int {
		return cmp.Or(cmp.Compare(others(a), others(b)), compareReach(reach[a], reach[b]))
	})
}

// transferByCommand executes [peers.CommandTransfer]. The target is zero if the command names no
// node. The preference stays in effect, and the result says so if it may undo the transfer.
func (n *Node) transferByCommand(ctx context.Context, s raft.Status, target raft.Peer) (string, error) {
	if target.ID.IsZero() {
		target.ID = n.Successor(ctx)
	}
	result, err := n.transfer(ctx, s, target)
	if err != nil || len(n.NodeInfo().Report.PreferredLeaders) == 0 {
		return result, err
	}
	leaderID := n.Role.Current().Leader
	leader := slices.DeleteFunc(s.Config.Peers(), func(p raft.Peer) bool { return p.ID != leaderID })
	info := n.pollMembers(ctx, leader)[leaderID]
	if info != nil && info.Report != nil && info.Report.Rank(info.Report.PreferredLeaders) > 0 {
		result += ". Leadership returns to a more preferred voter once that voter is stable " +
			"and reachable, after " + minStablePeriod.String() +
			" or more; to prevent that, change preferred_leaders"
	}
	return result, nil
}
