package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd"
)

// This file contains the procedures that restart, add, remove and replace nodes.

const maxInService = 7

func (w *world) restart() bool {
	m := w.victim()
	w.stop(m, w.chance(2))
	w.sleep(w.upTo(3 * time.Second))
	w.start(m)
	return true
}

// stopOne stops a machine until a later step starts it.
func (w *world) stopOne() bool {
	w.stop(w.victim(), w.chance(2))
	return true
}

func (w *world) isolateOne() bool {
	w.setIsolated(w.victim(), true)
	return true
}

// transfer moves the leadership, which restarts autopilot's timers.
func (w *world) transfer() bool {
	if w.healthyVoters(w.view) < 2 {
		return false
	}
	wasSettled := w.settled
	w.settled = false
	if err := w.command(lockd.OrderTransfer, ""); err != nil && wasSettled {
		w.abort("procedure incomplete", "transfer: %v", err)
	}
	return true
}

// powerOutage crashes all machines and starts them again with their disks.
func (w *world) powerOutage() bool {
	// Empty nodes that reach no member cannot be distinguished from a new cluster.
	if slices.ContainsFunc(w.inService(), func(m *machine) bool { return m.disk.id == "" }) {
		w.settle()
	}
	w.trace("power outage")
	machines := w.running()
	w.crashAll()
	w.sleep(w.upTo(5 * time.Second))
	w.startAll(machines)
	return true
}

// loseDisk restarts a machine with an empty directory and unchanged flags.
func (w *world) loseDisk() bool {
	w.requireJoin()
	m := w.victim()
	w.trace("%s loses its disk", m)
	if m.flags.standalone() {
		// Only the connections of its cluster distinguish this node from a new single-node cluster.
		w.setIsolated(m, false)
		if w.observe(); w.declared > 0 && (m.node == nil || m.status.Leader == "") || !w.isMember(m) {
			w.configure(m, false)
		}
	}
	w.wipe(m)
	w.sleep(w.upTo(3 * time.Second))
	w.start(m)
	return true
}

// bringBack starts an old directory with its old flags. A machine that is in service returns to its
// current directory afterward. A retired machine keeps running.
func (w *world) bringBack() bool {
	disks := slices.DeleteFunc(slices.Clone(w.oldDisks), func(d *disk) bool { return !w.mayBringBack(d) })
	if len(disks) == 0 {
		return false
	}
	old := oneOf(w.rand, disks...)
	m := old.machine
	if m.retired {
		m.disk, m.flags = old, old.flags
		w.start(m)
		if w.isMember(m) { // Its replacement is in progress, so one seat has two running machines.
			w.returned = old.id
			w.pause()
			w.check()
			w.settle()
		}
		return true
	}
	w.failed[m.seat] = true
	w.stop(m, w.chance(2))
	disk, flags := m.disk, m.flags
	m.disk, m.flags = old, old.flags
	w.start(m)
	w.pause()
	w.check()
	w.backUp(m)
	w.stop(m, w.chance(2))
	m.disk, m.flags = disk, flags
	w.start(m)
	return true
}

// mayBringBack reports whether an old disk can start now. A majority of a cluster that was restored
// or recovered would serve again, which the manual forbids and lockd cannot prevent.
func (w *world) mayBringBack(d *disk) bool {
	if m := d.machine; m.retired && m.node != nil || !m.retired && !w.mayFail(m) {
		return false
	}
	sameCluster := func(m *machine) bool { return m.disk.generation == d.generation }
	return d.generation == w.generation || !d.soleVoter && !slices.ContainsFunc(w.running(), sameCluster)
}

func (w *world) add() bool {
	if len(w.inService()) >= maxInService-1 {
		return false
	}
	w.requireJoin()
	m := w.newMachine()
	m.flags.nonVoter = w.chance(4)
	w.trace("add %s", m)
	w.provision(m)
	return true
}

// reuseRetired adds up to three retired machines again, with empty directories.
func (w *world) reuseRetired() bool {
	machines := filter(w.machines, func(m *machine) bool { return m.retired })
	machines = machines[:min(len(machines), 3, maxInService-len(w.inService()))]
	if len(machines) == 0 {
		return false
	}
	w.requireJoin()
	if len(w.failed) > 0 {
		w.settle() // Complete the replacement of these machines first.
	}
	for _, m := range machines {
		w.retire(m)
		if slices.ContainsFunc(w.inService(), func(other *machine) bool { return other.flags.name == m.flags.name }) {
			m.flags.name = w.newName()
		}
		m.retired, m.seat = false, -slices.Index(w.machines, m)-1
		w.trace("reuse %s", m)
	}
	w.provision(machines...)
	return true
}

func (w *world) remove() bool {
	machines := filter(w.inService(), func(m *machine) bool { return m.flags.nonVoter || len(w.candidates()) > 3 })
	if len(machines) == 0 {
		return false
	}
	m := oneOf(w.rand, machines...)
	othersFailed := len(w.failed) > 1 || len(w.failed) == 1 && !w.failed[m.seat]
	if othersFailed || !w.isMember(m) || len(w.view.nodes) != len(w.inService()) || w.healthyVoters(w.view) < 3 {
		w.settle()
	}
	w.removeMachine(m)
	return true
}

// removeMachine removes a member. The operator sometimes forgets to stop it.
func (w *world) removeMachine(m *machine) {
	w.trace("remove %s", m)
	w.settled = false
	w.until(func() string {
		if !w.isMember(m) {
			return ""
		}
		if err := w.removeMember(m.disk.id); err != nil {
			return fmt.Sprintf("remove %s: %v", m, err)
		}
		return fmt.Sprintf("%s is still a member", m)
	})
	m.retired = true
	delete(w.failed, m.seat)
	w.tolerance = min(w.tolerance, (len(votersOf(w.view.nodes))-1)/2)
	if w.chance(2) {
		w.retire(m)
	}
	w.inventoryChanged()
}

// replace replaces a dead node with one that has a new name, a new machine or both.
func (w *world) replace() bool {
	w.requireJoin()
	old := w.victim()
	w.trace("replace %s", old)
	m := old
	if w.chance(4) {
		w.wipe(m)
		m.flags.name = w.newName()
	} else {
		w.retire(old)
		m = w.newMachine()
		m.seat, m.flags.nonVoter = old.seat, old.flags.nonVoter
		m.flags.name = oneOf(w.rand, m.flags.name, old.flags.name)
	}
	w.sleep(w.upTo(3 * time.Second))
	w.provision(m)
	return true
}

// move adds three new machines and then removes all old ones.
func (w *world) move() bool {
	old := w.inService()
	if len(old)+3 > maxInService || w.declared > 3 {
		return false
	}
	w.requireJoin()
	w.settle()
	w.trace("move to new machines")
	w.provision(w.newMachine(), w.newMachine(), w.newMachine())
	for _, m := range w.shuffled(old) {
		w.settle()
		w.removeMachine(m)
	}
	return true
}

// requireJoin prepares a static cluster for membership changes. The released manual adds --join to
// every node for that. The current manual needs no preparation.
func (w *world) requireJoin() {
	if !w.released || w.gossip {
		return
	}
	w.settle()
	w.gossip, w.list = true, w.inService()[0].flags.list
	w.rollingRestart("add --join", func(m *machine) { w.configure(m, true) })
}

func (w *world) enableGossipKey() bool {
	if !w.gossip || w.key != "" {
		return false
	}
	w.settle()
	w.key = gossipKey
	w.rollingRestart("enable a gossip key", func(m *machine) { m.flags.key = w.key })
	return true
}

// rollingRestart runs the manual's restart loop on a settled cluster and changes each node's flags.
// The operator sometimes takes a break that is longer than --replace-after.
func (w *world) rollingRestart(purpose string, change func(*machine)) {
	w.trace("rolling restart: %s", purpose)
	for _, m := range w.shuffled(w.inService()) {
		w.stop(m, true)
		change(m)
		w.start(m)
		w.until(func() string { return w.unhealthy(m) })
		if w.declared > 0 && w.chance(4) {
			w.sleep(replaceAfter + detectionTime)
		}
		w.check()
	}
}
