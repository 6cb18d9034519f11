package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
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
	// connectTime is the time that a voter that has just returned gets to connect to the leader.
	connectTime = 250 * time.Millisecond
)

// placement moves the leadership to the voter with the best reach, and among equals to the most
// preferred one. Every transfer is an improvement in that order, so the leadership comes to rest
// while the faults stay the same. placement is a duty of the leader.
type placement struct {
	n           *Node
	term        raft.Term                 // term to which commit and stableSince apply
	commit      raft.Index                // commit index at the previous iteration
	stableSince map[raft.PeerID]time.Time // for each voter that can lead
	backoffs    map[raft.PeerID]backoff   // for each member that this node has transferred to
	failures    backoff                   // failed transfers to a voter with a better reach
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

// next returns the backoff after another transfer.
func (b backoff) next(now time.Time) backoff {
	return backoff{min(b.doublingsAt(now)+1, maxDoublings), now}
}

// run transfers the leadership as soon as another voter is a better leader. It returns when the
// leadership has ended.
func (p *placement) run(ctx context.Context, l leadership) {
	defer p.n.conditions.passedOver.Store(nil)
	for l.lasts(ctx, placementInterval) {
		if s, ok := p.leaderStatus(ctx); ok {
			p.improveReach(ctx, s)
		}
		if s, ok := p.leaderStatus(ctx); ok {
			p.applyPreference(ctx, s)
		} else {
			p.n.conditions.passedOver.Store(nil)
		}
	}
}

// leaderStatus returns the Raft status if this node is a leader that can start a transfer.
func (p *placement) leaderStatus(ctx context.Context) (s raft.Status, ok bool) {
	s, _, err := p.n.Raft.Status(ctx)
	return s, err == nil && s.Role == raft.Leader && s.Ready && !s.Config.Joint() && s.Transfer.IsZero()
}

// improveReach transfers the leadership if this leader does not serve some voter, and a candidate
// with a better reach would.
func (p *placement) improveReach(ctx context.Context, s raft.Status) {
	n, voters := p.n, idsOf(s.Config.Voters)
	unserved := without(voters, n.servedMembers(s)...)
	if len(unserved) == 0 || time.Since(p.failures.lastTransfer) < placementInterval<<p.failures.doublings {
		return
	}
	// Most unserved voters are simply down, so the first survey tests no other links.
	candidates, limit := n.successors(ctx, s), max(n.stepTime(), placementInterval)
	reach := n.survey(ctx, limit, s, candidates, unserved)
	candidates = slices.DeleteFunc(candidates, func(id raft.PeerID) bool { return len(reach[id].Served) == 0 })
	if len(candidates) == 0 || !sleep.For(ctx, connectTime) {
		return
	}
	reach = n.survey(ctx, limit, s, append([]raft.PeerID{n.Self}, candidates...), voters)
	best := slices.MaxFunc(candidates, func(a, b raft.PeerID) int { return compareReach(reach[a], reach[b]) })
	current, ok := p.leaderStatus(ctx)
	if !ok || current.Term != s.Term {
		return
	}
	// A test can time out under load, so a link that carries traffic counts as working.
	gained := without(reach[best].Served, slices.Concat(reach[n.Self].Served, n.servedMembers(current))...)
	hasQuorum := s.Config.HasQuorum(func(id raft.PeerID) bool { return slices.Contains(reach[best].Served, id) })
	if len(gained) == 0 || !hasQuorum || compareReach(reach[best], reach[n.Self]) <= 0 {
		return
	}
	log := n.Logger.With(slog.String("node", n.displayName(best)), slog.String("unserved", n.joinNames(gained)))
	if _, err := n.transfer(ctx, s, raft.Peer{ID: best}); err == nil {
		log.Warn("transferred leadership to a better connected voter")
	} else if ctx.Err() == nil && !errors.Is(err, raft.ErrDiskStalled) { // that rejection delays no request
		p.failures = p.failures.next(time.Now())
		log.Warn("failed to transfer leadership to a better connected voter", slog.Any("error", err))
	}
}

// applyPreference transfers the leadership to a more preferred voter that is stable and has at
// least the reach of this leader.
func (p *placement) applyPreference(ctx context.Context, s raft.Status) {
	self := p.n.Profile
	if self.Rank(self.PreferredLeaders) == 0 {
		return
	}
	if s.Term != p.term {
		p.term = s.Term
		p.commit = s.Commit
		p.stableSince = nil
	}
	maps.DeleteFunc(p.backoffs, func(id raft.PeerID, _ backoff) bool { return !s.Config.Contains(id) })
	// A voter keeps up if it has the entries that were committed one iteration ago. A limit on the
	// number of missing entries would exclude a distant voter under load.
	candidates := p.n.candidates(ctx, s, p.commit)
	if !slices.ContainsFunc(candidates, func(c candidate) bool { return shouldYield(self, c.NodeReport) }) {
		p.n.conditions.passedOver.Store(nil)
	}
	now, previous := time.Now(), p.stableSince
	p.commit, p.stableSince = s.Commit, map[raft.PeerID]time.Time{}
	for _, c := range candidates {
		if c.QuorumRTT > 0 && c.writeDelay == 0 { // the voter can reach a quorum, and is fast
			p.stableSince[c.id] = cmp.Or(previous[c.id], now)
		}
	}
	for _, c := range candidates {
		since, isStable := p.stableSince[c.id]
		doublings := p.backoffs[c.id].doublingsAt(now)
		if !isStable || min(now.Sub(since), c.uptime) < minStablePeriod<<doublings || !shouldYield(self, c.NodeReport) {
			continue
		}
		if !p.keepsReach(ctx, s, c) {
			delete(p.stableSince, c.id)
			continue
		}
		// A failed transfer counts too, because it also delays requests.
		p.backoffs[c.id], p.stableSince = p.backoffs[c.id].next(now), nil
		if _, err := p.n.transfer(ctx, s, raft.Peer{ID: c.id}); err == nil {
			p.n.Logger.Info("transferred leadership to a preferred voter", slog.String("node", c.Name))
		} else if ctx.Err() == nil {
			p.n.Logger.Warn("failed to transfer leadership to a preferred voter", slog.String("node", c.Name),
				slog.Any("error", err))
		}
		return
	}
}

// keepsReach reports whether a candidate would serve every member that this leader serves, and has
// no worse reach. Otherwise it publishes the reason.
func (p *placement) keepsReach(ctx context.Context, s raft.Status, c candidate) bool {
	n, served := p.n, p.n.servedMembers(s)
	reach := n.survey(ctx, maxSurveyTime, s, []raft.PeerID{n.Self, c.id}, served)
	lost := without(served, reach[c.id].Served...)
	if len(lost) == 0 {
		lost = without(reach[n.Self].Mutual, reach[c.id].Mutual...)
	}
	if len(lost) == 0 {
		n.conditions.passedOver.Store(nil)
		return true
	}
	reason := fmt.Sprintf("the preferred voter %s does not lead, because connections between it and %s fail",
		c.Name, n.joinNames(without(lost, c.id)))
	previous := n.conditions.passedOver.Swap(&reason)
	if ctx.Err() == nil && (previous == nil || *previous != reason) {
		n.Logger.Warn("not transferring leadership to a preferred voter", slog.String("why", reason))
	}
	return false
}

func (n *Node) joinNames(ids []raft.PeerID) string {
	var names []string
	for _, id := range ids {
		names = append(names, n.displayName(id))
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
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
