package operator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// procedureTimeout limits the fake time that any wait of a procedure may take.
const procedureTimeout = 90 * time.Second

// waitUntil waits for pending to return the empty string. It aborts the seed after
// procedureTimeout.
func (h *harness) waitUntil(pending func() string) {
	for deadline := time.Now().Add(procedureTimeout); ; h.sleep(observePeriod) {
		reason := pending()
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
		if m.retired && (h.isMember(m) || h.chance(3)) {
			h.retire(m)
		}
	}
	h.waitUntil(h.repair)
	clear(h.failed)
	h.tolerance, h.settled = (len(votersOf(h.view.nodes))-1)/2, true
	h.trace("settled")
}

// repair takes the operator's next action and returns the reason to keep waiting, if any.
func (h *harness) repair() string {
	for _, m := range h.inService() {
		if m.node == nil {
			h.start(m)
		}
	}
	if h.observe(); h.view.leader == nil {
		return "the cluster has no leader"
	}
	for _, m := range h.inService() {
		if h.isMember(m) {
			continue
		}
		if m.disk.admitted && h.declaredSize > 0 {
			h.trace("autopilot removed %s", m)
			h.wipe(m)
			h.configure(m, len(m.flags.list) > 0)
		}
		return fmt.Sprintf("%s is not a member", m)
	}
	want := len(h.candidates())
	if h.declaredSize > 0 {
		want = min(want, h.declaredSize)
	}
	if pending := h.removeLeftovers(want); pending != "" {
		return pending
	}
	if voters := len(votersOf(h.view.nodes)); voters != want {
		return fmt.Sprintf("the cluster has %d voters, want %d", voters, want)
	}
	for _, m := range h.inService() {
		if pending := h.healthProblem(m); pending != "" {
			return pending
		}
	}
	return ""
}

// removeLeftovers removes a member that no longer exists, once its vote is not needed. In the
// current manual, autopilot removes a member whose name a new node has taken, unless the member
// was running when the new node was admitted.
func (h *harness) removeLeftovers(wantVoters int) (pending string) {
	for _, n := range h.view.nodes {
		if h.machineOf(n.ID) != nil {
			continue
		}
		pending = fmt.Sprintf("the dead node %s is still a member", describe([]lockd.NodeState{n}))
		superseded := slices.ContainsFunc(h.inService(), func(m *machine) bool { return m.flags.name == n.Name })
		manual := h.oldManual || !superseded || n.ID == h.returnedID
		if manual && (!n.Voter || h.healthyVoters(h.view) >= wantVoters) {
			if err := h.removeMember(n.ID); err != nil {
				pending += ": " + err.Error()
			}
			break
		}
	}
	return pending
}

func (h *harness) removeMember(id string) error {
	h.removed[id] = true
	return h.command(lockd.CommandRemove, id)
}

// command runs a "lockd cluster" command on a random member.
func (h *harness) command(kind lockd.CommandKind, id string) (err error) {
	via := oneOf(h.rand, filter(h.machines, func(m *machine) bool { return m.reachable() && h.isMember(m) })...)
	node := via.node
	ctx, cancel := context.WithTimeout(h.t.Context(), 15*time.Second)
	defer cancel()
	h.await(func() { _, err = node.Execute(ctx, lockd.ClusterCommand{Kind: kind, Node: id}) })
	h.trace("cluster %s %s on %s: error %v", kind, shortID(id), via, err)
	h.observe()
	return err
}

// healthProblem returns the reason why "lockd health --ready" or "lockd cluster health" would fail
// on a machine, or the empty string if both would succeed.
func (h *harness) healthProblem(m *machine) string {
	node := m.node
	if node == nil || m.status.Leader == "" {
		return fmt.Sprintf("%s is not ready", m)
	}
	var health *lockd.ClusterHealth
	var err error
	h.await(func() { health, err = node.Health(h.t.Context()) })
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
