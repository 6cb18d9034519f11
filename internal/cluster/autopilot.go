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

// autopilotEvery is how often the leader's autopilot looks at the cluster.
const autopilotEvery = 500 * time.Millisecond

// autopilot admits nodes that ask to join, promotes learners to voters, and replaces dead nodes, as far as this node's settings allow. It
// runs while its node leads.
type autopilot struct {
	n       *Node
	leader  raft.Term                    // the times below count in this term
	since   time.Time                    // since when this node leads
	seen    map[raft.PeerID]*observation // of the servers in the configuration
	said    string                       // the last advice that was logged
	refused string                       // the node that was refused last, and why
	turns   int                          // counts the probes of nodes that ask to join
}

// observation is since when a server has been healthy, or silent.
type observation struct{ healthy, silent time.Time }

// Autopilot looks after the cluster until ctx ends, while this node leads.
func (n *Node) Autopilot(ctx context.Context) error {
	w := &autopilot{n: n, seen: map[raft.PeerID]*observation{}}
	tick := time.NewTicker(autopilotEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if w.n.Role.Now().Role != raft.Leader {
			continue
		}
		if err := w.turn(ctx, time.Now()); err != nil && ctx.Err() == nil && !isPassing(err) {
			w.n.Logger.Warn("the cluster could not be changed", slog.Any("error", err))
		}
	}
}

// isPassing reports whether a later attempt may succeed after an error.
func isPassing(err error) bool {
	_, moved := errors.AsType[*raft.NotLeaderError](err)
	return moved || errors.Is(err, raft.ErrConfigPending) || errors.Is(err, raft.ErrConfigChanged) || errors.Is(err, raft.ErrTransferring) ||
		errors.Is(err, raft.ErrNotCaughtUp)
}

// turn makes at most one change.
func (w *autopilot) turn(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, _, err := w.n.Raft.Status(ctx)
	if err != nil || s.Role != raft.Leader || !s.Ready || s.Config.Joint() || !s.Transfer.IsZero() {
		return err
	}
	if s.Term != w.leader {
		w.leader, w.since, w.seen = s.Term, now, map[raft.PeerID]*observation{}
	}
	members := w.n.members()
	servers := w.observe(now, s, members)
	advice := membership.Advise(w.n.Policy, now.Sub(w.since), servers)
	// A new leader gives the members one turn to answer before it reports on them.
	unheard := func(p raft.PeerStatus) bool { return p.Match == 0 }
	if now.After(w.since) || !slices.ContainsFunc(s.Peers, unheard) {
		w.n.findings.set(s.Term, servers, members, w.n.relays(s.Config), advice)
	}
	if one, err := w.changeAddress(ctx, s); one || err != nil {
		return err
	}
	if p, ok := w.applicant(s, members); ok && w.admit(ctx, s, p) {
		return nil
	}
	return w.follow(ctx, s, advice)
}

// relays returns the names of those by whom this node reaches members, by the ids of these.
func (n *Node) relays(c raft.Config) map[string]string {
	by := map[string]string{}
	for _, p := range c.Peers() {
		if relay := n.Relay(p.ID); !relay.IsZero() && relay != p.ID {
			by[p.ID.String()] = n.Directory.Name(relay)
		}
	}
	return by
}

// applicant returns one of the nodes that request admission via gossip, in round-robin order.
func (w *autopilot) applicant(s raft.Status, members []membership.Member) (raft.Peer, bool) {
	asking := slices.DeleteFunc(slices.Clone(members), func(m membership.Member) bool {
		return m.Status != membership.Alive || !m.Joining || m.Cluster != membership.ClusterID(w.n.Cluster) || s.Config.Contains(peers.IDOf(m.Peer))
	})
	if len(asking) == 0 {
		return raft.Peer{}, false
	}
	m := asking[w.turns%len(asking)]
	w.turns++
	return raft.Peer{ID: peers.IDOf(m.Peer), Address: m.Raft}, true
}

// admit attempts to admit p and reports whether it succeeded. It logs each new reason for a
// rejection.
func (w *autopilot) admit(ctx context.Context, s raft.Status, p raft.Peer) bool {
	err := w.n.admit(ctx, s, p)
	if err == nil || errors.Is(err, errAdmissionPending) || isPassing(err) {
		return err == nil
	}
	if reason := p.ID.String() + err.Error(); reason != w.refused {
		w.n.Logger.Warn("a node that asks to join was refused", slog.String("node", p.ID.String()),
			slog.String("raft", p.Address), slog.Any("error", err))
		w.refused = reason
	}
	return false
}

// silence returns for how long the leader has not heard from a peer.
func silence(s raft.Status, id raft.PeerID) (silent time.Duration, known bool) {
	if id == s.ID {
		return 0, true
	}
	i := slices.IndexFunc(s.Peers, func(p raft.PeerStatus) bool { return p.ID == id })
	if i < 0 {
		return 0, false
	}
	return s.Now - s.Peers[i].Heard, true
}

// observe updates the observations, and returns the servers as membership.Advise takes them.
func (w *autopilot) observe(now time.Time, s raft.Status, members []membership.Member) (servers []membership.Server) {
	for _, p := range s.Config.Peers() {
		v := membership.Server{
			ID: p.ID.String(), Name: w.n.Directory.Name(p.ID), Voter: s.Config.IsVoter(p.ID), Leader: p.ID == s.ID, Contact: -1,
			NonVoter: !w.n.wantsVote(p.ID),
		}
		if silent, known := silence(s, p.ID); known {
			v.Contact = silent
		}
		if i := slices.IndexFunc(s.Peers, func(q raft.PeerStatus) bool { return q.ID == p.ID }); i >= 0 {
			v.Behind = uint64(s.Commit - min(s.Commit, s.Peers[i].Match))
			// A new leader counts silence from its election, which would make a dead member look healthy at first.
			if s.Peers[i].Match == 0 && now.Sub(w.since) < w.n.ElectionTimeout+autopilotEvery && w.n.Policy.Fit(v) {
				v.Contact = -1
			}
		}
		gone := true // without gossip only the leader's contact counts
		if i := slices.IndexFunc(members, func(m membership.Member) bool { return peers.IDOf(m.Peer) == p.ID }); i >= 0 {
			v.Gossip = members[i].Status
			gone = members[i].Status != membership.Alive
		}
		o := w.seen[p.ID]
		if o == nil {
			o = &observation{}
			w.seen[p.ID] = o
		}
		v.Healthy = since(&o.healthy, now, w.n.Policy.Fit(v))
		v.Silent = since(&o.silent, now, gone && !v.InContact())
		servers = append(servers, v)
	}
	for id := range w.seen {
		if !s.Config.Contains(id) {
			delete(w.seen, id)
		}
	}
	return servers
}

// since returns for how long a condition has held. It keeps the beginning in from.
func since(from *time.Time, now time.Time, holds bool) time.Duration {
	if !holds {
		*from = time.Time{}
		return 0
	}
	if from.IsZero() {
		*from = now
	}
	return now.Sub(*from)
}

// follow carries out the advice.
func (w *autopilot) follow(ctx context.Context, s raft.Status, a membership.Advice) error {
	if a.Why != w.said && a.Why != "" {
		w.n.Logger.Info("autopilot", slog.String("action", a.Action.String()), slog.String("why", a.Why))
	}
	w.said = a.Why
	if a.Action == membership.Nothing {
		return nil
	}
	next := raft.Config{Voters: slices.Clone(s.Config.Voters), Learners: slices.Clone(s.Config.Learners)}
	is := func(id string) func(raft.Peer) bool { return func(p raft.Peer) bool { return p.ID.String() == id } }
	if i := slices.IndexFunc(next.Learners, is(a.In)); i >= 0 {
		next.Voters, next.Learners = append(next.Voters, next.Learners[i]), slices.Delete(next.Learners, i, i+1)
	}
	next.Learners = slices.DeleteFunc(next.Learners, is(a.Out))
	if i := slices.IndexFunc(next.Voters, is(a.Out)); i >= 0 {
		if a.Action == membership.Swap {
			next.Learners = append(next.Learners, next.Voters[i])
		}
		next.Voters = slices.Delete(next.Voters, i, i+1)
	}
	if _, err := w.n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return fmt.Errorf("%s: %w", a.Action, err)
	}
	w.n.Logger.Info("autopilot has changed the cluster", slog.String("action", a.Action.String()), slog.String("in", a.In), slog.String("out", a.Out),
		slog.String("why", a.Why))
	return nil
}
