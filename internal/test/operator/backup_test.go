package operator

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// This file contains the procedures that back up, restore and recover a cluster.

// backup is a snapshot file.
type backup struct {
	path string
	// ackedLeases lists the leases that were acknowledged before the backup started.
	ackedLeases []string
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
	if err := os.WriteFile(b.path, data.Bytes(), 0o600); err != nil {
		h.t.Fatal(err)
	}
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

// restore restores a random earlier backup, on the same machines or on new ones.
func (h *harness) restore() bool {
	if len(h.backups) == 0 {
		h.settle()
		h.backUp(oneOf(h.rand, h.inService()...))
		h.check()
	}
	if len(h.backups) == 0 {
		return false
	}
	b := oneOf(h.rand, h.backups...)
	h.trace("restore a backup with %d leases", len(b.ackedLeases))
	h.endGeneration(nil)
	if h.oneIn(4) {
		for _, old := range h.inService() {
			h.decommission(old)
			h.newMachine().flags.nonVoter = old.flags.nonVoter
		}
	}
	first := oneOf(h.rand, h.voterCandidates()...)
	var list []lockd.Member
	if h.useOldProcedures { // The restored cluster is static, and it starts on the first node of the list.
		voters := h.voterCandidates()
		if h.declaredSize > 0 {
			voters = voters[:min(len(voters), h.declaredSize)]
		}
		first = slices.MinFunc(voters, func(a, b *machine) int { return strings.Compare(a.flags.name, b.flags.name) })
		list = membersOf(voters)
		h.initialCluster, h.bootstrapExpect = list, 0
	}
	h.configureAll()
	first.disk = h.newDisk(true)
	_, err := lockd.Restore(h.t.Context(), lockd.RestoreOptions{
		Snapshot: b.path, Name: first.flags.name, DataDir: first.disk.dir, InitialCluster: list, WaitFor: sessionTTL,
	})
	if err != nil {
		h.abort("procedure incomplete", "%v", err)
	}
	h.ackedLeases = slices.Clone(b.ackedLeases)
	h.startGeneration(first)
	return true
}

// recoverCluster wipes all machines but one and recovers the cluster from that survivor.
func (h *harness) recoverCluster() bool {
	survivor := h.pickSurvivor()
	h.trace("recover from %s", survivor)
	h.endGeneration(survivor)
	options := lockd.RecoverOptions{DataDir: survivor.disk.dir, WaitFor: sessionTTL}
	if _, err := lockd.Recover(h.t.Context(), options); err != nil {
		h.abort("procedure incomplete", "%v", err)
	}
	h.ackedLeases = h.ackedLeases[:survivor.disk.ackedCount]
	survivor.disk = &disk{dir: survivor.disk.dir, generation: h.generation}
	if h.useOldProcedures {
		h.gossip, h.initialCluster, h.bootstrapExpect = true, nil, 0
	}
	h.configureAll()
	if h.useOldProcedures { // The survivor starts with --listen-gossip only.
		survivor.flags.join = nil
	}
	h.startGeneration(survivor)
	return true
}

// pickSurvivor returns a member whose data directory is on the real file system. The member may lag
// behind the leader. If there is no such member, pickSurvivor first gives a machine a real data
// directory.
func (h *harness) pickSurvivor() *machine {
	for {
		h.sleep(observePeriod)
		machines := filter(h.voterCandidates(), func(m *machine) bool {
			return m.disk.dir != "" && m.disk.ackedCount > 0 && m.disk.wasMember && !m.disk.soleVoter && h.isMember(m)
		})
		switch {
		case len(machines) > 0:
			return oneOf(h.rand, machines...)
		case !h.settled:
			h.settle()
		default:
			h.enableJoin()
			m := oneOf(h.rand, h.voterCandidates()...)
			h.wipe(m)
			h.configure(m, len(m.flags.initialCluster) > 0)
			m.disk = h.newDisk(true)
			h.settle()
		}
	}
}

// endGeneration stops all nodes and wipes every machine except keep. A generation is the lifetime
// of a cluster between two restores or recoveries.
func (h *harness) endGeneration(keep *machine) {
	h.observe()
	h.crashAll()
	h.generation++
	h.view, h.maxFailedVoterSlots = clusterView{}, 0
	clear(h.failedVoterSlots)
	for _, m := range h.machines {
		h.setIsolated(m, false)
		if m != keep {
			h.wipe(m)
		}
	}
	h.sleep(h.randomDuration(time.Second))
}

// configureAll updates the config file of every machine in service.
func (h *harness) configureAll() {
	for _, m := range h.inService() {
		h.configure(m, h.gossip || h.useOldProcedures || len(m.flags.initialCluster) > 0)
	}
}

// startGeneration starts a restored or recovered node and the empty nodes. The new cluster must
// contain every lease in h.ackedLeases.
func (h *harness) startGeneration(first *machine) {
	if machines := h.inService(); len(machines) == 3 && h.oneIn(2) {
		// The two empty nodes cannot form a cluster on their own, so any start order is safe.
		h.startAll(machines)
	} else {
		h.startAll([]*machine{first})
		h.startAll(filter(machines, func(m *machine) bool { return m != first }))
	}
	h.check()
	held := map[string]bool{}
	var err error
	h.await(func() {
		err = h.withClient("", serveTimeout, func(ctx context.Context, c *client.Client) error {
			for lock, err := range c.List(ctx, "") {
				if err != nil {
					return err
				}
				held[lock.Name] = true
			}
			return nil
		})
	})
	if err != nil {
		h.abort("unavailable", "list the locks: %v", err)
	}
	missing := slices.DeleteFunc(slices.Clone(h.ackedLeases), func(name string) bool { return held[name] })
	if len(missing) > 0 {
		h.fail("leases lost", "the new cluster lacks %v", missing)
	}
}
