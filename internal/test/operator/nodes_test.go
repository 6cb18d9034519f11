package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// This file contains the procedures that restart, add, remove and replace nodes.

const maxInService = 7

func (h *harness) restart() bool {
	m := h.pickVictim()
	h.stop(m, h.chance(2))
	h.sleep(h.upTo(3 * time.Second))
	h.start(m)
	return true
}

// stopOne stops a machine until a later step starts it.
func (h *harness) stopOne() bool {
	h.stop(h.pickVictim(), h.chance(2))
	return true
}

func (h *harness) isolateOne() bool {
	h.setIsolated(h.pickVictim(), true)
	return true
}

// transfer moves the leadership, which restarts autopilot's timers.
func (h *harness) transfer() bool {
	if h.healthyVoters(h.view) < 2 {
		return false
	}
	wasSettled := h.settled
	h.settled = false
	if err := h.command(lockd.CommandTransfer, ""); err != nil && wasSettled {
		h.abort("procedure incomplete", "transfer: %v", err)
	}
	return true
}

// powerOutage crashes all machines and starts them again with their disks.
func (h *harness) powerOutage() bool {
	// Empty nodes that reach no member cannot be distinguished from a new cluster.
	if slices.ContainsFunc(h.inService(), func(m *machine) bool { return m.disk.id == "" }) {
		h.settle()
	}
	h.trace("power outage")
	machines := h.running()
	h.crashAll()
	h.sleep(h.upTo(5 * time.Second))
	h.startAll(machines)
	return true
}

// loseDisk restarts a machine with an empty directory and unchanged flags.
func (h *harness) loseDisk() bool {
	h.requireJoin()
	m := h.pickVictim()
	h.trace("%s loses its disk", m)
	if m.flags.standalone() {
		// Only the connections of its cluster distinguish this node from a new single-node cluster.
		h.setIsolated(m, false)
		if h.observe(); h.declaredSize > 0 && (m.node == nil || m.status.Leader == "") || !h.isMember(m) {
			h.configure(m, false)
		}
	}
	h.wipe(m)
	h.sleep(h.upTo(3 * time.Second))
	h.start(m)
	return true
}

// startOldDisk starts an old directory with its old flags. A machine that is in service returns to
// its current directory afterward. A retired machine keeps running.
func (h *harness) startOldDisk() bool {
	disks := slices.DeleteFunc(slices.Clone(h.oldDisks), func(d *disk) bool { return !h.mayStartOldDisk(d) })
	if len(disks) == 0 {
		return false
	}
	old := oneOf(h.rand, disks...)
	m := old.machine
	if m.retired {
		m.disk, m.flags = old, old.flags
		h.start(m)
		if h.isMember(m) { // Its replacement is in progress, so one seat has two running machines.
			h.returnedID = old.id
			h.pause()
			h.check()
			h.settle()
		}
		return true
	}
	h.failed[m.seat] = true
	h.stop(m, h.chance(2))
	disk, flags := m.disk, m.flags
	m.disk, m.flags = old, old.flags
	h.start(m)
	h.pause()
	h.check()
	h.backUp(m)
	h.stop(m, h.chance(2))
	m.disk, m.flags = disk, flags
	h.start(m)
	return true
}

// mayStartOldDisk reports whether an old disk can start now. It prevents a majority of a previous
// generation from running, because that cluster would serve requests again. The manual forbids
// this, and lockd cannot prevent it.
func (h *harness) mayStartOldDisk(d *disk) bool {
	if m := d.machine; m.retired && m.node != nil || !m.retired && !h.mayFail(m) {
		return false
	}
	sameCluster := func(m *machine) bool { return m.disk.generation == d.generation }
	return d.generation == h.generation || !d.soleVoter && !slices.ContainsFunc(h.running(), sameCluster)
}

func (h *harness) add() bool {
	if len(h.inService()) >= maxInService-1 {
		return false
	}
	h.requireJoin()
	m := h.newMachine()
	m.flags.nonVoter = h.chance(4)
	h.trace("add %s", m)
	h.provision(m)
	return true
}

// reuseRetired adds up to three retired machines again, with empty directories.
func (h *harness) reuseRetired() bool {
	machines := filter(h.machines, func(m *machine) bool { return m.retired })
	machines = machines[:min(len(machines), 3, maxInService-len(h.inService()))]
	if len(machines) == 0 {
		return false
	}
	h.requireJoin()
	if len(h.failed) > 0 {
		h.settle() // Complete the replacement of these machines first.
	}
	for _, m := range machines {
		h.retire(m)
		if slices.ContainsFunc(h.inService(), func(other *machine) bool { return other.flags.name == m.flags.name }) {
			m.flags.name = h.newName()
		}
		m.retired, m.seat = false, -slices.Index(h.machines, m)-1
		h.trace("reuse %s", m)
	}
	h.provision(machines...)
	return true
}

func (h *harness) remove() bool {
	machines := filter(h.inService(), func(m *machine) bool { return m.flags.nonVoter || len(h.candidates()) > 3 })
	if len(machines) == 0 {
		return false
	}
	m := oneOf(h.rand, machines...)
	othersFailed := len(h.failed) > 1 || len(h.failed) == 1 && !h.failed[m.seat]
	if othersFailed || !h.isMember(m) || len(h.view.nodes) != len(h.inService()) || h.healthyVoters(h.view) < 3 {
		h.settle()
	}
	h.removeMachine(m)
	return true
}

// removeMachine removes a member. The operator sometimes forgets to stop it.
func (h *harness) removeMachine(m *machine) {
	h.trace("remove %s", m)
	h.settled = false
	h.waitUntil(func() string {
		if !h.isMember(m) {
			return ""
		}
		if err := h.removeMember(m.disk.id); err != nil {
			return fmt.Sprintf("remove %s: %v", m, err)
		}
		return fmt.Sprintf("%s is still a member", m)
	})
	m.retired = true
	delete(h.failed, m.seat)
	h.tolerance = min(h.tolerance, (len(votersOf(h.view.nodes))-1)/2)
	if h.chance(2) {
		h.retire(m)
	}
	h.inventoryChanged()
}

// replace replaces a dead node with one that has a new name, a new machine or both.
func (h *harness) replace() bool {
	h.requireJoin()
	old := h.pickVictim()
	h.trace("replace %s", old)
	m := old
	if h.chance(4) {
		h.wipe(m)
		m.flags.name = h.newName()
	} else {
		h.retire(old)
		m = h.newMachine()
		m.seat, m.flags.nonVoter = old.seat, old.flags.nonVoter
		m.flags.name = oneOf(h.rand, m.flags.name, old.flags.name)
	}
	h.sleep(h.upTo(3 * time.Second))
	h.provision(m)
	return true
}

// move adds three new machines and then removes all old ones.
func (h *harness) move() bool {
	old := h.inService()
	if len(old)+3 > maxInService || h.declaredSize > 3 {
		return false
	}
	h.requireJoin()
	h.settle()
	h.trace("move to new machines")
	h.provision(h.newMachine(), h.newMachine(), h.newMachine())
	for _, m := range h.shuffled(old) {
		h.settle()
		h.removeMachine(m)
	}
	return true
}

// requireJoin prepares a static cluster for membership changes. The 0.2.0 manual adds --join to
// every node for that. The current manual needs no preparation.
func (h *harness) requireJoin() {
	if !h.oldManual || h.gossip {
		return
	}
	h.settle()
	h.gossip, h.list = true, h.inService()[0].flags.list
	h.rollingRestart("add --join", func(m *machine) { h.configure(m, true) })
}

func (h *harness) enableGossipKey() bool {
	if !h.gossip || h.key != "" {
		return false
	}
	h.settle()
	h.key = gossipKey
	h.rollingRestart("enable a gossip key", func(m *machine) { m.flags.key = h.key })
	return true
}

// rollingRestart runs the manual's restart loop on a settled cluster and changes each node's flags.
// The operator sometimes pauses for longer than --replace-after.
func (h *harness) rollingRestart(purpose string, change func(*machine)) {
	h.trace("rolling restart: %s", purpose)
	for _, m := range h.shuffled(h.inService()) {
		h.stop(m, true)
		change(m)
		h.start(m)
		h.waitUntil(func() string { return h.healthProblem(m) })
		if h.declaredSize > 0 && h.chance(4) {
			h.sleep(replaceAfter + detectionTime)
		}
		h.check()
	}
}
