//go:build unix

package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// procedureTimeout is the maximum fake time that a procedure may wait for a condition.
const procedureTimeout = 90 * time.Second

// waitUntil polls pendingReason until it returns the empty string. After procedureTimeout, it
// aborts the run and reports the last reason.
func (h *harness) waitUntil(pendingReason func() string) {
	for deadline := time.Now().Add(procedureTimeout); ; h.sleep(observePeriod) {
		reason := pendingReason()
		if reason == "" {
			return
		}
		if time.Now().After(deadline) {
			h.abort("procedure incomplete", "%s", reason)
		}
	}
}

// settle repairs every machine and completes the procedures that are in progress.
func (h *harness) settle() {
	if h.settled {
		return
	}
	h.trace("settle")
	for _, m := range h.machines {
		h.setIsolated(m, false)
		if m.decommissioned && (h.isMember(m) || h.oneIn(3)) {
			h.decommission(m)
		}
	}
	h.waitUntil(h.repair)
	clear(h.failedVoterSlots)
	h.maxFailedVoterSlots, h.settled = (len(votersOf(h.view.nodes))-1)/2, true
	h.trace("settled")
}

// repair takes the operator's next action and returns the reason to keep waiting, if any.
func (h *harness) repair() string {
	for _, m := range h.inService() {
		if m.disk.exitErr != nil {
			h.empty(m)
			h.updateList(m)
		}
		h.start(m)
	}
	if h.observe(); h.view.leader == nil {
		return "the cluster has no leader"
	}
	for _, m := range h.inService() {
		if h.isMember(m) {
			continue
		}
		if m.disk.wasMember && h.declaredSize > 0 {
			h.trace("autopilot removed %s", m)
			h.empty(m)
			if m.flags.isStandalone() {
				h.configure(m, false)
			}
		} else if !m.disk.wasMember && !h.canFindCluster(m) {
			h.trace("the list of %s is outdated", m)
			h.stop(m, false)
			h.updateList(m)
		}
		return fmt.Sprintf("%s is not a member", m)
	}
	want := len(h.voterCandidates())
	if h.declaredSize > 0 {
		want = min(want, h.declaredSize)
	}
	if pendingReason := h.removeNextDeadMember(want); pendingReason != "" {
		return pendingReason
	}
	if voters := len(votersOf(h.view.nodes)); voters != want {
		if voters < want {
			h.promoteOriginalMember()
		}
		return fmt.Sprintf("the cluster has %d voters, want %d", voters, want)
	}
	for _, m := range h.inService() {
		if pendingReason := h.healthProblem(m); pendingReason != "" {
			return pendingReason
		}
	}
	return h.historyWarning(h.inService()[0])
}

// promoteOriginalMember promotes an original member that autopilot has demoted. Without gossip,
// such a node does not request promotion.
func (h *harness) promoteOriginalMember() {
	for _, m := range h.voterCandidates() {
		if m.disk.original && !m.flags.gossip && !slices.Contains(h.voters(), m) && h.healthProblem(m) == "" {
			_ = h.command(lockd.CommandPromote, m.disk.id) // The next call of repair checks the result.
			return
		}
	}
}

// canFindCluster reports whether an empty node must be able to join without a new list. That is the
// case if it lists a member, or if the cluster contacts its address.
func (h *harness) canFindCluster(m *machine) bool {
	return m.invited || hasAddress(h.view.nodes, m) || slices.ContainsFunc(h.inService(), func(other *machine) bool {
		return m.flags.lists(other) && h.isMember(other)
	})
}

func hasAddress(nodes []lockd.NodeState, m *machine) bool {
	return slices.ContainsFunc(nodes, func(n lockd.NodeState) bool { return n.Raft == m.member().Raft })
}

// removeNextDeadMember removes a member whose node no longer exists, once its vote is not needed.
// It returns the reason to keep waiting, if any.
//
// In the current procedure, autopilot removes a dead member whose name a new node has taken. If the
// old member was still running when the new node joined, the operator must remove it instead.
func (h *harness) removeNextDeadMember(wantVoters int) (pendingReason string) {
	for _, n := range h.view.nodes {
		if h.machineOf(n.ID) != nil {
			continue
		}
		pendingReason = fmt.Sprintf("the dead node %s is still a member", describe([]lockd.NodeState{n}))
		superseded := slices.ContainsFunc(h.inService(), func(m *machine) bool { return m.flags.name == n.Name })
		needsManualRemoval := !superseded || n.ID == h.restartedOldMemberID
		if needsManualRemoval && (!n.Voter || h.healthyVoters(h.view) >= wantVoters) {
			if err := h.removeMember(n.ID); err != nil {
				pendingReason += ": " + err.Error()
			}
			break
		}
	}
	return pendingReason
}

func (h *harness) removeMember(id string) error {
	h.removedIDs[id] = true
	return h.command(lockd.CommandRemove, id)
}

// command runs a "lockd cluster" command on a random member.
func (h *harness) command(kind lockd.CommandKind, id string) (err error) {
	member := oneOf(h.rand, filter(h.machines, func(m *machine) bool { return m.reachable() && h.isMember(m) })...)
	node := member.node
	ctx, cancel := context.WithTimeout(h.t.Context(), 15*time.Second)
	defer cancel()
	h.await(func() { _, err = node.Execute(ctx, lockd.ClusterCommand{Kind: kind, Node: id}) })
	h.trace("cluster %s %s on %s: error %v", kind, shortID(id), member, err)
	h.observe()
	return err
}

func (h *harness) clusterHealth(m *machine) (health *lockd.ClusterHealth, err error) {
	node := m.node
	h.await(func() { health, err = node.Health(h.t.Context()) })
	return health, err
}

// healthProblem returns the reason why "lockd health --ready" or "lockd cluster status" would fail
// on a machine, or the empty string if both would succeed.
func (h *harness) healthProblem(m *machine) string {
	if m.node == nil || m.status.Leader == "" {
		return fmt.Sprintf("%s is not ready", m)
	}
	if problem := cmp.Or(m.status.Conflict, m.status.ReloadError); problem != "" {
		return fmt.Sprintf("%s reports: %s", m, problem)
	}
	health, err := h.clusterHealth(m)
	if err != nil {
		return fmt.Sprintf("cluster health on %s: %v", m, err)
	}
	for _, s := range health.Servers {
		if !s.Fit {
			return fmt.Sprintf("cluster health on %s reports %s as unhealthy", m, s.Name)
		}
	}
	return ""
}

// checkVerification runs the health check with which the procedures end, on a random machine. It
// must fail if that machine is not in the operator's cluster, or if a member is down.
func (h *harness) checkVerification() {
	m, before, start := oneOf(h.rand, h.running()...), h.view, time.Now()
	if start.Sub(m.changedAt) <= detectionTime || h.healthProblem(m) != "" {
		return
	}
	if m.disk.generation != h.generation || m.isolated || m.status.Cluster != h.view.cluster {
		h.fail("failure not reported", "%s is healthy, but is not connected to the cluster", m)
	}
	h.observe() // The leader may have removed a member since the last observation.
	for _, n := range before.nodes {
		if _, member := h.view.find(n.ID); member && start.Sub(h.lastHealthy[n.ID]) > detectionTime {
			h.fail("failure not reported", "%s is healthy, but %s is down", m, describe([]lockd.NodeState{n}))
		}
	}
}
