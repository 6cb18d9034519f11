//go:build unix

package operator

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/lockd"
)

// This file contains the procedures that back up, restore and recover a cluster.

// backup is a snapshot file.
type backup struct {
	path string
	// ackedLeases lists the leases that were acknowledged before the backup started.
	ackedLeases []string
	members     []lockd.NodeState // The configuration at the time of the backup.
}

// backUpAny saves a snapshot on any running node. It prefers nodes that are likely to be behind.
func (h *harness) backUpAny() bool {
	machines := filter(h.running(), func(m *machine) bool { return m.decommissioned || m.isolated })
	if len(machines) == 0 || h.oneIn(4) {
		machines = h.running()
	}
	h.backUp(oneOf(h.rand, machines...))
	return true
}

// backUp saves a snapshot on a machine. Saving must succeed if the machine is a member and no fault
// or procedure is in progress.
func (h *harness) backUp(m *machine) {
	node := m.node
	if node == nil {
		return
	}
	b, token := backup{path: h.newPath("backup"), ackedLeases: slices.Clone(h.ackedLeases)}, h.clients.highestToken()
	ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
	defer cancel()
	var data bytes.Buffer
	var err error
	h.await(func() { err = node.SaveSnapshot(ctx, &data) })
	h.trace("back up %s: error %v", m, err)
	if err != nil {
		if h.settled && !m.decommissioned {
			h.abort("procedure incomplete", "back up %s: %v", m, err)
		}
		return
	}
	h.must(os.WriteFile(b.path, data.Bytes(), 0o600))
	b.members = m.disk.members
	switch info, err := lockd.Inspect(b.path); {
	case err != nil:
		h.fail("invalid backup", "from %s: %v", m, err)
	case info.Token < token || info.Locks < len(b.ackedLeases):
		h.fail("stale backup", "%s saved %d locks up to token %d, but %d leases and token %d were acknowledged",
			m, info.Locks, info.Token, len(b.ackedLeases), token)
	default:
		h.backups = append(h.backups, b)
	}
}

// restore restores a random earlier backup on any node, on the same machines or on new ones.
func (h *harness) restore() bool {
	if len(h.backups) == 0 || h.oneIn(2) {
		h.settle()
		h.backUp(oneOf(h.rand, h.inService()...))
		h.check()
	}
	if len(h.backups) == 0 {
		return false
	}
	b := h.backups[len(h.backups)-1]
	if h.oneIn(2) {
		b = oneOf(h.rand, h.backups...)
	}
	h.trace("restore a backup with %d leases", len(b.ackedLeases))
	h.endGeneration(nil)
	h.ackedLeases = slices.Clone(b.ackedLeases)
	if h.oneIn(4) {
		for _, old := range h.inService() {
			h.decommission(old)
			h.newMachine().flags.nonVoter = old.flags.nonVoter
		}
		h.configureAll()
	}
	machines := h.inService()
	if !slices.ContainsFunc(machines, func(m *machine) bool { return !h.onlyJoins(m) }) && h.oneIn(2) {
		h.trace("the empty nodes start before the restore")
		h.startAll(machines)
		h.pause()
		h.probeEndpoints()
		h.crashAll()
	}
	first := oneOf(h.rand, oneOf(h.rand, machines...), machines[len(machines)-1])
	var list []lockd.Member
	voters := h.voterCandidates()
	canListVoters := h.gossip || (len(voters) == len(machines) && h.declaredSize == 0)
	if h.restoresWithList && !h.createsOnce && canListVoters { // The cluster starts on the first listed node.
		if h.declaredSize > 0 {
			voters = voters[:min(len(voters), h.declaredSize)]
		}
		first = slices.MinFunc(voters, func(a, b *machine) int { return strings.Compare(a.flags.name, b.flags.name) })
		list = membersOf(voters)
		h.initialCluster, h.bootstrapExpect = list, 0
		for _, m := range machines {
			h.configure(m, true)
		}
	}
	if first.disk.dir == "" {
		first.disk = h.newDisk(true)
	}
	_, err := lockd.Restore(h.t.Context(), lockd.RestoreOptions{
		Snapshot: b.path, Name: first.flags.name, ClusterName: h.clusterName, DataDir: first.disk.dir,
		Replace: true, InitialCluster: list, WaitFor: sessionTTL,
	})
	if err != nil {
		h.abort("procedure incomplete", "%v", err)
	}
	h.startGeneration(first, b.members)
	return true
}

// recoverCluster loses all machines but one or two, and recovers the cluster as the manual
// describes. Every acknowledged lease that any survivor has must be kept.
func (h *harness) recoverCluster() bool {
	if h.realDisks && !h.oneIn(4) {
		h.shiftFailures()
	}
	survivors := h.pickSurvivors()
	h.crashAll()
	first := slices.MaxFunc(survivors, func(a, b *machine) int { return strings.Compare(h.rank(a), h.rank(b)) })
	h.trace("recover from %s of the survivors %v", first, survivors)
	ackedCount := 0
	for _, m := range survivors {
		ackedCount = max(ackedCount, m.disk.ackedCount)
	}
	h.endGeneration(first)
	options := lockd.RecoverOptions{DataDir: first.disk.dir, WaitFor: sessionTTL}
	if _, err := lockd.Recover(h.t.Context(), options); err != nil {
		h.abort("procedure incomplete", "%v", err)
	}
	h.ackedLeases = h.ackedLeases[:ackedCount]
	formerMembers := first.disk.members
	first.disk = &disk{dir: first.disk.dir, generation: h.generation}
	h.startGeneration(first, formerMembers)
	return true
}

// rank runs "lockd cluster recover" on a stopped machine, and declines the confirmation. It returns
// the value by which the manual compares survivors.
func (h *harness) rank(m *machine) (rank string) {
	errDeclined := errors.New("declined")
	_, err := lockd.Recover(h.t.Context(), lockd.RecoverOptions{
		DataDir: m.disk.dir,
		Confirm: func(plan lockd.Recovery) error {
			h.trace("the log of %s ends at entry %d of term %d", m, plan.Index, plan.Term)
			rank = plan.Rank()
			return errDeclined
		},
	})
	if !errors.Is(err, errDeclined) {
		h.abort("procedure incomplete", "plan the recovery of %s: %v", m, err)
	}
	return rank
}

// pickSurvivors returns one or two members whose data directories are on the real file system. It
// prefers a member that is cut off from the leader. If no member has a real data directory,
// pickSurvivors first gives one to a machine.
func (h *harness) pickSurvivors() []*machine {
	for {
		h.sleep(observePeriod)
		machines := filter(h.inService(), func(m *machine) bool {
			d := m.disk
			return d.dir != "" && d.ackedCount > 0 && d.wasMember && !d.soleVoter && !d.reverted && h.isMember(m)
		})
		switch {
		case len(machines) > 0:
			machines = h.shuffled(machines)
			if i := slices.IndexFunc(machines, func(m *machine) bool { return !m.reachable() }); i > 0 {
				machines[0], machines[i] = machines[i], machines[0]
			}
			return machines[:min(len(machines), oneOf(h.rand, 1, 2, 2, 2))]
		case !h.settled:
			h.settle()
		default:
			m := oneOf(h.rand, h.inService()...)
			h.wipe(m)
			h.updateList(m)
			m.disk = h.newDisk(true)
			h.settle()
		}
	}
}

// endGeneration stops all nodes, and empties or replaces the disk of every machine except keep. A
// generation is the lifetime of a cluster between two restores or recoveries.
func (h *harness) endGeneration(keep *machine) {
	h.observe()
	h.crashAll()
	h.generation++
	h.view, h.maxFailedVoterSlots = clusterView{}, 0
	clear(h.failedVoterSlots)
	disksLost := h.oneIn(4)
	for _, m := range h.machines {
		h.setIsolated(m, false)
		m.invited = false
		switch {
		case m == keep:
		case disksLost || m.decommissioned:
			h.wipe(m)
		default:
			h.empty(m)
		}
	}
	h.sleep(h.randomDuration(time.Second))
}

// configureAll updates the config file of every machine in service.
func (h *harness) configureAll() {
	for _, m := range h.inService() {
		h.configure(m, h.gossip || len(m.flags.initialCluster) > 0)
	}
}

// startGeneration starts a restored or recovered node and the empty nodes, usually with their
// existing config files. The new cluster must contain every lease in h.ackedLeases.
func (h *harness) startGeneration(first *machine, formerMembers []lockd.NodeState) {
	machines := h.inService()
	others := filter(machines, func(m *machine) bool { return m != first })
	// These nodes could create a second cluster if they do not find the first node. The first node
	// contacts the former members, so only other nodes need a current list.
	creators := filter(others, func(m *machine) bool { return !h.onlyJoins(m) })
	isUnknown := func(m *machine) bool { return !hasAddress(formerMembers, m) }
	if slices.ContainsFunc(creators, isUnknown) || h.oneIn(4) {
		h.configureAll()
	}
	first.disk.invites = true
	for _, m := range others {
		m.invited = !isUnknown(m) && !first.flags.isStandalone()
	}
	if len(creators) < 3 && h.oneIn(2) { // Too few to form a cluster, so any start order is safe.
		h.startAll(machines)
	} else {
		h.startAll([]*machine{first})
		if !h.restoresWithList && h.oneIn(4) { // A listed first node waits for the others.
			h.check()
			h.revertCluster()
		}
		h.startAll(others)
	}
	first.flags.nonVoter = false // The first node votes in any case.
	h.check()
	h.checkLeases()
}
