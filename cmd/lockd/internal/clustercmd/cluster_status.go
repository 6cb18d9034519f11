package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

func clusterStatusCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "Show a cluster overview and any problems", UsageText: "lockd cluster status [flags]",
		Description: `Shows the leader, the failure tolerance, the state of each node, and advice for
each problem. Exits with 1 if any member has a problem, such as a full disk, a
failed reload, different access rules or a second cluster. Exits with 69 if the
node has no cluster or the cluster has no leader. Warnings do not affect the
exit code.

Examples:
lockd cluster status
lockd -e n1,n2,n3 cluster status -o json`,
		Flags: []cli.Flag{command.HTTPFlag()}, Action: action(p, runClusterStatus),
	}
}

// clusterView is the output of "lockd cluster status".
type clusterView struct {
	Cluster        string `json:"cluster"` // empty if the responding node has no cluster
	RespondingNode string `json:"asked"`
	Leader         string `json:"leader"` // empty if unknown
	Term           uint64 `json:"term"`
	Quorum         string `json:"quorum"` // see jsonQuorum
	// FailureTolerance is the number of further voters that may fail. It is nil if unknown.
	FailureTolerance *int               `json:"margin"`
	Nodes            []memberHealthView `json:"nodes"`
	Findings         []doctor.Finding   `json:"wrong"`
	// GrantsIn is the remaining time of the embargo, in milliseconds.
	GrantsIn int64 `json:"grants_in_ms,omitempty"`

	// quorumText is the wording of Quorum in the table output.
	quorumText string
}

// memberHealthView is a member together with the leader's view of its health.
type memberHealthView struct {
	memberView
	// State is the result of jsonNodeState. It is empty if there is no leader.
	State string `json:"state"`
	// LastContactMillis is the time since the leader's last contact with the member. It is negative
	// if there has been no contact or there is no leader.
	LastContactMillis int64 `json:"last_contact_ms"`
	// LogLag is the number of log entries that the member lacks.
	LogLag uint64 `json:"behind"`
	// Relay is the node via which the leader reaches the member. It is empty for a direct
	// connection.
	Relay string `json:"relay,omitempty"`
	// Disk and QuorumRTT are the fields of lockd.MemberReport.
	Disk      string        `json:"disk,omitempty"`
	QuorumRTT time.Duration `json:"quorum_rtt_ns,omitempty"`

	// stateText is the wording of State in the table output.
	stateText string
}

func runClusterStatus(ctx context.Context, c *cmdContext) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	if err := c.admin.Select(ctx, adminclient.PurposeDiagnose); err != nil {
		return err
	}
	s := c.admin.Target.Status
	var gossip []lockd.GossipMember
	var h *lockd.ClusterHealth
	if err := c.admin.DoJSON(ctx, http.MethodGet, "/gossip", nil, &gossip); err != nil {
		return err
	}
	var healthErr error
	if s.Removed != "" {
		// Skip the health request, because a removed node would reject it. Use the error that the
		// node would have returned.
		healthErr = &adminclient.ResponseError{
			StatusCode: http.StatusServiceUnavailable, Code: lockd.CodeRemoved, Body: s.Removed,
		}
	} else if s.Cluster != "" {
		healthErr = c.admin.DoJSON(ctx, http.MethodGet, "/cluster/health", nil, &h)
	}
	view := newClusterView(s, gossip, h, healthErr)
	endpointReport := &doctor.Report{}
	if len(c.admin.Probes.InCluster(c.admin.Target.ID())) > 0 || c.admin.Target.HasNoCluster() {
		endpointReport.CheckEndpoints(c.admin.Probes.Describe())
	}
	view.Findings = append(append([]doctor.Finding{}, endpointReport.Findings...), view.Findings...)
	if err := c.printCluster(view); err != nil {
		return err
	}
	switch {
	case s.Cluster == "" || h == nil:
		return &exit.Error{Code: exit.Unavailable}
	case slices.ContainsFunc(view.Findings, func(f doctor.Finding) bool { return f.Severity == doctor.Problem }):
		return &exit.Error{Code: exit.Failure}
	}
	return nil
}

// newClusterView combines a node's status, its gossip members and the leader's health report h. If
// h is nil, healthErr is the error from the request for that report.
func newClusterView(
	s lockd.NodeStatus,
	gossip []lockd.GossipMember,
	h *lockd.ClusterHealth,
	healthErr error,
) clusterView {
	view := clusterView{
		Cluster:        s.Cluster,
		RespondingNode: s.Node,
		Leader:         s.Leader,
		Term:           s.Term,
		Quorum:         jsonQuorum(nil),
		Nodes:          []memberHealthView{},
		Findings:       []doctor.Finding{},
		GrantsIn:       s.GrantsIn,
		quorumText:     "unknown",
	}
	report := &doctor.Report{}
	report.CheckOtherClusters(s, gossip)
	switch {
	case s.Cluster == "":
		report.AddProblem("cluster", s.Node, doctor.JoinAdvice(s, gossip), "not in a cluster yet: %s",
			output.OrDash(s.Waits)) // Waits describes what the node is waiting for
	case h != nil:
		view.Leader = h.Leader
		view.Term = h.Term
		view.FailureTolerance = &h.Margin
		view.Quorum, view.quorumText = jsonQuorum(h), doctor.FormatQuorum(h)
		report.CheckQuorum(h, nil)
	default:
		report.CheckQuorum(nil, healthErr)
	}
	for _, m := range mergeMembers(s, gossip) {
		inOtherCluster := slices.ContainsFunc(gossip, func(g lockd.GossipMember) bool {
			return g.ID == m.ID && doctor.InOtherCluster(s, g)
		})
		if m.Role == "none" && m.GossipStatus != "alive" {
			continue // skip a node that was removed and is no longer running
		}
		if m.Name == s.Node && m.Version == "" {
			m.Version = s.Version
		}
		view.Nodes = append(view.Nodes, newMemberHealthView(m, h))
		// Report non-members only if there is a leader. Otherwise the member list may be outdated.
		if m.Name != s.Node && !inOtherCluster && h != nil {
			report.CheckNonMember(m.Name, m.Role, m.GossipStatus)
		}
	}
	report.CheckDuplicateNames(s.Nodes)
	report.CheckKeys(gossip)
	report.CheckSecurity(s)
	report.CheckBuilds(groupByVersion(view.Nodes))
	report.CheckEmbargo(s)
	report.CheckTokens(s)
	report.CheckMembers(s, h)
	for _, item := range report.Findings {
		if item.Severity != doctor.OK {
			view.Findings = append(view.Findings, item)
		}
	}
	return view
}

func newMemberHealthView(m memberView, h *lockd.ClusterHealth) memberHealthView {
	view := memberHealthView{memberView: m, LastContactMillis: -1}
	if h == nil {
		return view
	}
	for _, s := range h.Servers {
		if s.ID == m.ID {
			view.Role = s.Role
			view.State = jsonNodeState(s)
			view.stateText = healthState(s)
			view.LastContactMillis = s.Contact
			view.LogLag = s.Behind
			view.Relay = s.Relay
			view.Zone = cmp.Or(s.Zone, m.Zone)
			view.Disk = s.Disk
			view.QuorumRTT = s.QuorumRTT
		}
	}
	return view
}

// groupByVersion maps each version to the names of the nodes that run it. It omits nodes that have
// left or whose version is unknown.
func groupByVersion(nodes []memberHealthView) map[string][]string {
	groups := map[string][]string{}
	for _, n := range nodes {
		if n.Version != "" && n.GossipStatus != "left" {
			groups[n.Version] = append(groups[n.Version], n.Name)
		}
	}
	return groups
}

// printCluster prints the cluster, its nodes and its problems.
func (c *cmdContext) printCluster(s clusterView) error {
	if c.JSON {
		return c.PrintJSON(s)
	}
	leader := output.OrDash(s.Leader)
	if s.Term > 0 {
		leader += ", term " + strconv.FormatUint(s.Term, 10)
	}
	const header = "cluster  %s\nleader   %s\nquorum   %s\nvia      %s (%s)\n\n"
	_, err := fmt.Fprintf(c.Stdout, header, output.OrDash(s.Cluster), leader, s.quorumText,
		output.Sanitize(s.RespondingNode), c.admin.Target.Address)
	if err != nil {
		return err
	}
	columns := []string{"node", "ROLE", "STATE", "CONTACT", "BEHIND", "GOSSIP", "build"}
	if slices.ContainsFunc(s.Nodes, func(n memberHealthView) bool { return n.Zone != "" }) {
		columns = append(columns, "zone")
	}
	l := c.NewList(columns...)
	for _, n := range s.Nodes {
		contact, logLag := "-", "-"
		if n.State != "" {
			logLag = strconv.FormatUint(n.LogLag, 10)
		}
		if n.LastContactMillis >= 0 && n.Role != "leader" {
			contact = textvalue.ApproxDuration(time.Duration(n.LastContactMillis) * time.Millisecond)
		}
		if n.Relay != "" {
			contact += " via " + n.Relay
		}
		cells := []string{
			n.Name, n.Role, output.OrDash(n.stateText), contact, logLag, output.OrDash(n.GossipStatus),
			output.OrDash(n.Version), output.OrDash(n.Zone),
		}
		if err := l.Add(n, cells[:len(columns)]...); err != nil {
			return err
		}
	}
	if err := l.Flush(); err != nil {
		return err
	}
	width := max(output.Width(c.Stdout), output.DefaultWidth) - output.ColumnGap
	for _, item := range s.Findings {
		lines := output.Wrap(output.Sanitize(item.Severity+": "+item.Subject+": "+item.Detail), width)
		if item.Advice != "" {
			lines = append(lines, output.Wrap(output.Sanitize("→ "+item.Advice), width)...)
		}
		if _, err := fmt.Fprintf(c.Stdout, "\n%s\n", strings.Join(lines, "\n  ")); err != nil {
			return err
		}
	}
	return nil
}
