package doctor

import (
	"strings"

	"github.com/lockd/lockd/lockd"
)

// CheckMembers reports the conditions of all members, and the warnings of the health report h. s is
// the status of the selected node. If h is nil, only that node is checked.
func (r *Report) CheckMembers(s lockd.NodeStatus, h *lockd.ClusterHealth) {
	if h == nil {
		h = &lockd.ClusterHealth{}
	}
	hasDiskFinding := false
	nodesByRules := map[string][]string{}
	for _, m := range h.Servers {
		hasDiskFinding = hasDiskFinding || m.Disk != ""
		r.checkDiskCondition(m.Name, m.Disk)
		if m.LinkError != "" {
			r.AddProblem("members", m.Name, linkAdvice, "%s", m.LinkError)
		}
		if m.Rules != "" {
			nodesByRules["rules "+m.Rules] = append(nodesByRules["rules "+m.Rules], m.Name)
		}
		if m.ID == s.ID {
			continue // s has the other conditions
		}
		r.checkReload(m.Name, m.ReloadError)
		if m.Conflict != "" {
			r.AddProblem("clusters", m.Name, otherClusterAdvice, "%s", m.Conflict)
		}
	}
	r.checkReload(s.Node, s.ReloadError)
	// A leader also sets Full if the disks of its followers are full.
	switch {
	case hasDiskFinding:
	case s.Disk.Full:
		r.checkDiskCondition(s.Node, lockd.DiskFull)
	case s.Disk.Stalled:
		r.checkDiskCondition(s.Node, lockd.DiskStalled)
	}
	if len(nodesByRules) > 1 && !r.has("access", Problem) {
		r.AddProblem("access", "cluster", rulesAdvice, "the access rules differ: %s", formatGroups(nodesByRules))
	}
	for _, w := range h.Warnings {
		r.AddWarning(w.Check, "cluster", w.Advice, "%s", w.Message)
	}
}

func (r *Report) checkDiskCondition(node, condition string) {
	switch condition {
	case "":
	case lockd.DiskFull:
		r.AddProblem("space", node, "free up disk space; requests that add state are rejected unless a majority "+
			"of the voters have space", "the disk is full")
	case lockd.DiskStalled:
		r.AddProblem("disk", node, "check the volume and its I/O limits; new grants wait unless a majority of the "+
			"voters have working disks", "the disk is stalled: log writes take more than a second")
	default: // reported by a later version
		r.AddProblem("disk", node, diskAdvice, "the disk is %s", condition)
	}
}

func (r *Report) checkReload(node, reloadError string) {
	if reloadError != "" {
		r.AddProblem("reload", node, "fix the file, then send SIGHUP; do not restart the node before that",
			"the previous certificates or settings are still in use: %s", strings.ReplaceAll(reloadError, "\n", "; "))
	}
}

// CheckBootstrapSettings recommends safer settings for the members that would create another
// cluster if their data directories were empty.
func (r *Report) CheckBootstrapSettings(h *lockd.ClusterHealth) {
	for _, setting := range []struct{ name, state, advice string }{
		{"no_join", "join is not set", "set join to the addresses of the other members"},
		{"bootstrap_expect", "bootstrap_expect is still set", "remove bootstrap_expect and keep join"},
		{"initial_cluster", "initial_cluster is still set", "replace initial_cluster with join and listen_gossip"},
	} {
		var nodes []string
		for _, m := range h.Servers {
			if m.CreatesCluster == setting.name && (len(h.Servers) > 1 || setting.name != "no_join") {
				nodes = append(nodes, m.Name)
			}
		}
		if len(nodes) > 0 {
			r.AddWarning("bootstrap", "cluster",
				setting.advice+"; only lockd cluster init can then create a cluster",
				"%s on %s; with empty data directories, these nodes can create a second cluster",
				setting.state, strings.Join(nodes, ", "))
		}
	}
}
