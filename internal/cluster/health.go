package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// findings are what the autopilot has seen at its last turn.
type findings struct {
	mu      sync.Mutex // guards the fields below
	term    raft.Term  // in which it led; zero: it has not had a turn
	servers []membership.Server
	members []membership.Member // of gossip
	relays  map[string]string   // see Node.relays
	advice  membership.Advice
}

func (f *findings) set(term raft.Term, servers []membership.Server, members []membership.Member, relays map[string]string, a membership.Advice) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.term, f.servers, f.members, f.relays, f.advice = term, servers, members, relays, a
}

// health tells what the leader of a term has found.
func (f *findings) health(term raft.Term, leader string, p membership.Policy) (*peers.ClusterHealth, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return nil, fmt.Errorf("%s leads since a moment ago, and has not looked after the others yet: ask again", leader)
	}
	h := &peers.ClusterHealth{Leader: leader, Term: uint64(term), Action: f.advice.Action.String(), Why: f.advice.Why}
	var voters []membership.Voter
	for _, s := range f.servers {
		v := f.server(s, p)
		if s.Voter {
			voters = append(voters, membership.Voter{Name: s.Name, Healthy: v.Fit})
			if v.Fit {
				h.Healthy++
			}
		}
		h.Servers = append(h.Servers, v)
	}
	slices.SortFunc(h.Servers, func(a, b peers.ServerHealth) int { return strings.Compare(a.Name+a.ID, b.Name+b.ID) })
	h.Voters, h.Needed, h.Margin = len(voters), membership.Majority(len(voters)), membership.Margin(voters)
	return h, nil
}

// server is called with mu held.
func (f *findings) server(s membership.Server, p membership.Policy) peers.ServerHealth {
	v := peers.ServerHealth{
		Name: s.Name, ID: s.ID, Role: "learner", Fit: p.Fit(s), Contact: -1, Behind: s.Behind,
		Healthy: s.Healthy.Milliseconds(), Silent: s.Silent.Milliseconds(), Relay: f.relays[s.ID],
	}
	if s.Contact >= 0 {
		v.Contact = s.Contact.Milliseconds()
	}
	switch {
	case s.Leader:
		v.Role = "leader"
	case s.Voter:
		v.Role = "voter"
	}
	if i := slices.IndexFunc(f.members, func(m membership.Member) bool { return peers.IDOf(m.Peer).String() == s.ID }); i >= 0 {
		v.Gossip = f.members[i].Status.String()
	}
	return v
}

// healthWait is how long a request for the health waits for a leader that knows it: after an election that takes a moment.
const healthWait = 2 * time.Second

// Health returns how the nodes of the cluster are, as its leader sees them.
func (n *Node) Health(ctx context.Context) (*peers.ClusterHealth, error) {
	return retry(ctx, healthWait, healthWait/10, func() (h *peers.ClusterHealth, again bool, err error) {
		h, err = n.healthNow(ctx)
		return h, err != nil && peers.CodeOf(err) != peers.CodeRemoved, err
	})
}

func (n *Node) healthNow(ctx context.Context) (*peers.ClusterHealth, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	if s.Role == raft.Leader {
		return n.findings.health(s.Term, n.Directory.Self.Name, n.Policy)
	}
	i := slices.IndexFunc(s.Config.Peers(), func(p raft.Peer) bool { return p.ID == s.Leader })
	if i < 0 {
		return nil, n.NoLeader(ctx)
	}
	r, err := peers.Ask(ctx, n.Transport, s.Config.Peers()[i].Address, peers.Question{Health: true})
	if err == nil && r.Health == nil {
		err = errors.New("the leader does not tell")
	}
	if err == nil && len(r.Health.Servers) == 0 { // see healthForNonMember
		return nil, removedError(r.Health.Leader)
	}
	return r.Health, err
}

// NoLeader returns why the node has no leader. It queries the other members, because a removed node
// cannot detect its removal from its own log.
func (n *Node) NoLeader(ctx context.Context) error {
	if err := n.Removal(); err != nil {
		return err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return err
	}
	members := s.Config.Peers()
	if len(members) == 0 {
		err := fmt.Errorf("no leader has let this node in yet: one must be there, and reach its Raft port, %s",
			n.Address)
		return n.withMismatches(err)
	}
	ctx, cancel := context.WithTimeout(ctx, peers.AskTime)
	defer cancel()
	answers := make(chan *peers.ClusterHealth, len(members))
	for _, p := range members {
		go func() { answers <- n.fetchHealth(ctx, p.Address) }()
	}
	err = errMajorityDown
	for range members {
		switch h := <-answers; {
		case h == nil:
		case n.isListed(h):
			err = fmt.Errorf("%s leads, and this node does not hear it: the leader must reach its Raft port, %s", h.Leader, n.Address)
		default:
			err = removedError(h.Leader)
		}
	}
	return n.withMismatches(err)
}

// fetchHealth requests a health report from the node at address. It returns nil if the request
// fails or if the node belongs to another cluster, which may have taken over a member's address.
func (n *Node) fetchHealth(ctx context.Context, address string) *peers.ClusterHealth {
	resp, err := peers.Ask(ctx, n.Transport, address, peers.Question{Health: true})
	if err != nil || resp.Health == nil {
		return nil
	}
	if remote, err := n.Transport.Probe(ctx, address); err != nil || remote.Cluster != n.Cluster {
		n.Logger.Debug("ignored a health report from outside the cluster", slog.String("raft", address))
		return nil
	}
	return resp.Health
}

// isListed reports whether a health report lists this node as a member.
func (n *Node) isListed(h *peers.ClusterHealth) bool {
	return slices.ContainsFunc(h.Servers, func(s peers.ServerHealth) bool { return s.ID == n.Self.String() })
}

// TellNoLeader logs why this node has no leader, once the reason has lasted for a while, and when there is a leader again.
func (n *Node) TellNoLeader(ctx context.Context) error {
	const while = 10 * time.Second
	tick := time.NewTicker(while)
	defer tick.Stop()
	var last, told string // the reason at the last look, and the one that was logged
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if n.Removal() != nil {
			continue // already logged
		}
		if leader := n.Role.Now().Leader; !leader.IsZero() {
			if told != "" {
				n.Logger.Info("this node has a leader again", slog.String("leader", n.Directory.Name(leader)))
			}
			last, told = "", ""
			continue
		}
		why := n.NoLeader(ctx).Error() // may take seconds, in which a leader is found
		if why == last && why != told && n.Role.Now().Leader.IsZero() && ctx.Err() == nil {
			n.Logger.Warn("this node has no leader", slog.String("why", why))
			told = why
		}
		last = why
	}
}

// Admission says that this node is in its cluster, if the leader says so: who is removed hears nothing of it. A leader takes a turn to
// tell of whom it has let in.
func (n *Node) Admission(ctx context.Context, as string) (string, error) {
	turn := time.NewTicker(autopilotEvery)
	defer turn.Stop()
	const turns = 4
	var unheard error
	for range turns {
		var h *peers.ClusterHealth
		h, unheard = n.Health(ctx)
		if unheard == nil && n.isListed(h) {
			return n.Directory.Self.Name + " is " + fmt.Sprintf(as, n.Cluster), nil
		}
		select {
		case <-turn.C:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	const removed = "it was removed, and is not let in again: start it with an empty directory"
	if unheard != nil {
		return "", fmt.Errorf("this node belongs to the cluster %x, and hears nothing of its leader (%w). If the others do, "+removed, n.Cluster, unheard)
	}
	return "", fmt.Errorf("this node belongs to the cluster %x, whose leader does not know it: "+removed, n.Cluster)
}
