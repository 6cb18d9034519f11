//go:build unix

package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// detectionTime is the maximum time for a leader to detect that a node has failed or recovered.
const detectionTime = 5 * time.Second

// checkAutopilot checks that autopilot's change from one configuration to the next is safe. It
// skips changes that the operator made.
func (h *harness) checkAutopilot(before, after clusterView) {
	change := describe(before.nodes) + " -> " + describe(after.nodes)
	for _, old := range before.nodes {
		current, member := after.find(old.ID)
		if !member && h.removedIDs[old.ID] {
			return
		}
		if m := h.machineOf(old.ID); m != nil && m.reachable() && time.Since(m.changedAt) > detectionTime &&
			(!member || old.Voter && !current.Voter) {
			h.fail("healthy node evicted", "%s: %s", m, change)
		}
	}
	if len(before.nodes) == 0 {
		return
	}
	// The quorum must not grow while a voter is dead, because the cluster could then make no
	// progress without the new voter.
	isDead := func(n lockd.NodeState) bool { return time.Since(h.lastHealthy[n.ID]) > detectionTime }
	if after.quorum() > before.quorum() && slices.ContainsFunc(votersOf(after.nodes), isDead) {
		h.fail("fault tolerance lowered", "the quorum grew while a voter is dead: %s", change)
	}
	undetected := func(m *machine) bool { return time.Since(m.changedAt) <= detectionTime }
	if h.faultTolerance(after) < h.faultTolerance(before) && !slices.ContainsFunc(h.machines, undetected) {
		h.fail("fault tolerance lowered", "from %d to %d: %s",
			h.faultTolerance(before), h.faultTolerance(after), change)
	}
}

func (v clusterView) quorum() int { return len(votersOf(v.nodes))/2 + 1 }

// machineOf returns the machine whose disk belongs to a node, or nil.
func (h *harness) machineOf(id string) *machine {
	if i := slices.IndexFunc(h.machines, func(m *machine) bool { return m.disk.id == id }); i >= 0 {
		return h.machines[i]
	}
	return nil
}

// healthyVoters counts the voters that are running and connected.
func (h *harness) healthyVoters(v clusterView) (n int) {
	for _, voter := range votersOf(v.nodes) {
		if m := h.machineOf(voter.ID); m != nil && m.reachable() {
			n++
		}
	}
	return n
}

// faultTolerance returns the number of additional voters that can fail without a loss of quorum.
func (h *harness) faultTolerance(v clusterView) int { return h.healthyVoters(v) - v.quorum() }

// leaderPlacementProblem returns a reason unless a preferred voter leads, or no voter is preferred.
func (h *harness) leaderPlacementProblem() string {
	preferred := filter(h.voters(), func(m *machine) bool { return slices.Contains(h.preferredLeaders, m.zone) })
	if len(preferred) == 0 || slices.Contains(preferred, h.view.leader) {
		return ""
	}
	return fmt.Sprintf("the leader is %v, but should be one of %v", h.view.leader, preferred)
}

// voters returns the machines in service whose nodes vote.
func (h *harness) voters() []*machine {
	return filter(h.inService(), func(m *machine) bool {
		n, _ := h.view.find(m.disk.id)
		return n.Voter
	})
}
