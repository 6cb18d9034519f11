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
		Name: "status", Usage: "show the cluster on one screen, and what is wrong with it", UsageText: "lockd cluster status [flags]",
		Description: `Shows the leader, how many nodes may fail, the state of each node, and advice
for each problem. Exit code 1: there is a problem, such as endpoints that belong
to different clusters; 69: the node has no cluster, or the cluster no leader.

Examples:
lockd cluster status
lockd -e n1,n2,n3 cluster status -o json`,
		Flags: []cli.Flag{httpFlag()}, Action: p.action(showCluster),
	}
}

// clusterShown is what is told of the cluster.
type clusterShown struct {
	Cluster string        `json:"cluster"` // empty: the node that was asked has none
	Asked   string        `json:"asked"`   // name of that node
	Leader  string        `json:"leader"`  // empty: none is known
	Term    uint64        `json:"term"`
	Quorum  string        `json:"quorum"`
	Margin  *int          `json:"margin"` // how many more voters may fail; null: nobody knows
	Nodes   []serverShown `json:"nodes"`
	Wrong   []finding     `json:"wrong"`
}

// serverShown is one of its nodes.
type serverShown struct {
	memberShown
	State   string `json:"state"`           // empty: no leader tells
	Contact int64  `json:"last_contact_ms"` // since the leader last heard of it; negative: never, or no leader tells
	Behind  uint64 `json:"behind"`          // entries that it does not have yet
	Relay   string `json:"relay,omitempty"` // the node by way of which the leader reaches it; empty: directly
}

func showCluster(ctx context.Context, c *call) error {
	if _, err := c.args(); err != nil {
		return err
	}
	if err := c.selectNode(ctx, toDiagnose); err != nil {
		return err
	}
	s := c.target.status
	var gossip []lockd.GossipMember
	var h *lockd.ClusterHealth
	if err := c.http(ctx, http.MethodGet, "/gossip", nil, &gossip); err != nil {
		return err
	}
	var unknown error
	if s.Removed != "" {
		unknown = errors.New(s.Removed)
	} else if s.Cluster != "" {
		unknown = c.http(ctx, http.MethodGet, "/cluster/health", nil, &h)
	}
	shown := clusterOf(s, gossip, h, unknown)
	split := &findings{}
	if len(c.probes.inCluster(c.target.id())) > 0 || c.target.waiting() {
		split.endpoints(c.probes)
	}
	shown.Wrong = append(append([]finding{}, split.list...), shown.Wrong...)
	if err := c.printCluster(shown); err != nil {
		return err
	}
	switch {
	case s.Cluster == "" || h == nil:
		return &failure{code: exitUnavailable}
	case slices.ContainsFunc(shown.Wrong, func(f finding) bool { return f.Verdict == verdictProblem }):
		return &failure{code: exitFailure}
	}
	return nil
}

// clusterOf combines a node's status, its gossip members and the leader's health report. If h is
// nil, unknown is the reason.
func clusterOf(s lockd.NodeStatus, gossip []lockd.GossipMember, h *lockd.ClusterHealth, unknown error) clusterShown {
	shown := clusterShown{Cluster: s.Cluster, Asked: s.Node, Leader: s.Leader, Term: s.Term, Nodes: []serverShown{}, Wrong: []finding{}}
	f := &findings{}
	f.otherClusters(s, gossip)
	switch {
	case s.Cluster == "":
		shown.Quorum = "not known"
		f.problem("cluster", s.Node, waitingAdvice(s, gossip), "it has no cluster yet: %s", orDash(s.Waits))
	case h != nil:
		shown.Leader, shown.Term, shown.Margin = h.Leader, h.Term, &h.Margin
		shown.Quorum = quorumOf(h)
		f.quorum(h, nil)
	default:
		shown.Quorum = "not known"
		f.quorum(nil, unknown)
	}
	for _, m := range mergeMembers(s, gossip) {
		foreign := slices.ContainsFunc(gossip, func(g lockd.GossipMember) bool {
			return g.ID == m.ID && isForeign(s, g)
		})
		if m.Role == "none" && m.Gossip != "alive" {
			continue // it was removed, and is gone
		}
		if m.Name == s.Node && m.Build == "" {
			m.Build = s.Version
		}
		shown.Nodes = append(shown.Nodes, serverOf(m, h))
		if m.Name != s.Node && !foreign && h != nil { // without a leader, the member list may be outdated
			f.member(m)
		}
	}
	f.duplicateNames(s.Nodes)
	f.keys(gossip)
	f.security(s)
	f.builds(shown.Nodes)
	f.grants(s)
	if s.Disk.Full {
		f.problem("space", s.Node, "make room: what grows the state is refused", "its disk is full")
	}
	for _, one := range f.list {
		if one.Verdict != verdictOK {
			shown.Wrong = append(shown.Wrong, one)
		}
	}
	return shown
}

func quorumOf(h *lockd.ClusterHealth) string {
	return fmt.Sprintf("%d of %s healthy, %d needed: %s", h.Healthy, plural(h.Voters, "voter", "voters"), h.Needed, marginOf(h.Margin))
}

func serverOf(m memberShown, h *lockd.ClusterHealth) serverShown {
	shown := serverShown{memberShown: m, Contact: -1}
	if h == nil {
		return shown
	}
	for _, s := range h.Servers {
		if s.ID == m.ID {
			shown.Role, shown.State, shown.Contact, shown.Behind, shown.Relay = s.Role, stateOf(s), s.Contact, s.Behind, s.Relay
		}
	}
	return shown
}

// member reports a node that takes part in gossip and is not a member of the cluster.
func (f *findings) member(m memberShown) {
	switch {
	case m.Role == "joining" && m.Gossip == "alive":
		f.warn("members", m.Name, "if it has not just started, check its log and the leader's log",
			"it is waiting to join")
	case m.Role == "none" && m.Gossip == "alive":
		f.warn("members", m.Name, "it was removed: stop it; with an empty directory it can come back as a new node", "running, but not a member")
	}
}

// duplicateNames reports each member that has the name of an earlier member.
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

// waitingAdvice returns the advice for a node without a cluster. It names "cluster join" and
// "cluster init" only for a node that accepts them: one with gossip and without a list of members.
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

const restoreWaitAdvice = "wait until the old cluster's holders have lost their locks; " +
	"if all of them have stopped: lockd cluster end-wait"

func restoreWait(ms int64) string {
	return "the cluster was restored, and grants nothing for another " + apitypes.About(time.Duration(ms)*time.Millisecond)
}

// grants reports the wait after a restore.
func (f *findings) grants(s lockd.NodeStatus) {
	if s.GrantsIn > 0 {
		f.warn("grants", "cluster", restoreWaitAdvice, "%s", restoreWait(s.GrantsIn))
	}
}

// isForeign reports whether a gossip member is running in a cluster other than that of s.
func isForeign(s lockd.NodeStatus, g lockd.GossipMember) bool {
	return g.Status == "alive" && s.Cluster != "" && g.Cluster != "" && g.Cluster != s.Cluster
}

// otherClusters reports the signs of a second cluster that a node has found.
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

// endpoints reports endpoints that belong to different clusters.
func (f *findings) endpoints(s survey) {
	if lines := s.describe(); len(lines) > 1 {
		f.problem("clusters", "endpoints", strings.ReplaceAll(differentClusters.remedy, "\n", "; "),
			differentClusters.says, ": "+strings.Join(lines, "; "))
	}
}

// builds tells of an upgrade that has not come to its end.
func (f *findings) builds(nodes []serverShown) {
	by := map[string][]string{}
	for _, n := range nodes {
		if n.Build != "" && n.Gossip != "left" {
			by[n.Build] = append(by[n.Build], n.Name)
		}
	}
	if len(by) > 1 {
		f.warn("versions", "cluster", "finish the upgrade: the same version on all nodes; lockd doctor compares them", "%s", eachOf(by))
	}
}

// printCluster prints the cluster, its nodes and its problems.
func (c *call) printCluster(s clusterShown) error {
	if c.json {
		return c.printJSON(s)
	}
	leader := orDash(s.Leader)
	if s.Term > 0 {
		leader += ", term " + strconv.FormatUint(s.Term, 10)
	}
	const head = "cluster  %s\nleader   %s\nquorum   %s\nvia      %s (%s)\n\n"
	_, err := fmt.Fprintf(c.out, head, orDash(s.Cluster), leader, s.Quorum, plain(s.Asked), c.target.address)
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
			contact += " by way of " + n.Relay
		}
		if err := l.add(n, n.Name, n.Role, orDash(n.State), contact, behind, orDash(n.Gossip), orDash(n.Build)); err != nil {
			return err
		}
	}
	if err := l.end(); err != nil {
		return err
	}
	width := max(columns(c.out), defaultColumns) - gap
	for _, one := range s.Wrong {
		lines := wrap(one.Verdict+": "+one.Of+": "+one.Found, width)
		if one.Do != "" {
			lines = append(lines, wrap("→ "+one.Do, width)...)
		}
		if _, err := fmt.Fprintf(c.out, "\n%s\n", strings.Join(lines, "\n  ")); err != nil {
			return err
		}
	}
	return nil
}

func joinCluster(ctx context.Context, c *call) error {
	args, err := c.args("ADDRESS")
	if err != nil {
		return err
	}
	done, err := c.change(ctx, toJoin, "join "+args[0], "/cluster/join", lockd.JoinOrder{Seed: args[0]})
	if err != nil && strings.Contains(err.Error(), lockd.NobodyMet) {
		err = &failure{code: exitFailure, err: err, hint: "ADDRESS is the gossip port of a node of the cluster (its --listen-gossip)"}
	}
	return c.tell(done, err)
}
