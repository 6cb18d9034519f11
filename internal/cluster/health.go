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
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// healthCache holds the observations from the latest autopilot iteration.
type healthCache struct {
	mu       sync.Mutex // guards the fields below
	term     raft.Term  // term of the iteration; zero before the first one
	servers  []membership.Server
	members  []membership.Member // gossip members
	relays   map[string]string   // relay names by member ID
	unlinked []string            // IDs of the members that cannot forward requests
	advice   membership.Advice
}

func (c *healthCache) set(
	term raft.Term,
	servers []membership.Server,
	members []membership.Member,
	relays map[string]string,
	unlinked []string,
	advice membership.Advice,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term = term
	c.servers = servers
	c.members = members
	c.relays = relays
	c.unlinked = unlinked
	c.advice = advice
}

// report returns the health report. It fails if autopilot has not run in the given term yet.
func (c *healthCache) report(term raft.Term, leader string, p membership.Policy) (*nodetypes.ClusterHealth, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term {
		return nil, fmt.Errorf("%s was just elected and has no health report yet; try again", leader)
	}
	h := &nodetypes.ClusterHealth{
		Leader: leader, Term: uint64(term), Action: c.advice.Action.String(), Why: c.advice.Why,
	}
	var voters []membership.Voter
	for _, s := range c.servers {
		server := c.serverHealth(s, p)
		if slices.Contains(c.unlinked, s.ID) {
			server.LinkError = "cannot forward requests to the client port of the leader " + leader
		}
		if s.Voter {
			voters = append(voters, membership.Voter{Name: s.Name, Healthy: server.Fit})
			if server.Fit {
				h.Healthy++
			}
		}
		h.Servers = append(h.Servers, server)
	}
	slices.SortFunc(h.Servers, func(a, b nodetypes.ServerHealth) int {
		return strings.Compare(a.Name+a.ID, b.Name+b.ID)
	})
	h.Voters = len(voters)
	h.Needed = membership.Majority(len(voters))
	h.Margin = membership.Margin(voters)
	return h, nil
}

// serverHealth returns the report for one member. The caller must hold mu.
func (c *healthCache) serverHealth(s membership.Server, p membership.Policy) nodetypes.ServerHealth {
	server := nodetypes.ServerHealth{
		Name: s.Name, ID: s.ID, Role: "learner", Fit: p.Fit(s), Contact: -1, Behind: s.Behind,
		Healthy: s.Healthy.Milliseconds(), Silent: s.Silent.Milliseconds(), Relay: c.relays[s.ID],
	}
	if s.Contact >= 0 {
		server.Contact = s.Contact.Milliseconds()
	}
	switch {
	case s.Leader:
		server.Role = "leader"
	case s.Voter:
		server.Role = "voter"
	}
	hasID := func(m membership.Member) bool { return peers.RaftID(m.Peer).String() == s.ID }
	if i := slices.IndexFunc(c.members, hasID); i >= 0 {
		server.Gossip = c.members[i].Status.String()
	}
	return server
}

// healthTimeout is how long Health retries. A new leader needs a moment to produce its first
// report.
const healthTimeout = 2 * time.Second

// Health returns the leader's health report. It retries failures for up to healthTimeout, unless
// this node was removed.
func (n *Node) Health(ctx context.Context) (*nodetypes.ClusterHealth, error) {
	return retry(ctx, healthTimeout, healthTimeout/10, func() (h *nodetypes.ClusterHealth, retryable bool, err error) {
		h, err = n.healthOnce(ctx)
		return h, err != nil && peers.CodeOf(err) != nodetypes.CodeRemoved, err
	})
}

func (n *Node) healthOnce(ctx context.Context) (*nodetypes.ClusterHealth, error) {
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	if s.Role == raft.Leader {
		return n.health.report(s.Term, n.Directory.Self.Name, n.Policy)
	}
	address, ok := addressOf(s.Config, s.Leader)
	if !ok {
		return nil, n.NoLeaderError(ctx)
	}
	resp, err := peers.Call(ctx, n.Transport, address, peers.Request{Health: true})
	if err == nil && resp.Health == nil {
		err = errors.New("the leader's response contains no health report")
	}
	// A report without servers means that this node was removed; see healthForNonMember.
	if err == nil && len(resp.Health.Servers) == 0 {
		return nil, removedError(resp.Health.Leader)
	}
	return resp.Health, err
}

// NoLeaderError returns an error that explains why this node has no leader. It queries the other
// members, because a removed node cannot detect its removal from its own log.
func (n *Node) NoLeaderError(ctx context.Context) error {
	if err := n.Removal(); err != nil {
		return err
	}
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return err
	}
	members := s.Config.Peers()
	if len(members) == 0 {
		err := fmt.Errorf(
			"this node has not been admitted yet: the cluster needs a leader that can reach its Raft port, %s",
			n.Address)
		return n.withMismatches(err)
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	reports := make(chan *nodetypes.ClusterHealth, len(members))
	for _, p := range members {
		go func() { reports <- n.fetchHealth(ctx, p.Address) }()
	}
	err = n.diagnoseVoters(ctx, s.Config.Voters)
	for range members {
		switch h := <-reports; {
		case h == nil:
		case n.isListed(h):
			err = fmt.Errorf(
				"%s is the leader but has not contacted this node: it must be able to reach this node's Raft port, %s",
				h.Leader, n.Address)
		default:
			err = removedError(h.Leader)
		}
	}
	return n.withMismatches(err)
}

// fetchHealth requests a health report from the node at address. It returns nil if the request
// fails or if the node belongs to another cluster, which may have taken over a member's address.
func (n *Node) fetchHealth(ctx context.Context, address string) *nodetypes.ClusterHealth {
	resp, err := peers.Call(ctx, n.Transport, address, peers.Request{Health: true})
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
func (n *Node) isListed(h *nodetypes.ClusterHealth) bool {
	return slices.ContainsFunc(h.Servers, func(s nodetypes.ServerHealth) bool { return s.ID == n.Self.String() })
}

// logLeaderLoss runs until ctx is done. When two consecutive checks find the same reason why this
// node has no leader, it logs that reason. It also logs a message when the node regains a leader.
//
// The checks are at fixed times, so a leader that lasts only briefly does not postpone them.
func (n *Node) logLeaderLoss(ctx context.Context) {
	const interval = 10 * time.Second
	start := time.Now()
	n.State.whenever(ctx, State.isLeaderless, func() {
		var previousReason, loggedReason string
		for sleep.For(ctx, interval-time.Since(start)%interval) {
			if n.Removal() != nil {
				continue // already logged
			}
			if s := n.State.Current(); s.HasLeader() {
				if loggedReason != "" {
					n.Logger.Info("this node has a leader again", slog.String("leader", n.Directory.Name(s.Leader)))
				}
				return
			}
			// NoLeaderError can take seconds, so the leader is checked again afterward.
			reason := n.NoLeaderError(ctx).Error()
			isDue := reason == previousReason && reason != loggedReason
			if isDue && !n.State.Current().HasLeader() && ctx.Err() == nil {
				n.Logger.Warn("this node has no leader", slog.String("why", reason))
				loggedReason = reason
			}
			previousReason = reason
		}
	})
}

// ConfirmMembership checks that the leader lists this node as a member. The check needs the leader,
// because a removed node cannot detect its removal locally. It retries, because a new member
// appears in the health report only after the next autopilot iteration, and as healthy only after
// it has acknowledged an entry. A member that needs longer to catch up is also confirmed.
//
// On success it returns "NAME is " followed by format, which must contain one formatting verb for
// the cluster ID.
func (n *Node) ConfirmMembership(ctx context.Context, format string) (string, error) {
	ticker := time.NewTicker(autopilotInterval)
	defer ticker.Stop()
	const maxAttempts = 4
	var err error
	isHealthySelf := func(s nodetypes.ServerHealth) bool { return s.ID == n.Self.String() && s.Fit }
	for attempt := 1; attempt <= maxAttempts; attempt++ {
		var h *nodetypes.ClusterHealth
		h, err = n.Health(ctx)
		if err == nil && n.isListed(h) && (attempt == maxAttempts || slices.ContainsFunc(h.Servers, isHealthySelf)) {
			return n.Directory.Self.Name + " is " + fmt.Sprintf(format, n.Cluster), nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	const advice = "it was removed and cannot rejoin: restart it with an empty data directory"
	if err != nil {
		return "", fmt.Errorf(
			"this node belongs to cluster %x but cannot reach the leader (%w); if the other nodes can, "+advice,
			n.Cluster, err)
	}
	return "", fmt.Errorf("this node belongs to cluster %x but the leader does not list it; "+advice, n.Cluster)
}
