package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

const (
	// autopilotInterval is the time between autopilot iterations.
	autopilotInterval = 500 * time.Millisecond
	// autopilotDelay is the time before a new leader's first iteration, in which the members can
	// respond to it.
	autopilotDelay = 100 * time.Millisecond
)

// autopilot admits new nodes, promotes learners and replaces dead voters, as far as the policy
// allows. It is a duty of the leader.
type autopilot struct {
	n             *Node
	term          raft.Term                    // term to which leaderSince and observations apply
	leaderSince   time.Time                    // start of this node's leadership
	observations  map[raft.PeerID]*observation // one for each member
	lastAdvice    string                       // reason for the most recently logged advice
	lastRejection string                       // most recently logged rejection: node ID and reason
	joinCursor    int                          // round-robin counter for nextJoiningNode
}

// observation records when a member became healthy, unreachable or unable to forward requests. A
// zero time means that the member is not in that state.
type observation struct{ healthySince, unreachableSince, unlinkedSince time.Time }

// run runs iterations until the leadership ends.
func (a *autopilot) run(ctx context.Context, l leadership) {
	for next := time.Now().Add(autopilotDelay); l.lasts(ctx, time.Until(next)); {
		now := time.Now()
		next = now.Add(autopilotInterval)
		if err := a.step(ctx, now); err != nil && ctx.Err() == nil && !isTransient(err) {
			a.n.Logger.Warn("autopilot failed to change the configuration", slog.Any("error", err))
		}
	}
}

// isTransient reports whether an operation that failed with err may succeed when retried.
func isTransient(err error) bool {
	_, notLeader := errors.AsType[*raft.NotLeaderError](err)
	return notLeader || errors.Is(err, raft.ErrConfigPending) || errors.Is(err, raft.ErrConfigChanged) ||
		errors.Is(err, raft.ErrTransferring) || errors.Is(err, raft.ErrNotCaughtUp)
}

// step runs one iteration, which makes at most one configuration change.
func (a *autopilot) step(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, _, err := a.n.Raft.Status(ctx)
	if err != nil || s.Role != raft.Leader || !s.Ready || s.Config.Joint() || !s.Transfer.IsZero() {
		return err
	}
	if s.Term != a.term {
		a.term = s.Term
		a.leaderSince = now
		a.observations = map[raft.PeerID]*observation{}
	}
	members := a.n.gossipMembers()
	servers := a.observe(now, s, members)
	advice := membership.Advise(a.n.Policy, now.Sub(a.leaderSince), servers)
	// A new leader gives the members one iteration to respond before it reports their health.
	hasNotAcked := func(p raft.PeerStatus) bool { return p.Match == 0 }
	if now.After(a.leaderSince) || !slices.ContainsFunc(s.Peers, hasNotAcked) {
		a.n.health.set(s.Term, servers, members, a.n.relays(s.Config), a.findUnlinked(now, s), advice)
	}
	if attempted, err := a.changeAddress(ctx, s); attempted || err != nil {
		return err
	}
	if p, ok := a.nextJoiningNode(s, members); ok && a.admit(ctx, s, p) {
		return nil
	}
	return a.apply(ctx, s, advice)
}

// relays maps the ID of each member that is reached via a relay to the name of that relay.
func (n *Node) relays(c raft.Config) map[string]string {
	names := map[string]string{}
	for _, p := range c.Peers() {
		if relay := n.Relay(p.ID); !relay.IsZero() && relay != p.ID {
			names[p.ID.String()] = n.Directory.Name(relay)
		}
	}
	return names
}

// nextJoiningNode returns one of the nodes that request admission via gossip, in round-robin order.
func (a *autopilot) nextJoiningNode(s raft.Status, members []membership.Member) (raft.Peer, bool) {
	joiningNodes := slices.DeleteFunc(slices.Clone(members), func(m membership.Member) bool {
		return m.Status != membership.Alive || !m.Joining || m.Cluster != membership.ClusterID(a.n.Cluster) ||
			s.Config.Contains(peers.RaftID(m.Peer))
	})
	if len(joiningNodes) == 0 {
		return raft.Peer{}, false
	}
	m := joiningNodes[a.joinCursor%len(joiningNodes)]
	a.joinCursor++
	return raft.Peer{ID: peers.RaftID(m.Peer), Address: m.Raft}, true
}

// admit attempts to admit p and reports whether it succeeded. It logs each new reason for a
// rejection.
func (a *autopilot) admit(ctx context.Context, s raft.Status, p raft.Peer) bool {
	err := a.n.admit(ctx, s, p)
	if !isRejection(err) {
		return err == nil
	}
	if reason := p.ID.String() + err.Error(); reason != a.lastRejection {
		a.n.Logger.Warn("rejected a join request", slog.String("node", p.ID.String()),
			slog.String("raft", p.Address), slog.Any("error", err))
		a.lastRejection = reason
	}
	return false
}

// sinceLastContact returns the time since a peer last responded to the leader. It reports false if
// the leader does not track the peer.
func sinceLastContact(s raft.Status, id raft.PeerID) (elapsed time.Duration, ok bool) {
	if id == s.ID {
		return 0, true
	}
	i := slices.IndexFunc(s.Peers, func(p raft.PeerStatus) bool { return p.ID == id })
	if i < 0 {
		return 0, false
	}
	return s.Now - s.Peers[i].Heard, true // Heard is the time of the last response
}

// hasLostAddress reports whether another member has responded from the address of p since p last
// did. Then p has stopped, however recent its response is.
func hasLostAddress(s raft.Status, p raft.Peer) bool {
	own, _ := sinceLastContact(s, p.ID)
	return slices.ContainsFunc(s.Config.Peers(), func(other raft.Peer) bool {
		if other.Address != p.Address {
			return false
		}
		elapsed, ok := sinceLastContact(s, other.ID)
		return ok && elapsed < own
	})
}

// observe updates the observations and returns the input for [membership.Advise].
func (a *autopilot) observe(now time.Time, s raft.Status, members []membership.Member) (servers []membership.Server) {
	for _, p := range s.Config.Peers() {
		server := membership.Server{
			ID:       p.ID.String(),
			Name:     a.n.Directory.Name(p.ID),
			Voter:    s.Config.IsVoter(p.ID),
			Leader:   p.ID == s.ID,
			Contact:  -1,
			NonVoter: !a.n.wantsVote(p.ID),
		}
		if elapsed, ok := sinceLastContact(s, p.ID); ok {
			server.Contact = elapsed
		}
		if i := slices.IndexFunc(s.Peers, func(q raft.PeerStatus) bool { return q.ID == p.ID }); i >= 0 {
			// Behind is the replication lag, in committed entries.
			server.Behind = uint64(s.Commit - min(s.Commit, s.Peers[i].Match))
			// A new leader initializes each member's last contact to the time of the election, so a
			// dead member would appear healthy at first. Until the member acknowledges an entry,
			// report that it has never responded.
			if s.Peers[i].Match == 0 && now.Sub(a.leaderSince) < a.n.ElectionTimeout+autopilotInterval &&
				a.n.Policy.Fit(server) {
				server.Contact = -1
			}
		}
		if server.InContact() && hasLostAddress(s, p) {
			server.Contact = -1
		}
		// A member that gossip does not list, for example because gossip is disabled, is judged
		// only by its contact with the leader.
		absentFromGossip := true
		hasID := func(m membership.Member) bool { return peers.RaftID(m.Peer) == p.ID }
		if i := slices.IndexFunc(members, hasID); i >= 0 {
			server.Gossip = members[i].Status
			absentFromGossip = members[i].Status != membership.Alive
		}
		o := a.observations[p.ID]
		if o == nil {
			o = &observation{}
			a.observations[p.ID] = o
		}
		server.Healthy = trackDuration(&o.healthySince, now, a.n.Policy.Fit(server))
		// Silent is how long the member has been unreachable via both gossip and Raft.
		server.Silent = trackDuration(&o.unreachableSince, now, absentFromGossip && !server.InContact())
		servers = append(servers, server)
	}
	for id := range a.observations {
		if !s.Config.Contains(id) {
			delete(a.observations, id)
		}
	}
	return servers
}

// findUnlinked returns the IDs of the members that follow this leader, but have been unable to
// forward requests to it for maxUnlinked.
func (a *autopilot) findUnlinked(now time.Time, s raft.Status) (ids []string) {
	const maxUnlinked = 2 * time.Second
	for id, o := range a.observations {
		if trackDuration(&o.unlinkedSince, now, a.n.isReachable(s, id) && !a.n.isLinked(id)) >= maxUnlinked {
			ids = append(ids, id.String())
		}
	}
	return ids
}

// trackDuration returns how long a condition has been continuously true. It stores the start of
// that period in *start.
func trackDuration(start *time.Time, now time.Time, condition bool) time.Duration {
	if !condition {
		*start = time.Time{}
		return 0
	}
	if start.IsZero() {
		*start = now
	}
	return now.Sub(*start)
}

// apply makes the configuration change that advice recommends. advice.In is the ID of the learner
// to promote, and advice.Out is the ID of the member to demote or remove.
func (a *autopilot) apply(ctx context.Context, s raft.Status, advice membership.Advice) error {
	isDevNode := a.n.InMemory && len(s.Config.Peers()) == 1
	if advice.Why != a.lastAdvice && advice.Why != "" && !isDevNode {
		a.n.Logger.Info("autopilot", slog.String("action", advice.Action.String()), slog.String("why", advice.Why))
	}
	a.lastAdvice = advice.Why
	if advice.Action == membership.Nothing {
		return nil
	}
	next := raft.Config{Voters: slices.Clone(s.Config.Voters), Learners: slices.Clone(s.Config.Learners)}
	hasID := func(id string) func(raft.Peer) bool { return func(p raft.Peer) bool { return p.ID.String() == id } }
	if i := slices.IndexFunc(next.Learners, hasID(advice.In)); i >= 0 {
		next.Voters, next.Learners = append(next.Voters, next.Learners[i]), slices.Delete(next.Learners, i, i+1)
	}
	next.Learners = slices.DeleteFunc(next.Learners, hasID(advice.Out))
	if i := slices.IndexFunc(next.Voters, hasID(advice.Out)); i >= 0 {
		if advice.Action == membership.Swap {
			next.Learners = append(next.Learners, next.Voters[i])
		}
		next.Voters = slices.Delete(next.Voters, i, i+1)
	}
	if _, err := a.n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return fmt.Errorf("%s: %w", advice.Action, err)
	}
	a.n.Logger.Info("autopilot changed the configuration",
		slog.String("action", advice.Action.String()), slog.String("in", advice.In), slog.String("out", advice.Out),
		slog.String("why", advice.Why))
	return nil
}
