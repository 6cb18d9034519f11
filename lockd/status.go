package lockd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/replication/budget"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

var errJoining = errors.New("the cluster is not complete: nodes are missing that it cannot begin without")

// reason is why a node has no cluster yet, as its search has found last.
type reason struct {
	mu  sync.Mutex // guards err
	err error
}

func (r *reason) set(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
}

func (r *reason) get() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// hasOpened reports whether what the node gossips with, and where it listens, can be read.
func (n *node) hasOpened() bool {
	select {
	case <-n.opened:
		return true
	default:
		return false
	}
}

func (n *node) hasJoined() bool {
	select {
	case <-n.joined:
		return true
	default:
		return false
	}
}

// ready returns why the node cannot serve.
func (n *node) ready(ctx context.Context) error {
	if !n.hasJoined() {
		return errors.Join(errJoining, n.whyJoining())
	}
	if n.role.Now().Leader.IsZero() {
		if err := n.monitor.Rejection(); err != nil {
			return fmt.Errorf("the leader has not admitted this node: %w", err)
		}
		return n.cluster.NoLeader(ctx)
	}
	if _, err := n.raft.Read(ctx); err != nil {
		return fmt.Errorf("the leader does not confirm that it leads: %w", err)
	}
	return nil
}

// NodeStatus is what a node knows of itself and its cluster, as /status tells it.
type NodeStatus struct {
	Node        string      `json:"node"`
	ID          string      `json:"id"` // of the peer: node and incarnation of its data directory
	Cluster     string      `json:"cluster"`
	Incarnation string      `json:"incarnation"`
	Version     string      `json:"version"`
	Started     time.Time   `json:"started"`
	Role        string      `json:"role"` // leader, follower, candidate or learner
	Term        uint64      `json:"term"`
	Leader      string      `json:"leader"`              // name; empty: none is known
	LeaderID    string      `json:"leader_id,omitempty"` // distinguishes members with the same name
	Nodes       []NodeState `json:"nodes"`
	Applied     uint64      `json:"applied"`
	Commit      uint64      `json:"commit"`
	Clock       string      `json:"cluster_time"`
	GrantsIn    int64       `json:"grants_in_ms,omitempty"` // after a restore: for how long nothing is granted yet
	Locks       int         `json:"locks"`
	Holds       int         `json:"holds"`
	Waiters     int         `json:"waiters"`
	Sessions    int         `json:"sessions"`
	Disk        DiskState   `json:"disk"`
	// State is how much memory locks, sessions and waits take, and how much they may take on this node.
	State StateSize `json:"state"`
	// Budgets tell how full the node is. What would go beyond one is refused, or has to wait.
	Budgets []Budget `json:"budgets,omitempty"`
	// ClusterVersion says how the nodes apply entries. It is raised once every member can apply the next one; HeldBackBy names those that
	// cannot, and why, as long as this build knows a newer one.
	ClusterVersion uint64   `json:"cluster_version"`
	HeldBackBy     []string `json:"cluster_version_held_back_by,omitempty"`
	Waits          string   `json:"waits_for,omitempty"` // of a node without a cluster: why it has none yet
	// WaitsCode is the error code of Waits, if it has one.
	WaitsCode ErrorCode `json:"waits_for_code,omitempty"`
	// Removed is set if the node was removed from its cluster. The other fields then describe the
	// cluster as it was before the removal.
	Removed string `json:"removed,omitempty"`

	// TLS is set while Config.TLSMode is a transitional mode.
	TLS *TLSStatus `json:"tls,omitempty"`
	// Mismatches describes the peers that failed to communicate with this node in the last few
	// seconds because of their TLS settings, certificates, gossip keys or cluster names.
	Mismatches []string `json:"mismatches,omitempty"`

	// Client is the advertised address of the node's client port.
	Client string `json:"client,omitempty"`
	// InitialCluster lists the names in Config.InitialCluster while the node has no cluster.
	InitialCluster []string `json:"initial_cluster,omitempty"`
	// RestoreBlocked reports whether the node was restored and is waiting for the node that Waits
	// names to stop.
	RestoreBlocked bool `json:"restore_blocked,omitempty"`
	// Conflict describes another running cluster that expects a member at this node's Raft address.
	// It is empty if there is none.
	Conflict string `json:"conflict,omitempty"`
}

// NodeState is one node of the cluster as another one sees it.
type NodeState struct {
	Name   string `json:"name"`
	ID     string `json:"id"`
	Client string `json:"client"` // address; empty: not known yet
	Raft   string `json:"raft"`
	Voter  bool   `json:"voter"`
	// Match is the last entry that this node is known to have, told by a leader only.
	Match uint64 `json:"match,omitempty"`
}

// StateSize is the memory of the replicated state.
type StateSize struct {
	Bytes uint64 `json:"bytes"`
	Max   uint64 `json:"max_bytes"`
}

// Budget is how much a node has of something, in bytes or by number, and how much it may have: state, connections, handshakes, buffers,
// commands or keepalives.
type Budget = budget.Budget

// DiskState is the file system of the data directory. Everything is zero for a node in memory.
type DiskState struct {
	Free uint64 `json:"free_bytes"`
	Mark uint64 `json:"mark_bytes"` // below this what grows the state is refused
	Full bool   `json:"full"`
}

// status describes the node.
func (n *node) status(ctx context.Context) (NodeStatus, error) {
	s := NodeStatus{Node: n.config.Name, Version: version(), Started: n.started, Role: "starting"}
	s.TLS, s.Mismatches = n.tlsStatus(), n.mismatches()
	if n.hasOpened() {
		s.Client = n.advertised()
	}
	if !n.hasJoined() {
		for _, m := range n.config.InitialCluster {
			s.InitialCluster = append(s.InitialCluster, m.Name)
		}
		if err := n.whyJoining(); err != nil {
			s.Waits, s.RestoreBlocked = err.Error(), errors.Is(err, bootstrap.ErrRestoreBlocked)
			s.WaitsCode = ErrorCodeOf(err)
		}
		return s, nil
	}
	s.ID, s.Cluster = n.id.Peer().String(), fmt.Sprintf("%x", n.id.Cluster())
	if err := n.monitor.Conflict(); err != nil {
		s.Conflict = err.Error()
	}
	at, applied, err := n.raft.Status(ctx)
	if err != nil {
		return NodeStatus{}, err
	}
	if !at.Leader.IsZero() {
		s.LeaderID = at.Leader.String()
	}
	s.Role, s.Term, s.Leader = role(at), uint64(at.Term), n.directory.Name(at.Leader)
	s.Applied, s.Commit, s.Nodes, s.Disk = uint64(applied), uint64(at.Commit), n.nodeStates(at), n.diskState()
	if err := n.cluster.Removal(); err != nil {
		s.Removed = err.Error()
	}
	s.HeldBackBy, s.Budgets = n.cluster.HeldBackBy(), n.budget.All(n.clients)
	n.state.View(func(t *locktable.Table) {
		incarnation, embargo := t.Incarnation()
		s.GrantsIn = max(embargo-t.Clock(), 0).Milliseconds()
		s.State = StateSize{Bytes: uint64(t.Size()), Max: n.budget.Most()}
		s.ClusterVersion = t.Version()
		s.Incarnation, s.Clock = fmt.Sprintf("%x", incarnation), t.Clock().String()
		s.Locks, s.Sessions, _ = t.Len()
		s.Holds, s.Waiters = t.Totals()
	})
	return s, nil
}

func (n *node) diskState() DiskState {
	if n.config.Memory {
		return DiskState{}
	}
	return DiskState{Free: n.disk.Left(), Mark: n.config.MinFree, Full: n.disk.Grow() != nil}
}

func role(s raft.Status) string {
	if !s.Config.IsVoter(s.ID) {
		return "learner"
	}
	return s.Role.String()
}

func (n *node) nodeStates(at raft.Status) []NodeState {
	match := make(map[raft.PeerID]raft.Index, len(at.Peers))
	for _, p := range at.Peers {
		match[p.ID] = p.Match
	}
	var list []NodeState
	for _, p := range at.Config.Peers() {
		s := NodeState{Name: n.directory.Name(p.ID), ID: p.ID.String(), Raft: p.Address, Voter: at.Config.IsVoter(p.ID), Match: uint64(match[p.ID])}
		if known, ok := n.directory.Lookup(p.ID.Node); ok {
			s.Client = known.Address
		}
		list = append(list, s)
	}
	return list
}
