package lockd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster"
	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
)

// A BootstrapRecord stores, outside the data directories, whether a cluster has been created. All
// nodes of the cluster share it. The methods must be safe for concurrent use. See
// Config.BootstrapRecord.
type BootstrapRecord interface {
	// Check returns the number of nodes that may create the cluster, or the reason why none may.
	Check(ctx context.Context) (nodes int, err error)
	// Claim durably reserves the creation for the data directory that id identifies. It must fail
	// if Check would, or if another id has claimed the record. The same id can repeat the claim.
	Claim(ctx context.Context, id string) error
	// Seal durably records that a cluster exists. Check and Claim fail from then on.
	Seal(ctx context.Context) error
}

// Init creates a cluster with this node as its only member. The nodes that it has discovered via
// gossip then join that cluster. The node must not have found a cluster, and all discovered nodes
// must agree.
//
// A node with an empty data directory waits for Init if it has Config.Join, or if it listens beyond
// loopback and has no bootstrap setting. Call Init only when the cluster is first installed. After
// the loss of a data directory, a new cluster would grant locks that clients still hold.
//
// Init returns once the cluster exists. If it returns an error, nothing has changed. With
// Config.BootstrapRecord, Init also succeeds if the node has a cluster or is about to join one.
func (s *Server) Init(ctx context.Context) error {
	n, err := s.runningNode()
	if err != nil {
		return err
	}
	_, err = n.joiner.initCluster(ctx)
	return err
}

// Join searches for a cluster at a gossip or Raft address, in the format of membership.ParseSeed.
// It blocks until this node has been admitted and returns a description of the result.
//
// The node must have been started with Config.Join or Config.BootstrapExpect and must not have a
// cluster yet. If it is already a member of that cluster, Join reports that without an error.
// Unlike Config.Join, the address is not used again after a restart.
func (s *Server) Join(ctx context.Context, seed string) (string, error) {
	n, err := s.openedNode()
	if err != nil {
		return "", err
	}
	return n.joinSeed(ctx, seed)
}

func (n *node) joinSeed(ctx context.Context, text string) (string, error) {
	seed, err := membership.ParseSeed(text)
	if err != nil {
		return "", err
	}
	if n.gossip == nil {
		return "", errNoGossip
	}
	wasJoined := n.hasJoined()
	if err := n.joiner.lastErr.get(); !wasJoined && errors.Is(err, bootstrap.ErrRestoreBlocked) {
		return "", err
	}
	n.joiner.finder.AddSeed(seed)
	gossipErr := n.gossip.Join(ctx, seed)
	if gossipErr != nil && (wasJoined || !n.joiner.joinsWithin(ctx, raftSeedTimeout)) {
		return "", peers.WithCode(CodeSeedUnreachable, fmt.Errorf("no node responded at that address: %w", gossipErr))
	}
	if wasJoined {
		return n.member.cluster.ConfirmMembership(ctx, "already a member of cluster %x")
	}
	if clusters, _ := bootstrap.ClustersOf(n.gossip.Members()); len(clusters) == 0 && gossipErr == nil {
		return "", errors.New("the node at that address has no cluster either; the nodes are now connected, " +
			"so run \"lockd cluster init\" on one of them to create a cluster")
	}
	select {
	case <-n.joiner.joined:
	case <-ctx.Done():
		return "", errors.Join(context.Cause(ctx), n.joiner.lastErr.get())
	}
	if err := n.member.tracker.Wait(ctx, func(s cluster.State) bool { return s.Config > 0 }); err != nil {
		return "", fmt.Errorf("found cluster %x, but its leader has not admitted this node yet: %w",
			n.storage.id.Cluster(), err)
	}
	return n.member.cluster.ConfirmMembership(ctx, "now a member of cluster %x")
}

// raftSeedTimeout is how long Join waits for a cluster to be found at an address that is not a
// gossip port. The bootstrap probes Raft ports once per second.
const raftSeedTimeout = 2 * time.Second

// A ClusterCommand is an admin command that changes cluster membership or leadership. See
// [Server.Execute].
//
// See [nodetypes.ClusterCommand] for the fields.
type ClusterCommand = nodetypes.ClusterCommand

// CommandKind selects the operation of a ClusterCommand.
type CommandKind = nodetypes.CommandKind

// Kinds of cluster commands.
const (
	// CommandRemove removes a node from the cluster.
	CommandRemove CommandKind = nodetypes.CommandRemove
	// CommandPromote promotes a learner to voter.
	CommandPromote CommandKind = nodetypes.CommandPromote
	// CommandDemote demotes a voter to learner.
	CommandDemote CommandKind = nodetypes.CommandDemote
	// CommandTransfer transfers leadership to the named voter, or to any voter if no node is named.
	CommandTransfer CommandKind = nodetypes.CommandTransfer
	// CommandEndWait ends the embargo after a restore; see [Server.EndWait].
	CommandEndWait CommandKind = nodetypes.CommandEndWait
)

// ErrNode is wrapped by the error of a cluster command whose node name is unknown or ambiguous.
var ErrNode = peers.ErrNode

// Execute runs a cluster command on the leader and returns a description of the result. The error
// wraps membership.ErrQuorum if the change would leave too few healthy voters, or [ErrNode] if the
// node does not exist. After a network or context error, the command may still have been applied.
func (s *Server) Execute(ctx context.Context, cmd ClusterCommand) (string, error) {
	n, err := s.runningNode()
	if err != nil {
		return "", err
	}
	return n.execute(ctx, cmd)
}

// ClusterHealth is the leader's report on the health of all members.
//
// See [nodetypes.ClusterHealth] for the fields.
type ClusterHealth = nodetypes.ClusterHealth

// ServerHealth is the health of one member, as observed by the leader.
//
// See [nodetypes.ServerHealth] for the fields.
type ServerHealth = nodetypes.ServerHealth

// MemberReport contains the settings and conditions that a member reports about itself.
//
// See [nodetypes.MemberReport] for the fields.
type MemberReport = nodetypes.MemberReport

// Values of MemberReport.Disk.
const (
	DiskFull    = nodetypes.DiskFull    // the free space is below Config.MinFree
	DiskStalled = nodetypes.DiskStalled // log writes take more than a second
)

// HealthWarning describes a condition that needs attention but does not make the cluster unhealthy.
//
// See [nodetypes.HealthWarning] for the fields.
type HealthWarning = nodetypes.HealthWarning

// Health requests the cluster health report from the leader, and adds the report of each member. It
// returns an error if no leader provides a report within two seconds.
func (s *Server) Health(ctx context.Context) (*ClusterHealth, error) {
	n, err := s.runningNode()
	if err != nil {
		return nil, err
	}
	return n.health(ctx)
}

func (n *node) execute(ctx context.Context, cmd ClusterCommand) (string, error) {
	if !n.hasJoined() {
		return "", errJoining
	}
	return n.member.cluster.Execute(ctx, cmd)
}

func (n *node) health(ctx context.Context) (*ClusterHealth, error) {
	if !n.hasJoined() {
		return nil, errJoining
	}
	return n.member.health(ctx)
}

func (m *member) health(ctx context.Context) (*ClusterHealth, error) {
	h, err := m.cluster.Report(ctx)
	if err != nil {
		return nil, err
	}
	// Scripts wait for a healthy cluster, as probes wait for a ready node.
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	if !slices.ContainsFunc(h.Servers, func(s ServerHealth) bool { return !s.Fit }) {
		if err := m.awaitVersion(ctx); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// GossipMember describes a node that is known via gossip.
type GossipMember struct {
	Name     string    `json:"name"`
	ID       string    `json:"id"`
	Cluster  string    `json:"cluster"` // cluster ID; empty if the node has no cluster yet
	Gossip   string    `json:"gossip"`  // address of the gossip port
	Raft     string    `json:"raft"`
	Client   string    `json:"client"`
	Status   string    `json:"status"` // alive, failed or left
	Since    time.Time `json:"since"`  // time of the last status change
	Zone     string    `json:"zone,omitempty"`
	Build    string    `json:"build,omitempty"`
	Joining  bool      `json:"joining,omitempty"`   // the node is requesting admission
	NonVoter bool      `json:"non_voter,omitempty"` // the node is configured to stay a learner
	Key      string    `json:"key,omitempty"`       // ID of the key used for encryption
	Keys     []string  `json:"keys,omitempty"`      // IDs of all keys accepted for decryption
}

// GossipMembers returns the nodes that are known via gossip, including this one. The list is empty
// if gossip is disabled. It returns [ErrNotRunning] if the node is not listening yet.
func (s *Server) GossipMembers() ([]GossipMember, error) {
	n, err := s.openedNode()
	if err != nil {
		return nil, err
	}
	return n.gossipMembers(), nil
}

// RotateKeys performs one step of a gossip key rotation on all nodes, and returns when all have
// completed it. A rotation has three steps: install the new key, use it, and remove the old key.
//
// The error wraps membership.ErrMembersMissing if a member is unreachable or fails during the step.
// It wraps membership.ErrKeyOrder if an earlier step was skipped, in which case nothing has
// changed. The command is safe to retry after any error.
func (s *Server) RotateKeys(ctx context.Context, cmd KeyCommand) error {
	n, err := s.openedNode()
	if err != nil {
		return err
	}
	return n.rotateKeys(ctx, cmd)
}

func (n *node) gossipMembers() []GossipMember {
	if n.gossip == nil {
		return nil
	}
	var list []GossipMember
	for _, m := range n.gossip.Members() {
		g := GossipMember{
			Name:     m.Name,
			ID:       peers.RaftID(m.Peer).String(),
			Gossip:   m.Address.String(),
			Raft:     m.Raft,
			Client:   m.Client,
			Status:   m.Status.String(),
			Since:    m.Since,
			Zone:     m.Zone,
			Build:    m.Build,
			Joining:  m.Joining,
			NonVoter: m.NonVoter,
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
