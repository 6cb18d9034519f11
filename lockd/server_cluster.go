package lockd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// Init creates a cluster of this node alone; every other node that it gossips with joins it. The node must have been started with
// Config.Join and have found no cluster, and all nodes that it sees must agree. Init returns when the
// cluster is created, or why it is not; nothing has changed then.
func (s *Server) Init(ctx context.Context) error {
	n, err := s.current()
	if err != nil {
		return err
	}
	return n.init(ctx)
}

func (n *node) init(ctx context.Context) error {
	if n.hasJoined() || !n.config.joins() {
		return bootstrap.ErrHasCluster
	}
	return n.initRequests.Create(ctx, n.joined)
}

// NobodyMet is a substring of the error that Join returns if no node responds at the address. New
// code should compare [ErrorCodeOf] with [CodeSeedUnreachable] instead.
const NobodyMet = peers.LegacySeedUnreachable

// Join looks for a cluster at a gossip or Raft address, in the format of membership.ParseSeed. It
// returns when this node has been admitted, or with the reason why it has not. The node must have
// been started with Config.Join or Config.BootstrapExpect and have no cluster yet; if it is already
// in that cluster, Join reports that without an error. Unlike Config.Join, the address is not used
// again after a restart.
func (s *Server) Join(ctx context.Context, seed string) (string, error) {
	n, err := s.open()
	if err != nil {
		return "", err
	}
	return n.seekAt(ctx, seed)
}

func (n *node) seekAt(ctx context.Context, text string) (string, error) {
	seed, err := membership.ParseSeed(text)
	if err != nil {
		return "", err
	}
	if n.gossip == nil {
		return "", errNoGossip
	}
	already := n.hasJoined()
	if err := n.waits.get(); !already && errors.Is(err, bootstrap.ErrRestoreBlocked) {
		return "", err
	}
	n.finder.AddSeed(seed)
	gossipErr := n.gossip.Join(ctx, seed)
	if gossipErr != nil && (already || !n.joinsWithin(ctx, raftSeedTimeout)) {
		return "", peers.WithCode(CodeSeedUnreachable, fmt.Errorf(NobodyMet+": %w", gossipErr))
	}
	if already {
		return n.cluster.Admission(ctx, "in the cluster %x already")
	}
	if clusters, _ := bootstrap.ClustersOf(n.gossip.Members()); len(clusters) == 0 && gossipErr == nil {
		return "", errors.New("the node there has no cluster either; they know each other now: \"lockd cluster init\" on one of them founds one")
	}
	select {
	case <-n.joined:
	case <-ctx.Done():
		return "", errors.Join(context.Cause(ctx), n.waits.get())
	}
	if err := n.role.Wait(ctx, func(at raft.Standing) bool { return at.Config > 0 }); err != nil {
		return "", fmt.Errorf("the cluster %x is found, and its leader has not let this node in yet: %w", n.id.Cluster(), err)
	}
	return n.cluster.Admission(ctx, "let into the cluster %x")
}

// raftSeedTimeout is how long Join waits for a cluster to be found at an address that is not a
// gossip port. The bootstrap probes Raft ports once per second.
const raftSeedTimeout = 2 * time.Second

// joinsWithin reports whether the node finds its cluster before the timeout.
func (n *node) joinsWithin(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case <-n.joined:
		return true
	case <-ctx.Done():
		return false
	}
}

// Order asks for a change of the cluster.
type Order = peers.Order

// OrderKind says what an Order asks for.
type OrderKind = peers.OrderKind

// Kinds of orders.
const (
	OrderRemove   = peers.OrderRemove   // take a node out of the cluster
	OrderPromote  = peers.OrderPromote  // make a learner a voter
	OrderDemote   = peers.OrderDemote   // make a voter a learner
	OrderTransfer = peers.OrderTransfer // make a voter the leader; without a name, any
	OrderEndWait  = peers.OrderEndWait  // end the wait after a restore or recovery; see [Server.EndWait]
)

// ErrNode is wrapped by the error of an order that names no node of the cluster, or two.
var ErrNode = peers.ErrNode

// Order changes the cluster, through its leader, and says what was done. The error wraps membership.ErrQuorum when the change would
// leave too few healthy voters, or ErrNode when there is no such node. After an error of the network or of ctx it may have been done.
func (s *Server) Order(ctx context.Context, o Order) (string, error) {
	n, err := s.current()
	if err != nil {
		return "", err
	}
	return n.order(ctx, o)
}

// Removed is the prefix of the error message of a node that was removed from its cluster. New code
// should compare [ErrorCodeOf] with [CodeRemoved] instead.
const Removed = peers.LegacyRemoved

// ClusterHealth is what the leader knows of the nodes of its cluster.
type ClusterHealth = peers.ClusterHealth

// ServerHealth is one node, as the leader sees it.
type ServerHealth = peers.ServerHealth

// Health tells how the nodes of the cluster are, as the leader sees them, which is asked. It waits up to two seconds for the
// report of a leader, and then fails.
func (s *Server) Health(ctx context.Context) (*ClusterHealth, error) {
	n, err := s.current()
	if err != nil {
		return nil, err
	}
	return n.health(ctx)
}

func (n *node) order(ctx context.Context, o Order) (string, error) {
	if !n.hasJoined() {
		return "", errJoining
	}
	return n.cluster.Order(ctx, o)
}

func (n *node) health(ctx context.Context) (*ClusterHealth, error) {
	if !n.hasJoined() {
		return nil, errJoining
	}
	return n.cluster.Health(ctx)
}

// GossipMember is a node as this one sees it by gossip.
type GossipMember struct {
	Name     string    `json:"name"`
	ID       string    `json:"id"`
	Cluster  string    `json:"cluster"` // empty: it has none yet
	Gossip   string    `json:"gossip"`  // addresses
	Raft     string    `json:"raft"`
	Client   string    `json:"client"`
	Status   string    `json:"status"` // alive, failed or left
	Since    time.Time `json:"since"`  // of the status
	Zone     string    `json:"zone,omitempty"`
	Build    string    `json:"build,omitempty"`
	Joining  bool      `json:"joining,omitempty"`   // it asks to be let into the cluster
	NonVoter bool      `json:"non_voter,omitempty"` // it wants to stay a learner
	Key      string    `json:"key,omitempty"`       // that it encrypts with
	Keys     []string  `json:"keys,omitempty"`      // that it can decrypt with
}

// GossipMembers returns the nodes that this one knows by gossip, itself too; none if it does not gossip. It fails before the node
// listens.
func (s *Server) GossipMembers() ([]GossipMember, error) {
	n, err := s.open()
	if err != nil {
		return nil, err
	}
	return n.gossipMembers(), nil
}

// RotateKeys takes a step of a rotation of the gossip keys on all nodes: install a new one, use it, remove the old one. It returns when
// all have followed. The error wraps membership.ErrMembersMissing when a node of the cluster is not there, or goes before it has followed,
// and membership.ErrKeyOrder when a step before it is missing: nothing has changed then. After any error the same order again is safe.
func (s *Server) RotateKeys(ctx context.Context, o KeyOrder) error {
	n, err := s.open()
	if err != nil {
		return err
	}
	return n.rotate(ctx, o)
}

func (n *node) gossipMembers() []GossipMember {
	if n.gossip == nil {
		return nil
	}
	var list []GossipMember
	for _, m := range n.gossip.Members() {
		g := GossipMember{
			Name: m.Name, ID: peers.IDOf(m.Peer).String(), Gossip: m.Address.String(), Raft: m.Raft, Client: m.Client, Status: m.Status.String(),
			Since: m.Since, Zone: m.Zone, Build: m.Build, Joining: m.Joining, NonVoter: m.NonVoter,
		}
		if m.Cluster != (membership.ClusterID{}) {
			g.Cluster = m.Cluster.String()
		}
		for _, k := range m.Keys {
			g.Keys = append(g.Keys, k.String())
		}
		if len(m.Keys) > 0 {
			g.Key = m.Primary.String()
		}
		list = append(list, g)
	}
	return list
}
