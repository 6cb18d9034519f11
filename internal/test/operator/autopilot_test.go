package operator

import (
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// detectionTime is how long a leader may take to detect that a node has failed or is back.
const detectionTime = 5 * time.Second

// checkAutopilot checks one change of the configuration. It skips changes by the operator.
func (w *world) checkAutopilot(before, after view) {
	change := describe(before.nodes) + " -> " + describe(after.nodes)
	for _, old := range before.nodes {
		now, member := after.find(old.ID)
		if !member && w.removed[old.ID] {
			return
		}
		if m := w.machineOf(old.ID); m != nil && m.reachable() && time.Since(m.changed) > detectionTime &&
			(!member || old.Voter && !now.Voter) {
			w.fail("healthy node evicted", "%s: %s", m, change)
		}
	}
	if len(before.nodes) == 0 {
		return
	}
	// A larger quorum next to a dead voter makes the cluster depend on the new voter as well.
	isDead := func(n lockd.NodeState) bool { return time.Since(w.lastHealthy[n.ID]) > detectionTime }
	if after.quorum() > before.quorum() && slices.ContainsFunc(votersOf(after.nodes), isDead) {
		w.fail("fault tolerance lowered", "the quorum grew while a voter is dead: %s", change)
	}
	undetected := func(m *machine) bool { return time.Since(m.changed) <= detectionTime }
	if w.margin(after) < w.margin(before) && !slices.ContainsFunc(w.machines, undetected) {
		w.fail("fault tolerance lowered", "from %d to %d: %s", w.margin(before), w.margin(after), change)
	}
}

func (v view) quorum() int { return len(votersOf(v.nodes))/2 + 1 }

// machineOf returns the machine whose disk belongs to a node, or nil.
func (w *world) machineOf(id string) *machine {
	if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.disk.id == id }); i >= 0 {
		return w.machines[i]
	}
	return nil
}

// healthyVoters counts the voters that run and are connected.
func (w *world) healthyVoters(v view) (n int) {
	for _, voter := range votersOf(v.nodes) {
		if m := w.machineOf(voter.ID); m != nil && m.reachable() {
			n++
		}
	}
	return n
}

// margin returns how many more voters may fail before the quorum is lost.
func (w *world) margin(v view) int { return w.healthyVoters(v) - v.quorum() }
