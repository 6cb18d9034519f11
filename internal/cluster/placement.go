package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
)

const (
	placementInterval = time.Second
	// A preferred voter must be stable for minStablePeriod before it receives the leadership. The
	// period doubles with each transfer to that voter, at most maxDoublings times, and halves again
	// for each backoffDecay without one. A voter that keeps failing therefore soon stops receiving
	// the leadership.
	minStablePeriod = 10 * time.Second
	maxDoublings    = 6
	backoffDecay    = 10 * time.Minute
)

// placement returns the leadership to the preferred voters. It is active only while this node is
// the leader.
type placement struct {
	n           *Node
	term        raft.Term                 // term to which commit and stableSince apply
	commit      raft.Index                // commit index at the previous iteration
	stableSince map[raft.PeerID]time.Time // for each voter that can lead
	backoffs    map[raft.PeerID]backoff   // for each member that this node has transferred to
}

// A backoff records the recent transfers to a voter.
type backoff struct {
	doublings    int
	lastTransfer time.Time
}

// doublingsAt returns the number of doublings that have not decayed by now.
func (b backoff) doublingsAt(now time.Time) int {
	return max(0, b.doublings-int(now.Sub(b.lastTransfer)/backoffDecay))
}

// A candidate is a voter that could take over the leadership.
type candidate struct {
	*peers.NodeReport
	id     raft.PeerID
	uptime time.Duration
}

// RunPlacement transfers the leadership to a more preferred voter whenever one is stable, until ctx
// is done.
func (n *Node) RunPlacement(ctx context.Context) error {
	p := &placement{n: n, backoffs: map[raft.PeerID]backoff{}}
	for sleep.For(ctx, placementInterval) {
		if n.Role.Current().Role != raft.Leader {
			continue
		}
		if self := n.NodeInfo().Report; self.Rank(self.PreferredLeaders) > 0 {
			p.step(ctx, self)
		}
	}
	return nil
}

func (p *placement) step(ctx context.Context, self *peers.NodeReport) {
	s, _, err := p.n.Raft.Status(ctx)
	if err != nil || !s.Ready || s.Config.Joint() || !s.Transfer.IsZero() {
		return
	}
	if s.Term != p.term {
		p.term, p.commit, p.stableSince = s.Term, s.Commit, nil
	}
	maps.DeleteFunc(p.backoffs, func(id raft.PeerID, _ backoff) bool { return !s.Config.Contains(id) })
	// A voter keeps up if it has the entries that were committed one iteration ago. A limit on the
	// number of missing entries would exclude a distant voter under load.
	candidates := p.n.candidates(ctx, s, p.commit)
	now, previous := time.Now(), p.stableSince
	p.commit, p.stableSince = s.Commit, map[raft.PeerID]time.Time{}
	for _, c := range candidates {
		if c.QuorumRTT > 0 { // the voter can reach a quorum
			p.stableSince[c.id] = cmp.Or(previous[c.id], now)
		}
	}
	for _, c := range candidates {
		since, isStable := p.stableSince[c.id]
		doublings := p.backoffs[c.id].doublingsAt(now)
		if !isStable || min(now.Sub(since), c.uptime) < minStablePeriod<<doublings || !shouldYield(self, c.NodeReport) {
			continue
		}
		// A failed transfer counts too, because it also delays requests.
		p.backoffs[c.id], p.stableSince = backoff{min(doublings+1, maxDoublings), now}, nil
		if _, err := p.n.transfer(ctx, s, raft.Peer{ID: c.id}); err == nil {
			p.n.Logger.Info("transferred leadership to a preferred voter", slog.String("node", c.Name))
		} else if ctx.Err() == nil {
			p.n.Logger.Warn("failed to transfer leadership to a preferred voter", slog.String("node", c.Name),
				slog.Any("error", err))
		}
		return
	}
}

// shouldYield reports whether the leader should transfer the leadership to a stable voter.
//
// The voter must rank higher in the leader's list. It must also have the same list, or rank first
// in its own. Each transfer then either improves the rank within one list or is the last, so the
// leadership cannot circulate among nodes with different lists.
func shouldYield(leader, voter *peers.NodeReport) bool {
	list := leader.PreferredLeaders
	isFinal := voter.Rank(voter.PreferredLeaders) == 0
	return voter.Rank(list) < leader.Rank(list) && (isFinal || slices.Equal(list, voter.PreferredLeaders))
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

// Successor returns the best voter to take over from this leader. It returns the zero ID, with
// which Raft selects the voter with the longest log, if there is no candidate or if this node has
// neither a zone nor preferred leaders.
func (n *Node) Successor(ctx context.Context) raft.PeerID {
	if self := n.NodeInfo().Report; self.Zone == "" && len(self.PreferredLeaders) == 0 {
		return raft.PeerID{}
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil || s.Role != raft.Leader {
		return raft.PeerID{}
	}
	ctx, cancel := context.WithTimeout(ctx, n.ElectionTimeout)
	defer cancel()
	if list := n.candidates(ctx, s, s.Commit-min(s.Commit, raft.Index(n.Policy.Lag))); len(list) > 0 {
		return list[0].id
	}
	return raft.PeerID{}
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
		result += ". Leadership returns to a more preferred voter once that voter is stable, after " +
			minStablePeriod.String() + " or more; to prevent that, change preferred_leaders"
	}
	return result, nil
}
