package lockd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/raft"
)

// NodeStatus describes a node and its view of the cluster. It is the response of /status.
type NodeStatus struct {
	Node string `json:"node"`
	// ID is the peer ID: the node ID and the random ID of its data directory.
	ID          string    `json:"id"`
	Cluster     string    `json:"cluster"`
	Incarnation string    `json:"incarnation"` // changes with each restore or recovery
	Version     string    `json:"version"`
	Started     time.Time `json:"started"`
	Role        string    `json:"role"` // leader, follower, candidate or learner
	Term        uint64    `json:"term"`
	// Leader is the name of the leader, or empty if there is none.
	Leader   string `json:"leader"`
	LeaderID string `json:"leader_id,omitempty"` // distinguishes members with the same name
	// Nodes lists the members, in no particular order.
	Nodes   []NodeState `json:"nodes"`
	Applied uint64      `json:"applied"`
	Commit  uint64      `json:"commit"`
	Clock   string      `json:"cluster_time"`
	// GrantsIn is the time in milliseconds until a restored cluster starts to grant locks.
	GrantsIn int64     `json:"grants_in_ms,omitempty"`
	Locks    int       `json:"locks"`
	Holds    int       `json:"holds"`
	Waiters  int       `json:"waiters"`
	Sessions int       `json:"sessions"`
	Disk     DiskState `json:"disk"`
	// State is the memory usage of locks, sessions and waiters, and its limit on this node.
	State StateSize `json:"state"`
	// Budgets lists the node's resource usage. A request that would exceed a budget is rejected or
	// delayed.
	Budgets []Budget `json:"budgets,omitempty"`
	// ClusterVersion is the version of the rules by which the nodes apply entries. It is raised
	// once every member supports the next version. If this build supports a newer version,
	// HeldBackBy lists the members that block the upgrade, with the reasons.
	ClusterVersion uint64   `json:"cluster_version"`
	HeldBackBy     []string `json:"cluster_version_held_back_by,omitempty"`
	// Waits is a message that explains why the node has not joined a cluster yet.
	Waits string `json:"waits_for,omitempty"`
	// WaitsCode is the error code of Waits, if it has one.
	WaitsCode ErrorCode `json:"waits_for_code,omitempty"`
	// Removed is a message that is set if the node was removed from its cluster. The other fields
	// then describe the cluster as it was before the removal.
	Removed string `json:"removed,omitempty"`

	// TLS is set while Config.TLSMode is a transitional mode.
	TLS *TLSStatus `json:"tls,omitempty"`
	// Mismatches describes the peers that failed to communicate with this node in the last few
	// seconds because of their TLS settings, certificates, gossip keys or cluster names.
	Mismatches []string `json:"mismatches,omitempty"`
	// ReloadError is the message of Config.ReloadError. While it is set, the node runs with
	// previous certificates, access rules or settings, and may be unable to restart.
	ReloadError string `json:"reload_error,omitempty"`

	// Client is the advertised address of the node's client port.
	Client string `json:"client,omitempty"`
	// InitialCluster lists the names in Config.InitialCluster while the node has no cluster.
	InitialCluster []string `json:"initial_cluster,omitempty"`
	// RestoreBlocked reports whether the node was restored and cannot start because another node is
	// still running. The message in Waits names that node.
	RestoreBlocked bool `json:"restore_blocked,omitempty"`
	// Conflict describes another running cluster that expects a member at this node's Raft address.
	// It is empty if there is none.
	Conflict string `json:"conflict,omitempty"`
	// TokensAhead is the time in milliseconds by which the fencing tokens are ahead of the node's
	// clock. While it is not 0, the restore of an earlier backup needs TokenFloor.
	TokensAhead int64  `json:"tokens_ahead_ms,omitempty"`
	TokenFloor  uint64 `json:"token_floor,omitempty"`
}

// NodeState describes a cluster member, as observed by the reporting node.
type NodeState struct {
	Name   string `json:"name"`
	ID     string `json:"id"`
	Client string `json:"client"` // address of the client port; empty if not yet known
	Raft   string `json:"raft"`
	Voter  bool   `json:"voter"`
	// Match is the index of the last entry known to be replicated to the member. Only the leader
	// sets it.
	Match uint64 `json:"match,omitempty"`
}

// StateSize is the memory usage of the replicated state and its limit, in bytes.
type StateSize struct {
	Bytes uint64 `json:"bytes"`
	Max   uint64 `json:"max_bytes"`
}

// A Budget is a node's usage and limit for one resource, in bytes or as a count. The resources are
// state, connections, handshakes, buffers, commands and keepalives.
//
// See [nodetypes.Budget] for the fields and methods.
type Budget = nodetypes.Budget

// DiskState describes the file system of the data directory. It is zero for an in-memory node.
type DiskState struct {
	Free uint64 `json:"free_bytes"`
	Mark uint64 `json:"mark_bytes"` // free space threshold; see Config.MinFree
	Full bool   `json:"full"`
	// Stalled reports whether log writes take more than a second.
	Stalled bool `json:"stalled,omitempty"`
}

// status implements Server.Status.
func (n *node) status(ctx context.Context) (NodeStatus, error) {
	s := NodeStatus{Node: n.config.Name, Version: version(), Started: n.startTime, Role: "starting"}
	s.TLS = n.ports.tlsStatus()
	s.Mismatches = n.mismatches()
	s.ReloadError = n.config.reloadError()
	if n.hasOpened() {
		s.Client = n.ports.advertisedClient()
	}
	if !n.hasJoined() {
		for _, m := range n.config.InitialCluster {
			s.InitialCluster = append(s.InitialCluster, m.Name)
		}
		if err := n.joinError(); err != nil {
			s.Waits, s.RestoreBlocked = err.Error(), errors.Is(err, bootstrap.ErrRestoreBlocked)
			s.WaitsCode = ErrorCodeOf(err)
		}
		return s, nil
	}
	return n.member.completeStatus(ctx, s)
}

// completeStatus adds the state of the cluster and of the member's components to s.
func (m *member) completeStatus(ctx context.Context, s NodeStatus) (NodeStatus, error) {
	s.ID, s.Cluster = m.storage.id.Peer().String(), fmt.Sprintf("%x", m.storage.id.Cluster())
	if err := m.monitor.Conflict(); err != nil {
		s.Conflict = err.Error()
	}
	raftStatus, applied, err := m.raft.Status(ctx)
	if err != nil {
		return NodeStatus{}, err
	}
	if !raftStatus.Leader.IsZero() {
		s.LeaderID = raftStatus.Leader.String()
	}
	s.Role = roleName(raftStatus)
	s.Term = uint64(raftStatus.Term)
	s.Leader = m.directory.Name(raftStatus.Leader)
	s.Applied, s.Commit = uint64(applied), uint64(raftStatus.Commit)
	s.Nodes, s.Disk = m.nodeStates(raftStatus), m.diskState()
	if err := m.cluster.Removal(); err != nil {
		s.Removed = err.Error()
	}
	lead := m.storage.tokenLead()
	s.TokensAhead, s.TokenFloor = lead.Duration.Milliseconds(), lead.Floor
	s.HeldBackBy, s.Budgets = m.cluster.UpgradeBlockers(), m.budgets()
	m.storage.state.View(func(t *locktable.Table) {
		incarnation, embargo := t.Incarnation()
		s.GrantsIn = max(embargo-t.Clock(), 0).Milliseconds()
		s.State = StateSize{Bytes: uint64(t.Size()), Max: m.storage.budget.Limit()}
		s.ClusterVersion = t.Version()
		s.Incarnation, s.Clock = fmt.Sprintf("%x", incarnation), t.Clock().String()
		s.Locks, s.Sessions, _ = t.Len()
		s.Holds, s.Waiters = t.Totals()
	})
	return s, nil
}

func (m *member) diskState() DiskState {
	if m.config.Memory {
		return DiskState{}
	}
	return DiskState{
		Free: m.disk.LastFree(), Mark: m.config.MinFree, Full: m.disk.CheckGrowth() != nil,
		Stalled: m.cluster.IsDiskStalled(),
	}
}

func roleName(s raft.Status) string {
	if !s.Config.IsVoter(s.ID) {
		return "learner"
	}
	return s.Role.String()
}

func (m *member) nodeStates(raftStatus raft.Status) []NodeState {
	match := make(map[raft.PeerID]raft.Index, len(raftStatus.Peers))
	for _, p := range raftStatus.Peers {
		match[p.ID] = p.Match
	}
	var list []NodeState
	for _, p := range raftStatus.Config.Peers() {
		s := NodeState{
			Name:  m.directory.Name(p.ID),
			ID:    p.ID.String(),
			Raft:  p.Address,
			Voter: raftStatus.Config.IsVoter(p.ID),
			Match: uint64(match[p.ID]),
		}
		if info, ok := m.directory.Lookup(p.ID.Node); ok {
			s.Client = info.Address
		}
		list = append(list, s)
	}
	return list
}
