package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// Options are what a node needs to look after its cluster.
type Options struct {
	Self      raft.PeerID
	Cluster   [16]byte // its id
	Address   string   // of this node's Raft port, for the others
	Raft      *raft.Node
	Leader    *leader.Leader
	Transport *tcp.Transport
	Gossip    *membership.Gossip // nil: there is none
	Directory *peers.Directory
	Role      *Role
	Relay     func(raft.PeerID) raft.PeerID // by whom the leader reaches a member; zero: directly
	Reading   func() *peers.Reading         // what this node tells of its clocks, and of its build
	Policy    membership.Policy             // of autopilot

	// NoAdmission, if not nil, is the error with which this node rejects every new member.
	NoAdmission error

	ElectionTimeout time.Duration
	Logger          *slog.Logger
}

// Node is a node that looks after its cluster.
type Node struct {
	Options
	findings       findings
	versions       versions
	addressChanges addressChanges
	removal        atomic.Pointer[error] // see Removal
}

// New returns a node that has joined its cluster.
func New(o Options) *Node {
	n := &Node{Options: o}
	n.versions.n = n
	return n
}

// Answer handles a cluster command, a health request or an address announcement from another node.
// Only the leader executes them, and only for members. Requests are never forwarded, because two
// nodes may each consider the other the leader.
func (n *Node) Answer(ctx context.Context, from tcp.Asker, q *peers.Question) (r peers.Reply, err error) {
	member, err := n.isMember(ctx, from)
	leads := n.Role.Now().Role == raft.Leader
	switch {
	case err != nil:
	case q.Order == nil && q.Moved == "" && !member:
		r.Health, err = n.healthForNonMember(ctx, from)
	case q.Order != nil && from.Cluster != n.Cluster:
		err = errors.New("orders come from nodes of the same cluster")
	case leads && !member && from.Cluster == n.Cluster:
		err = errNotMember
	case q.Moved != "":
		err = n.receiveAddress(ctx, from, q.Moved)
	case q.Order != nil && !leads:
		err = fmt.Errorf("%w; it is safe to retry the command", ErrNotLeader)
	case q.Order != nil:
		r.Done, err = n.executeAsLeader(ctx, *q.Order)
	case !leads:
		err = ErrNotLeader
	default:
		r.Health, err = n.Health(ctx)
	}
	return r, err
}

// members returns who is known by gossip; nobody if there is none.
func (n *Node) members() []membership.Member {
	if n.Gossip == nil {
		return nil
	}
	return n.Gossip.Members()
}

// gossipMember returns the gossip record of a node, if there is one.
func (n *Node) gossipMember(id raft.PeerID) (membership.Member, bool) {
	for _, m := range n.members() {
		if peers.IDOf(m.Peer) == id {
			return m, true
		}
	}
	return membership.Member{}, false
}

// retry calls f until it says that another call would not help, for so long at most. It pauses between two calls.
func retry[T any](ctx context.Context, most, pause time.Duration, f func() (result T, again bool, err error)) (T, error) {
	for end := time.Now().Add(most); ; {
		result, again, err := f()
		if !again || time.Now().After(end) {
			return result, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return result, errors.Join(context.Cause(ctx), err)
		}
	}
}
