package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Options contains the dependencies and settings of a [Node].
type Options struct {
	Self      raft.PeerID
	Cluster   [16]byte // cluster ID
	Address   string   // advertised address of this node's Raft port
	Raft      *raft.Node
	Leader    *leader.Leader
	Transport *tcp.Transport
	Gossip    *membership.Gossip // nil if gossip is disabled
	Directory *peers.Directory
	State     *Tracker
	// Relay returns the relay via which the leader reaches a member, or the zero ID if there is
	// none.
	Relay func(raft.PeerID) raft.PeerID
	// HasLinkFrom reports whether a member has a working link to this node's client port.
	HasLinkFrom func(raft.PeerID) bool
	// ProbeLink returns an error if this node cannot open a link to a member's client port.
	ProbeLink func(context.Context, raft.PeerID) error
	// Profile has the fixed part of this node's report: its name, zone and preferred leaders.
	Profile *peers.NodeReport
	// NodeInfo returns this node's clock readings, versions and report.
	NodeInfo func() *peers.NodeInfo
	Policy   membership.Policy // autopilot policy

	// AdmissionErr, if not nil, is the error with which this node rejects every new member.
	AdmissionErr error

	// InMemory is true if the node keeps no data, so that no other build ever opens it.
	InMemory bool

	ElectionTimeout time.Duration
	Logger          *slog.Logger
}

// A Node performs the cluster management tasks of one lockd node.
type Node struct {
	Options
	health         healthCache
	builds         buildCache
	conditions     conditions
	upgrade        upgradeState
	addressChanges addressChanges
	removal        atomic.Pointer[error]         // see Removal
	shutdown       atomic.Pointer[shutdownState] // nil until WaitSafeToStop is called
}

// New returns the Node for a lockd node that has joined its cluster.
func New(o Options) *Node { return &Node{Options: o} }

// HandleRequest handles a cluster command, a health request or an address announcement from another
// node. Only the leader executes them, and only for members. Requests are never forwarded, because
// two nodes may each consider the other the leader.
func (n *Node) HandleRequest(
	ctx context.Context,
	from tcp.Caller,
	req *peers.Request,
) (resp peers.Response, err error) {
	isMember, err := n.isMember(ctx, from)
	isLeader := n.State.Current().IsLeader()
	switch {
	case err != nil:
	case req.Command == nil && req.NewAddress == "" && !isMember:
		resp.Health, err = n.healthForNonMember(ctx, from)
	case req.Command != nil && from.Cluster != n.Cluster:
		err = errors.New("commands are accepted only from nodes of the same cluster")
	case isLeader && !isMember && from.Cluster == n.Cluster:
		err = errNotMember
	case req.NewAddress != "":
		err = n.receiveAddress(ctx, from, req.NewAddress)
	case req.Command != nil && !isLeader:
		err = fmt.Errorf("%w; it is safe to retry the command", ErrNotLeader)
	case req.Command != nil:
		resp.Result, err = n.executeAsLeader(ctx, *req.Command)
	case !isLeader:
		err = ErrNotLeader
	default:
		resp.Health, err = n.Health(ctx)
	}
	return resp, err
}

// gossipMembers returns the gossip members, or nil if gossip is disabled.
func (n *Node) gossipMembers() []membership.Member {
	if n.Gossip == nil {
		return nil
	}
	return n.Gossip.Members()
}

// gossipMember returns the gossip record of a node, if there is one.
func (n *Node) gossipMember(id raft.PeerID) (membership.Member, bool) {
	for _, m := range n.gossipMembers() {
		if peers.RaftID(m.Peer) == id {
			return m, true
		}
	}
	return membership.Member{}, false
}

// addressOf returns the Raft address of a member, and reports whether c contains that member.
func addressOf(c raft.Config, id raft.PeerID) (address string, ok bool) {
	for _, p := range c.Peers() {
		if p.ID == id {
			return p.Address, true
		}
	}
	return "", false
}

// retry calls f every interval until f returns false for retryable, the timeout expires or ctx is
// done.
func retry[T any](
	ctx context.Context,
	timeout, interval time.Duration,
	f func() (result T, retryable bool, err error),
) (T, error) {
	for deadline := time.Now().Add(timeout); ; {
		result, retryable, err := f()
		if !retryable || time.Now().After(deadline) {
			return result, err
		}
		if !sleep.For(ctx, interval) {
			return result, errors.Join(context.Cause(ctx), err)
		}
	}
}
