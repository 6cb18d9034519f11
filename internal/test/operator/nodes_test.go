//go:build unix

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
	h.stop(m, h.oneIn(2))
	h.sleep(h.randomDuration(3 * time.Second))
	h.start(m)
	return true
}

// stopOne stops a machine until a later step starts it.
func (h *harness) stopOne() bool {
	h.stop(h.pickVictim(), h.oneIn(2))
	return true
}

func (h *harness) isolateOne() bool {
	h.setIsolated(h.pickVictim(), true)
	return true
}

// transferLeadership moves the leadership, which restarts autopilot's timers.
func (h *harness) transferLeadership() bool {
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
	// Finish the pending joins of nodes that would create a cluster if they reached no member.
	if slices.ContainsFunc(h.inService(), func(m *machine) bool { return m.disk.id == "" && !h.onlyJoins(m) }) {
		h.settle()
	}
	h.trace("power outage")
	machines := h.running()
	h.crashAll()
	h.sleep(h.randomDuration(5 * time.Second))
	h.startAll(machines)
	return true
}

// swapAddresses restarts all nodes with their disks at each other's addresses, as when a DHCP
// server has lost its leases. It must be the last step, because old directories and backups keep
// the previous addresses.
func (h *harness) swapAddresses() {
	h.settle()
	h.trace("swap addresses")
	h.crashAll()
	machines := h.inService()
	var hosts []string
	for _, m := range h.shuffled(machines) {
		hosts = append(hosts, m.host)
	}
	for i, m := range machines {
		m.host = hosts[i]
		if m.flags.tls != tlsOff {
			h.issueNodeCertificate(m) // Clients verify the address.
		}
	}
	for _, m := range machines {
		if !m.flags.isStandalone() {
			h.updateList(m)
		}
	}
	h.startAll(machines)
}

// loseDisk restarts a machine with an empty directory and unchanged flags.
func (h *harness) loseDisk() bool {
	m := h.pickVictim()
	h.trace("%s loses its disk", m)
	if m.flags.isStandalone() {
		// A wiped node whose flags refer to no other node creates a new single-node cluster, unless
		// the other members connect to it. Make sure that they can, or else add --join to its
		// flags.
		h.setIsolated(m, false)
		if h.observe(); h.declaredSize > 0 && (m.node == nil || m.status.Leader == "") || !h.isMember(m) {
			h.configure(m, false)
		}
	}
	h.wipe(m)
	h.sleep(h.randomDuration(3 * time.Second))
	h.start(m)
	return true
}

// startOldDisk starts a machine with a previous data directory and the flags that it had then. A
// machine that is in service returns to its current directory afterward. A decommissioned machine
// keeps running.
func (h *harness) startOldDisk() bool {
	disks := slices.DeleteFunc(slices.Clone(h.oldDisks), func(d *disk) bool { return !h.mayStartOldDisk(d) })
	if len(disks) == 0 {
		return false
	}
	old := oneOf(h.rand, disks...)
	m := old.machine
	if m.decommissioned {
		m.disk, m.flags = old, old.flags
		h.start(m)
		// The old node is still a member, so it now runs at the same time as its replacement.
		if h.isMember(m) {
			h.restartedOldMemberID = old.id
			h.pause()
			h.check()
			h.settle()
		}
		return true
	}
	h.failedVoterSlots[m.position] = true
	h.stop(m, h.oneIn(2))
	disk, flags := m.disk, m.flags
	m.disk, m.flags = old, old.flags
	h.start(m)
	h.pause()
	h.check()
	h.backUp(m)
	h.stop(m, h.oneIn(2))
	m.disk, m.flags = disk, flags
	h.start(m)
	return true
}

// mayStartOldDisk reports whether a node may be started with an old disk now. If the disk predates
// a restore or recovery, its node must not complete a majority of the old cluster, because that
// cluster would serve requests again. The manual forbids this situation, and lockd cannot prevent
// it.
func (h *harness) mayStartOldDisk(d *disk) bool {
	if m := d.machine; m.decommissioned && m.node != nil || !m.decommissioned && !h.mayFail(m) {
		return false
	}
	sameCluster := func(m *machine) bool { return m.disk.generation == d.generation }
	return d.generation == h.generation || !d.soleVoter && !slices.ContainsFunc(h.running(), sameCluster)
}

func (h *harness) addNode() bool {
	if len(h.inService()) >= maxInService-1 {
		return false
	}
	m := h.newMachine()
	m.flags.nonVoter = h.oneIn(4)
	h.trace("add %s", m)
	h.provision(m)
	return true
}

// reuseMachines adds up to three decommissioned machines again, with empty directories.
func (h *harness) reuseMachines() bool {
	machines := filter(h.machines, func(m *machine) bool { return m.decommissioned })
	machines = machines[:min(len(machines), 3, maxInService-len(h.inService()))]
	if len(machines) == 0 {
		return false
	}
	if len(h.failedVoterSlots) > 0 {
		h.settle() // Complete the replacement of these machines first.
	}
	for _, m := range machines {
		h.decommission(m)
		if slices.ContainsFunc(h.inService(), func(other *machine) bool { return other.flags.name == m.flags.name }) {
			m.flags.name = h.newName()
		}
		m.decommissioned, m.position = false, -slices.Index(h.machines, m)-1
		h.trace("reuse %s", m)
	}
	h.provision(machines...)
	return true
}

func (h *harness) removeNode() bool {
	machines := filter(h.inService(), func(m *machine) bool { return m.flags.nonVoter || len(h.voterCandidates()) > 3 })
	if len(machines) == 0 {
		return false
	}
	m := oneOf(h.rand, machines...)
	othersFailed := len(h.failedVoterSlots) > 1 || len(h.failedVoterSlots) == 1 && !h.failedVoterSlots[m.position]
	if othersFailed || !h.isMember(m) || len(h.view.nodes) != len(h.inService()) || h.healthyVoters(h.view) < 3 {
		h.settle()
	}
	h.removeMachine(m)
	return true
}

// removeMachine removes a member. In half of the cases the node keeps running, as if the operator
// had forgotten to stop it.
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
	m.decommissioned = true
	delete(h.failedVoterSlots, m.position)
	h.maxFailedVoterSlots = min(h.maxFailedVoterSlots, (len(votersOf(h.view.nodes))-1)/2)
	if h.oneIn(2) {
		h.decommission(m)
	}
	h.inventoryChanged()
}

// replaceNode replaces a dead node with one that has a new name, a new machine or both.
func (h *harness) replaceNode() bool {
	old := h.pickVictim()
	h.trace("replace %s", old)
	m := old
	if h.oneIn(4) {
		h.empty(m)
		m.flags.name = h.newName()
	} else {
		h.decommission(old)
		m = h.newMachine()
		m.position, m.flags.nonVoter = old.position, old.flags.nonVoter
		m.flags.name = oneOf(h.rand, m.flags.name, old.flags.name)
	}
	h.sleep(h.randomDuration(3 * time.Second))
	h.provision(m)
	return true
}

// moveCluster adds three new machines and then removes all old ones.
func (h *harness) moveCluster() bool {
	old := h.inService()
	if len(old)+3 > maxInService || h.declaredSize > 3 {
		return false
	}
	h.settle()
	h.trace("move to new machines")
	h.provision(h.newMachine(), h.newMachine(), h.newMachine())
	for _, m := range h.shuffled(old) {
		h.settle()
		h.removeMachine(m)
	}
	return true
}

// removeBootstrapSettings replaces --bootstrap-expect and --initial-cluster with --join alone.
func (h *harness) removeBootstrapSettings() bool {
	if h.createsOnce {
		return false
	}
	h.settle()
	h.gossip, h.initialCluster, h.bootstrapExpect = true, nil, 0
	h.rollingRestart("remove the bootstrap settings", func(m *machine) { h.configure(m, false) })
	h.createsOnce = true
	return true
}

func (h *harness) enableGossipKey() bool {
	if !h.gossip || h.gossipKey != "" {
		return false
	}
	h.settle()
	h.gossipKey = gossipKey
	h.rollingRestart("enable a gossip key", func(m *machine) { m.flags.gossipKey = h.gossipKey })
	return true
}

// rollingRestart restarts the nodes of a healthy cluster one at a time, as the manual describes,
// and calls change to update each node's flags. It sometimes pauses between nodes for longer than
// --replace-after.
func (h *harness) rollingRestart(purpose string, change func(*machine)) {
	h.trace("rolling restart: %s", purpose)
	for _, m := range h.shuffled(h.inService()) {
		h.stop(m, true)
		change(m)
		h.start(m)
		h.waitUntil(func() string { return h.healthProblem(m) })
		if h.declaredSize > 0 && h.oneIn(4) {
			h.sleep(replaceAfter + detectionTime)
		}
		h.check()
	}
}
