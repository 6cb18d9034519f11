package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

// Advice about the quorum.
const (
	UnhealthyAdvice = "check the logs of the unhealthy nodes and restart them; to replace a lost node, " +
		"start a node with the same name, --join and an empty data directory; " +
		"if its replacement has another name, run: lockd cluster remove NODE"
	diskAdvice     = "repair a full or stalled disk instead of restarting its node"
	linkAdvice     = "allow connections between all nodes on the client port, and check --advertise-client"
	noQuorumAdvice = "start the stopped voters with their data; a majority must be running and connected, " +
		"with working disks; if a majority is lost permanently, see: lockd help cluster recover"
	addVotersAdvice = "three voters tolerate one failure, and five tolerate two: start empty nodes with --join " +
		"and the Raft or gossip address of a member"
)

// CheckQuorum reports how many voter failures the cluster tolerates. If the request for the health
// report h failed, err is its error.
func (r *Report) CheckQuorum(h *lockd.ClusterHealth, err error) {
	if err != nil {
		advice := "check the logs and run lockd doctor on the other nodes; never recover a cluster that has a leader"
		//exhaustive:ignore
		switch adminclient.ErrorCode(err) {
		case lockd.CodeRemoved:
			advice = "" // the error includes the advice
		case lockd.CodeTLSMismatch:
			advice = mismatchAdvice
		case lockd.CodeNoLeader:
			advice = noQuorumAdvice
		}
		r.AddProblem("quorum", "cluster", advice, "%v", err)
		return
	}
	detail := FormatQuorum(h)
	var unhealthy []string
	for _, s := range h.Servers {
		switch {
		case s.Disk != "":
			unhealthy = append(unhealthy, s.Name+" (disk "+s.Disk+")")
		case s.LinkError != "":
			unhealthy = append(unhealthy, s.Name+" (cannot forward)")
		case !s.Fit:
			unhealthy = append(unhealthy, s.Name)
		}
	}
	switch {
	case h.Margin < 0 && !slices.ContainsFunc(h.Servers, hasKnownCause):
		r.AddProblem("quorum", "cluster", noQuorumAdvice, "%s", detail)
	case len(unhealthy) > 0:
		r.AddProblem("quorum", "cluster", HealthAdvice(h), "%s; unhealthy: %s", detail, strings.Join(unhealthy, ", "))
	case h.Margin == 0:
		r.AddWarning("quorum", "cluster", addVotersAdvice, "%s", detail)
	default:
		r.AddOK("quorum", "cluster", "%s", detail)
	}
}

// HealthAdvice returns the advice for a cluster with unhealthy members.
func HealthAdvice(h *lockd.ClusterHealth) string {
	hasOtherProblem := func(s lockd.ServerHealth) bool { return !s.Fit && !hasKnownCause(s) }
	cannotRestart := func(s lockd.ServerHealth) bool { return hasOtherProblem(s) && s.ReloadError != "" }
	advice := UnhealthyAdvice
	if h.Margin < 0 { // a replacement needs a quorum, and discards data that may restore it
		advice = noQuorumAdvice
	}
	if slices.ContainsFunc(h.Servers, cannotRestart) {
		advice = "first fix the files that failed to reload; then " + advice
	}
	var remedies []string
	if slices.ContainsFunc(h.Servers, hasDiskProblem) {
		remedies = append(remedies, diskAdvice)
	}
	if slices.ContainsFunc(h.Servers, hasLinkProblem) {
		remedies = append(remedies, linkAdvice)
	}
	if len(remedies) == 0 {
		return advice
	}
	if slices.ContainsFunc(h.Servers, hasOtherProblem) {
		remedies = append(remedies, "for the other nodes, "+advice)
	}
	return strings.Join(remedies, "; ")
}

func hasKnownCause(s lockd.ServerHealth) bool { return hasDiskProblem(s) || hasLinkProblem(s) }

func hasLinkProblem(s lockd.ServerHealth) bool { return s.LinkError != "" }

func hasDiskProblem(s lockd.ServerHealth) bool { return s.Disk != "" }

// FormatQuorum summarizes the health of the voters and the failure tolerance.
func FormatQuorum(h *lockd.ClusterHealth) string {
	tolerance := fmt.Sprintf("%d more may fail", h.Margin)
	switch {
	case h.Margin >= 0:
	case slices.ContainsFunc(h.Servers, hasDiskProblem):
		tolerance = "too few working disks"
	case slices.ContainsFunc(h.Servers, hasLinkProblem):
		tolerance = "too few voters serve clients"
	default:
		tolerance = "quorum lost"
	}
	return fmt.Sprintf("%d of %s healthy, %d needed: %s",
		h.Healthy, output.Plural(h.Voters, "voter", "voters"), h.Needed, tolerance)
}

// CheckNonMember reports a node that takes part in gossip but is not a member of the cluster. Such
// a node has the role "joining" or "none".
func (r *Report) CheckNonMember(name, role, gossipStatus string) {
	switch {
	case role == "joining" && gossipStatus == "alive":
		r.AddWarning("members", name, "if the node did not just start, check its log and the leader's log",
			"waiting to join")
	case role == "none" && gossipStatus == "alive":
		r.AddWarning("members", name, `stop the removed node; after "lockd cluster reset-node", it can join again`,
			"running, but not a member")
	}
}

// CheckDuplicateNames reports each member that has the same name as an earlier member.
func (r *Report) CheckDuplicateNames(members []lockd.NodeState) {
	byName := map[string]lockd.NodeState{}
	for _, m := range members {
		if other, ok := byName[m.Name]; ok {
			r.AddWarning("members", m.Name, "remove one of them by its ID: lockd cluster remove ID",
				"two members have this name: %s at %s and %s at %s", other.ID, other.Raft, m.ID, m.Raft)
		}
		byName[m.Name] = m
	}
}

// JoinAdvice returns the advice for a node without a cluster. It suggests "cluster join" and
// "cluster init" only if the node accepts those commands, which requires that it has no
// --initial-cluster list. A join also needs gossip.
func JoinAdvice(s lockd.NodeStatus, gossip []lockd.GossipMember) string {
	switch {
	case s.WaitsCode == lockd.CodeTLSMismatch:
		return mismatchAdvice
	case s.RestoreBlocked:
		return `keep one restored node; stop the others, run "lockd cluster reset-node" for each, and start them`
	case slices.ContainsFunc(gossip, func(g lockd.GossipMember) bool { return g.Status == "alive" && g.Cluster != "" }):
		return "a cluster is running, and its leader admits this node automatically: check that it has a leader, " +
			"and that the nodes can reach each other's Raft ports"
	case len(s.InitialCluster) == 0 && len(gossip) == 0:
		return "mount the node's volume and restart it; for a new installation, run lockd cluster init"
	case len(s.InitialCluster) > 0:
		return "for a new cluster, start all listed nodes with the same --initial-cluster; " +
			"to join a running one, make sure that it has a leader and that this node can reach the Raft port " +
			"of a member in the list"
	}
	return "to join a running cluster: lockd cluster join ADDRESS, with the gossip address of a member; " +
		"for a new cluster, run lockd cluster init once, or start as many nodes as --bootstrap-expect requires"
}

// EmbargoAdvice is the advice for a cluster that grants no locks after a restore or recovery.
const EmbargoAdvice = "once the old cluster has been stopped for longer than the longest TTL of any session, " +
	"lease or key, run: lockd cluster end-wait"

// FormatEmbargo describes an embargo that lasts for another ms milliseconds.
func FormatEmbargo(ms int64) string {
	remaining := time.Duration(ms) * time.Millisecond
	return "the cluster was restored and grants no locks until an operator ends the wait, or for another " +
		textvalue.ApproxDuration(remaining)
}

// CheckEmbargo reports the embargo that follows a restore or recovery.
func (r *Report) CheckEmbargo(s lockd.NodeStatus) {
	if s.GrantsIn > 0 { // milliseconds until the embargo ends
		r.AddWarning("grants", "cluster", EmbargoAdvice, "%s", FormatEmbargo(s.GrantsIn))
	}
}

// CheckTokens reports fencing tokens that are ahead of the node's clock.
func (r *Report) CheckTokens(s lockd.NodeStatus) {
	if s.TokensAhead == 0 {
		return
	}
	advice := fmt.Sprintf("check the clocks and save a new backup; until the clock catches up, "+
		"restore an earlier backup only with --token-floor=%d", s.TokenFloor)
	r.AddWarning("tokens", s.Node, advice,
		"fencing tokens are %s ahead of the clock, so a restore or a reverted disk can lower them",
		textvalue.ApproxDuration(time.Duration(s.TokensAhead)*time.Millisecond))
}

// InOtherCluster reports whether g is a live gossip member whose cluster differs from the cluster
// in s.
func InOtherCluster(s lockd.NodeStatus, g lockd.GossipMember) bool {
	return g.Status == "alive" && s.Cluster != "" && g.Cluster != "" && g.Cluster != s.Cluster
}

const otherClusterAdvice = "two clusters can grant the same lock: find out which one is wrong, stop its nodes, " +
	`run "lockd cluster reset-node" for each, and start them with --join and a member of the other`

// CheckOtherClusters reports any evidence of a second cluster that a node has found.
func (r *Report) CheckOtherClusters(s lockd.NodeStatus, gossip []lockd.GossipMember) {
	if s.Conflict != "" {
		r.AddProblem("clusters", s.Node, otherClusterAdvice, "%s", s.Conflict)
	}
	for _, g := range gossip {
		if InOtherCluster(s, g) {
			r.AddProblem("clusters", g.Name, otherClusterAdvice,
				"the gossip member at %s belongs to cluster %s, not to %s", g.Gossip, g.Cluster, s.Cluster)
		}
	}
}

// CheckEndpoints reports a problem if the endpoints belong to different clusters. Each element of
// lines describes one of the clusters.
func (r *Report) CheckEndpoints(lines []string) {
	if len(lines) > 1 {
		r.AddProblem("clusters", "endpoints", strings.ReplaceAll(diagnose.DifferentClusters.Remedy, "\n", "; "),
			diagnose.DifferentClusters.Format, ": "+strings.Join(lines, "; "))
	}
}
