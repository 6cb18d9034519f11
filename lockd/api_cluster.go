package lockd

import (
	"context"
	"slices"

	"github.com/lockd/lockd/internal/security/access"
)

// clusterReport is the response of /v1/cluster.
type clusterReport struct {
	Status     any            `json:"status"` // NodeStatus, or publicStatus if Restricted
	Gossip     []GossipMember `json:"gossip"`
	Health     *ClusterHealth `json:"health"`               // null without a leader, or if Restricted
	Restricted bool           `json:"restricted,omitempty"` // the caller lacks the admin permission

	// Versions maps the IDs of the responsive members to their lockd versions.
	Versions map[string]string `json:"versions,omitempty"`
	// Unreachable lists the sorted names of the members that did not respond to a poll for this
	// report. It is empty if the node has a leader.
	Unreachable []string `json:"unreachable,omitempty"`
}

// publicStatus contains the fields of NodeStatus that a caller without the admin permission can
// already read from the client port or /metrics. It lists its fields explicitly so that a new field
// of NodeStatus stays private.
type publicStatus struct {
	Node     string       `json:"node"`
	Version  string       `json:"version"`
	Role     string       `json:"role"`
	Term     uint64       `json:"term"`
	Leader   string       `json:"leader"`
	Nodes    []publicNode `json:"nodes"`
	GrantsIn int64        `json:"grants_in_ms,omitempty"`
	Locks    int          `json:"locks"`
	Sessions int          `json:"sessions"`
	// Holds is set only if the caller may see all locks.
	Holds *int `json:"holds,omitempty"`
	// Waiters is set only if the caller may see all locks.
	Waiters        *int   `json:"waiters,omitempty"`
	ClusterVersion uint64 `json:"cluster_version"`
}

type publicNode struct {
	Name   string `json:"name"`
	Client string `json:"client"`
	Voter  bool   `json:"voter"`
}

// clusterReport returns the cluster data that identity may read, or all of it if identity is nil.
func (n *node) clusterReport(ctx context.Context, identity *access.Identity) (any, error) {
	status, err := n.status(ctx)
	if err != nil {
		return nil, err
	}
	report := clusterReport{Status: status, Gossip: []GossipMember{}}
	hasLeader := status.LeaderID != ""
	var builds map[string]string
	if !hasLeader {
		if builds, err = n.member.cluster.PollBuilds(ctx); err != nil {
			return nil, err
		}
		report.Unreachable = unreachableNames(status.Nodes, builds)
	}
	if identity != nil && !identity.AllowsAny(access.Admin) {
		report.Status, report.Restricted = newPublicStatus(&status, identity), true
		return report, nil
	}
	report.Gossip = append(report.Gossip, n.gossipMembers()...)
	if !hasLeader { // a request for the health report would wait for a leader
		report.Versions = builds
		return report, nil
	}
	report.Versions = n.member.cluster.Builds(ctx)
	if health, err := n.health(ctx); err == nil { // an error means that the leader is unavailable
		report.Health = health
	}
	return report, nil
}

// unreachableNames returns the sorted names of the members whose IDs are missing from builds.
func unreachableNames(members []NodeState, builds map[string]string) (names []string) {
	for _, m := range members {
		if _, hasResponded := builds[m.ID]; !hasResponded {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

func newPublicStatus(s *NodeStatus, identity *access.Identity) publicStatus {
	p := publicStatus{
		Node: s.Node, Version: s.Version, Role: s.Role, Term: s.Term, Leader: s.Leader, Nodes: []publicNode{},
		GrantsIn: s.GrantsIn, Locks: s.Locks, Sessions: s.Sessions, ClusterVersion: s.ClusterVersion,
	}
	if _, canSeeAll := identity.Allows(access.See, ""); canSeeAll {
		p.Holds, p.Waiters = &s.Holds, &s.Waiters
	}
	for _, n := range s.Nodes {
		p.Nodes = append(p.Nodes, publicNode{Name: n.Name, Client: n.Client, Voter: n.Voter})
	}
	return p
}
