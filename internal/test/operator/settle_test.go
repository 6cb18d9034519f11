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

// until waits for pending to return the empty string. Otherwise the procedure has failed.
func (w *world) until(pending func() string) {
	for deadline := time.Now().Add(procedureTimeout); ; w.sleep(observePeriod) {
		reason := pending()
		if reason == "" {
			return
		}
		if time.Now().After(deadline) {
			w.abort("procedure incomplete", "%s", reason)
		}
	}
}

// settle repairs every machine and completes the procedures that are in progress.
func (w *world) settle() {
	if w.settled {
		return
	}
	w.trace("settle")
	for _, m := range w.machines {
		w.setIsolated(m, false)
		if m.retired && (w.isMember(m) || w.chance(3)) {
			w.retire(m)
		}
	}
	w.until(w.repair)
	clear(w.failed)
	w.tolerance, w.settled = (len(votersOf(w.view.nodes))-1)/2, true
	w.trace("settled")
}

// repair takes the operator's next action and returns the reason to keep waiting, if any.
func (w *world) repair() string {
	for _, m := range w.inService() {
		if m.node == nil {
			w.start(m)
		}
	}
	if w.observe(); w.view.leader == nil {
		return "the cluster has no leader"
	}
	for _, m := range w.inService() {
		if w.isMember(m) {
			continue
		}
		if m.disk.admitted && w.declared > 0 {
			w.trace("autopilot removed %s", m)
			w.wipe(m)
			w.configure(m, len(m.flags.list) > 0)
		}
		return fmt.Sprintf("%s is not a member", m)
	}
	want := len(w.candidates())
	if w.declared > 0 {
		want = min(want, w.declared)
	}
	if pending := w.removeLeftovers(want); pending != "" {
		return pending
	}
	if voters := len(votersOf(w.view.nodes)); voters != want {
		return fmt.Sprintf("the cluster has %d voters, want %d", voters, want)
	}
	for _, m := range w.inService() {
		if pending := w.unhealthy(m); pending != "" {
			return pending
		}
	}
	return ""
}

// removeLeftovers removes a member that no longer exists, once its vote is not needed. In the
// current manual, autopilot removes a member whose name a new node has taken, unless the member
// was running when the new node was admitted.
func (w *world) removeLeftovers(wantVoters int) (pending string) {
	for _, n := range w.view.nodes {
		if w.machineOf(n.ID) != nil {
			continue
		}
		pending = fmt.Sprintf("the dead node %s is still a member", describe([]lockd.NodeState{n}))
		superseded := slices.ContainsFunc(w.inService(), func(m *machine) bool { return m.flags.name == n.Name })
		manual := w.released || !superseded || n.ID == w.returned
		if manual && (!n.Voter || w.healthyVoters(w.view) >= wantVoters) {
			if err := w.removeMember(n.ID); err != nil {
				pending += ": " + err.Error()
			}
			break
		}
	}
	return pending
}

func (w *world) removeMember(id string) error {
	w.removed[id] = true
	return w.command(lockd.OrderRemove, id)
}

// command runs a "lockd cluster" command on a random member.
func (w *world) command(kind lockd.OrderKind, id string) (err error) {
	via := oneOf(w.rand, filter(w.machines, func(m *machine) bool { return m.reachable() && w.isMember(m) })...)
	node := via.node
	ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Second)
	defer cancel()
	w.await(func() { _, err = node.Order(ctx, lockd.Order{Kind: kind, Node: id}) })
	w.trace("cluster %s %s on %s: error %v", kind, shortID(id), via, err)
	w.observe()
	return err
}

// unhealthy returns why "lockd health --ready" or "lockd cluster health" would fail on a machine.
func (w *world) unhealthy(m *machine) string {
	node := m.node
	if node == nil || m.status.Leader == "" {
		return fmt.Sprintf("%s is not ready", m)
	}
	var health *lockd.ClusterHealth
	var err error
	w.await(func() { health, err = node.Health(w.t.Context()) })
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
