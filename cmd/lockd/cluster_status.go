package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

func clusterStatusCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "Show a cluster overview and any problems", UsageText: "lockd cluster status [flags]",
		Description: `Shows the leader, the failure tolerance, the state of each node, and advice for
each problem. Exits with 1 if there is a problem, such as endpoints that belong
to different clusters, and with 69 if the node has no cluster or the cluster has
no leader.

Examples:
lockd cluster status
lockd -e n1,n2,n3 cluster status -o json`,
		Flags: []cli.Flag{httpFlag()}, Action: p.action(runClusterStatus),
	}
}

// clusterView is the output of "lockd cluster status".
type clusterView struct {
	Cluster  string             `json:"cluster"` // empty if the responding node has no cluster
	Via      string             `json:"asked"`   // name of the responding node
	Leader   string             `json:"leader"`  // empty if unknown
	Term     uint64             `json:"term"`
	Quorum   string             `json:"quorum"`
	Margin   *int               `json:"margin"` // voter failures tolerated; nil if unknown
	Nodes    []memberHealthView `json:"nodes"`
	Findings []finding          `json:"wrong"`
}

// memberHealthView is a member together with the leader's view of its health.
type memberHealthView struct {
	memberView
	// State is the result of healthState. It is empty if there is no leader.
	State string `json:"state"`
	// Contact is the time since the leader's last contact with the member. It is negative if there
	// has been no contact or there is no leader.
	Contact int64 `json:"last_contact_ms"`
	// Behind is the number of log entries that the member lacks.
	Behind uint64 `json:"behind"`
	// Relay is the node via which the leader reaches the member. It is empty for a direct
	// connection.
	Relay string `json:"relay,omitempty"`
}

func runClusterStatus(ctx context.Context, c *cmdContext) error {
	if _, err := c.args(); err != nil {
		return err
	}
	if err := c.selectNode(ctx, toDiagnose); err != nil {
		return err
	}
	s := c.target.status
	var gossip []lockd.GossipMember
	var h *lockd.ClusterHealth
	if err := c.doJSON(ctx, http.MethodGet, "/gossip", nil, &gossip); err != nil {
		return err
	}
	var healthErr error
	if s.Removed != "" {
		healthErr = errors.New(s.Removed)
	} else if s.Cluster != "" {
		healthErr = c.doJSON(ctx, http.MethodGet, "/cluster/health", nil, &h)
	}
	view := newClusterView(s, gossip, h, healthErr)
	split := &findings{}
	if len(c.probes.inCluster(c.target.id())) > 0 || c.target.waiting() {
		split.endpoints(c.probes)
	}
	view.Findings = append(append([]finding{}, split.list...), view.Findings...)
	if err := c.printCluster(view); err != nil {
		return err
	}
	switch {
	case s.Cluster == "" || h == nil:
		return &failure{code: exitUnavailable}
	case slices.ContainsFunc(view.Findings, func(f finding) bool { return f.Severity == verdictProblem }):
		return &failure{code: exitFailure}
	}
	return nil
}

// newClusterView combines a node's status, its gossip members and the leader's health report. If h
// is nil, healthErr is the reason.
func newClusterView(
	s lockd.NodeStatus,
	gossip []lockd.GossipMember,
	h *lockd.ClusterHealth,
	healthErr error,
) clusterView {
	view := clusterView{
		Cluster:  s.Cluster,
		Via:      s.Node,
		Leader:   s.Leader,
		Term:     s.Term,
		Nodes:    []memberHealthView{},
		Findings: []finding{},
	}
	f := &findings{}
	f.otherClusters(s, gossip)
	switch {
	case s.Cluster == "":
		view.Quorum = "unknown"
		f.problem("cluster", s.Node, waitingAdvice(s, gossip), "not in a cluster yet: %s", orDash(s.Waits))
	case h != nil:
		view.Leader, view.Term, view.Margin = h.Leader, h.Term, &h.Margin
		view.Quorum = quorumOf(h)
		f.quorum(h, nil)
	default:
		view.Quorum = "unknown"
		f.quorum(nil, healthErr)
	}
	for _, m := range mergeMembers(s, gossip) {
		foreign := slices.ContainsFunc(gossip, func(g lockd.GossipMember) bool {
			return g.ID == m.ID && isForeign(s, g)
		})
		if m.Role == "none" && m.Gossip != "alive" {
			continue // removed and no longer running
		}
		if m.Name == s.Node && m.Build == "" {
			m.Build = s.Version
		}
		view.Nodes = append(view.Nodes, newMemberHealthView(m, h))
		if m.Name != s.Node && !foreign && h != nil { // without a leader, the member list may be outdated
			f.member(m)
		}
	}
	f.duplicateNames(s.Nodes)
	f.keys(gossip)
	f.security(s)
	f.builds(view.Nodes)
	f.grants(s)
	if s.Disk.Full {
		f.problem("space", s.Node, "free up disk space; requests that add state are rejected", "the disk is full")
	}
	for _, item := range f.list {
		if item.Severity != verdictOK {
			view.Findings = append(view.Findings, item)
		}
	}
	return view
}

func quorumOf(h *lockd.ClusterHealth) string {
	return fmt.Sprintf("%d of %s healthy, %d needed: %s",
		h.Healthy, plural(h.Voters, "voter", "voters"), h.Needed, formatMargin(h.Margin))
}

func newMemberHealthView(m memberView, h *lockd.ClusterHealth) memberHealthView {
	view := memberHealthView{memberView: m, Contact: -1}
	if h == nil {
		return view
	}
	for _, s := range h.Servers {
		if s.ID == m.ID {
			view.Role, view.State, view.Contact, view.Behind, view.Relay = s.Role, healthState(
				s,
			), s.Contact, s.Behind, s.Relay
		}
	}
	return view
}

// CheckNonMember reports a node that takes part in gossip but is not a member of the cluster. The
// role is "joining" or "none" for such a node.
func (f *findings) member(m memberView) {
	switch {
	case m.Role == "joining" && m.Gossip == "alive":
		f.warn("members", m.Name, "if the node did not just start, check its log and the leader's log",
			"waiting to join")
	case m.Role == "none" && m.Gossip == "alive":
		f.warn("members", m.Name, "stop the removed node; it can rejoin as a new node with an empty data directory",
			"running, but not a member")
	}
}

// CheckDuplicateNames reports each member that has the same name as an earlier member.
func (f *findings) duplicateNames(members []lockd.NodeState) {
	byName := map[string]lockd.NodeState{}
	for _, m := range members {
		if other, ok := byName[m.Name]; ok {
			f.warn("members", m.Name, "remove one of them by its ID: lockd cluster remove ID",
				"two members have this name: %s at %s and %s at %s", other.ID, other.Raft, m.ID, m.Raft)
		}
		byName[m.Name] = m
	}
}

// JoinAdvice returns the advice for a node without a cluster. It suggests "cluster join" and
// "cluster init" only if the node accepts them, which requires gossip and no --initial-cluster
// list.
func waitingAdvice(s lockd.NodeStatus, gossip []lockd.GossipMember) string {
	switch {
	case s.RestoreBlocked:
		return "keep one restored node, and start all other nodes with empty data directories"
	case slices.ContainsFunc(gossip, func(g lockd.GossipMember) bool { return g.Status == "alive" && g.Cluster != "" }):
		return "a cluster is running, and its leader admits this node automatically: check that it has a leader, " +
			"and that the nodes can reach each other's Raft ports"
	case len(s.InitialCluster) > 0 || len(gossip) == 0:
		return "for a new cluster, start all listed nodes with the same --initial-cluster; " +
			"to join a running one, make sure that it has a leader and that this node can reach the Raft port " +
			"of a member in the list"
	}
	return "to join a running cluster: lockd cluster join ADDRESS, with the gossip address of a member; " +
		"for a new cluster, start as many nodes as --bootstrap-expect requires, or else run lockd cluster init once"
}

const restoreWaitAdvice = "wait until the locks of the old cluster have expired; " +
	"if all old holders have stopped, run: lockd cluster end-wait"

func restoreWait(ms int64) string {
	return "the cluster was restored and grants no locks for another " + apitypes.About(
		time.Duration(ms)*time.Millisecond,
	)
}

// CheckEmbargo reports the embargo that follows a restore or recovery.
func (f *findings) grants(s lockd.NodeStatus) {
	if s.GrantsIn > 0 {
		f.warn("grants", "cluster", restoreWaitAdvice, "%s", restoreWait(s.GrantsIn))
	}
}

// IsForeign reports whether g is a live gossip member of a cluster other than that of s.
func isForeign(s lockd.NodeStatus, g lockd.GossipMember) bool {
	return g.Status == "alive" && s.Cluster != "" && g.Cluster != "" && g.Cluster != s.Cluster
}

// CheckOtherClusters reports any evidence of a second cluster that a node has found.
func (f *findings) otherClusters(s lockd.NodeStatus, gossip []lockd.GossipMember) {
	const advice = "two clusters can grant the same lock: find out which one is wrong, stop its nodes, " +
		"and start them with empty data directories and --join with a member of the other"
	if s.Conflict != "" {
		f.problem("clusters", s.Node, advice, "%s", s.Conflict)
	}
	for _, g := range gossip {
		if isForeign(s, g) {
			f.problem("clusters", g.Name, advice, "the gossip member at %s belongs to cluster %s, not to %s",
				g.Gossip, g.Cluster, s.Cluster)
		}
	}
}

// CheckEndpoints reports endpoints that belong to different clusters. The argument has one
// description per cluster.
func (f *findings) endpoints(s survey) {
	if lines := s.describe(); len(lines) > 1 {
		f.problem("clusters", "endpoints", strings.ReplaceAll(differentClusters.remedy, "\n", "; "),
			differentClusters.says, ": "+strings.Join(lines, "; "))
	}
}

// CheckBuilds reports an unfinished upgrade. The argument maps each version to the nodes that run
// it.
func (f *findings) builds(nodes []memberHealthView) {
	byVersion := map[string][]string{}
	for _, n := range nodes {
		if n.Build != "" && n.Gossip != "left" {
			byVersion[n.Build] = append(byVersion[n.Build], n.Name)
		}
	}
	if len(byVersion) > 1 {
		f.warn("versions", "cluster", "finish the upgrade so that all nodes run the same version; see lockd doctor",
			"%s", formatGroups(byVersion))
	}
}

// printCluster prints the cluster, its nodes and its problems.
func (c *cmdContext) printCluster(s clusterView) error {
	if c.json {
		return c.printJSON(s)
	}
	leader := orDash(s.Leader)
	if s.Term > 0 {
		leader += ", term " + strconv.FormatUint(s.Term, 10)
	}
	const header = "cluster  %s\nleader   %s\nquorum   %s\nvia      %s (%s)\n\n"
	_, err := fmt.Fprintf(c.out, header, orDash(s.Cluster), leader, s.Quorum, plain(s.Via), c.target.address)
	if err != nil {
		return err
	}
	l := c.list("node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP", "build")
	for _, n := range s.Nodes {
		contact, behind := "-", "-"
		if n.State != "" {
			behind = strconv.FormatUint(n.Behind, 10)
		}
		if n.Contact >= 0 && n.Role != "leader" {
			contact = apitypes.About(time.Duration(n.Contact) * time.Millisecond)
		}
		if n.Relay != "" {
			contact += " via " + n.Relay
		}
		if err := l.add(n, n.Name, n.Role, orDash(n.State), contact, behind, orDash(n.Gossip),
			orDash(n.Build)); err != nil {
			return err
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	width := max(columns(c.out), defaultColumns) - gap
	for _, item := range s.Findings {
		lines := wrap(item.Severity+": "+item.Subject+": "+item.Detail, width)
		if item.Advice != "" {
			lines = append(lines, wrap("→ "+item.Advice, width)...)
		}
		if _, err := fmt.Fprintf(c.out, "\n%s\n", strings.Join(lines, "\n  ")); err != nil {
			return err
		}
	}
	return nil
}

func runClusterJoin(ctx context.Context, c *cmdContext) error {
	args, err := c.args("ADDRESS")
	if err != nil {
		return err
	}
	result, err := c.change(ctx, toJoin, "join "+args[0], "/cluster/join", lockd.JoinOrder{Seed: args[0]})
	if err != nil && strings.Contains(err.Error(), lockd.NobodyMet) {
		err = &failure{
			code: exitFailure,
			err:  err,
			hint: "ADDRESS must be the gossip address (--listen-gossip) of a cluster member",
		}
	}
	return c.printResult(result, err)
}
