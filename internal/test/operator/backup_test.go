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
	path  string
	acked []string // The leases that were acknowledged before the backup started.
}

// backUpAny saves a snapshot on any running node. It prefers nodes that are likely to be behind.
func (w *world) backUpAny() bool {
	machines := filter(w.running(), func(m *machine) bool { return m.retired || m.isolated })
	if len(machines) == 0 || w.chance(4) {
		machines = w.running()
	}
	w.backUp(oneOf(w.rand, machines...))
	return true
}

// backUp saves a snapshot on a machine. It must succeed on a member of a settled cluster.
func (w *world) backUp(m *machine) {
	node := m.node
	if node == nil {
		return
	}
	b, token := backup{path: w.newPath("backup"), acked: slices.Clone(w.acked)}, w.clients.highestToken()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	var data bytes.Buffer
	var err error
	w.await(func() { err = node.SaveSnapshot(ctx, &data) })
	w.trace("back up %s: error %v", m, err)
	if err != nil {
		if w.settled && !m.retired {
			w.abort("procedure incomplete", "back up %s: %v", m, err)
		}
		return
	}
	if err := os.WriteFile(b.path, data.Bytes(), 0o600); err != nil {
		w.t.Fatal(err)
	}
	switch info, err := lockd.Inspect(b.path); {
	case err != nil:
		w.fail("invalid backup", "from %s: %v", m, err)
	case info.Token < token || info.Locks < len(b.acked):
		w.fail("stale backup", "%s saved %d locks up to token %d, but %d leases and token %d were acknowledged",
			m, info.Locks, info.Token, len(b.acked), token)
	default:
		w.backups = append(w.backups, b)
	}
}

// restore restores any earlier backup, on the same machines or on new ones.
func (w *world) restore() bool {
	if len(w.backups) == 0 {
		w.settle()
		w.backUp(oneOf(w.rand, w.inService()...))
		w.check()
	}
	if len(w.backups) == 0 {
		return false
	}
	b := oneOf(w.rand, w.backups...)
	w.trace("restore a backup with %d leases", len(b.acked))
	w.endGeneration(nil)
	if w.chance(4) {
		for _, old := range w.inService() {
			w.retire(old)
			w.newMachine().flags.nonVoter = old.flags.nonVoter
		}
	}
	first := oneOf(w.rand, w.candidates()...)
	var list []lockd.Member
	if w.released { // The restored cluster is static, and it starts on the first node of the list.
		voters := w.candidates()
		if w.declared > 0 {
			voters = voters[:min(len(voters), w.declared)]
		}
		first = slices.MinFunc(voters, func(a, b *machine) int { return strings.Compare(a.flags.name, b.flags.name) })
		list = membersOf(voters)
		w.list, w.expect = list, 0
	}
	w.configureAll()
	first.disk = w.newDisk(true)
	_, err := lockd.Restore(w.t.Context(), lockd.RestoreOptions{
		Snapshot: b.path, Name: first.flags.name, DataDir: first.disk.dir, InitialCluster: list, WaitFor: sessionTTL,
	})
	if err != nil {
		w.abort("procedure incomplete", "%v", err)
	}
	w.acked = slices.Clone(b.acked)
	w.startGeneration(first)
	return true
}

// recoverCluster loses all machines but one and recovers the cluster from that survivor.
func (w *world) recoverCluster() bool {
	survivor := w.survivor()
	w.trace("recover from %s", survivor)
	w.endGeneration(survivor)
	options := lockd.RecoverOptions{DataDir: survivor.disk.dir, WaitFor: sessionTTL}
	if _, err := lockd.Recover(w.t.Context(), options); err != nil {
		w.abort("procedure incomplete", "%v", err)
	}
	w.acked = w.acked[:survivor.disk.acked]
	survivor.disk = &disk{dir: survivor.disk.dir, generation: w.generation}
	if w.released {
		w.gossip, w.list, w.expect = true, nil, 0
	}
	w.configureAll()
	if w.released { // The survivor starts with --listen-gossip only.
		survivor.flags.join = nil
	}
	w.startGeneration(survivor)
	return true
}

// survivor returns a member that has a real data directory. The member may be behind. If there is
// none, it replaces a disk first.
func (w *world) survivor() *machine {
	for {
		w.sleep(observePeriod)
		machines := filter(w.candidates(), func(m *machine) bool {
			return m.disk.dir != "" && m.disk.acked > 0 && m.disk.admitted && !m.disk.soleVoter && w.isMember(m)
		})
		switch {
		case len(machines) > 0:
			return oneOf(w.rand, machines...)
		case !w.settled:
			w.settle()
		default:
			w.requireJoin()
			m := oneOf(w.rand, w.candidates()...)
			w.wipe(m)
			w.configure(m, len(m.flags.list) > 0)
			m.disk = w.newDisk(true)
			w.settle()
		}
	}
}

// endGeneration stops all nodes and moves every data directory aside, except that of keep.
func (w *world) endGeneration(keep *machine) {
	w.observe()
	w.crashAll()
	w.generation++
	w.view, w.tolerance = view{}, 0
	clear(w.failed)
	for _, m := range w.machines {
		w.setIsolated(m, false)
		if m != keep {
			w.wipe(m)
		}
	}
	w.sleep(w.upTo(time.Second))
}

// configureAll updates the config file of every machine in service.
func (w *world) configureAll() {
	for _, m := range w.inService() {
		w.configure(m, w.gossip || w.released || len(m.flags.list) > 0)
	}
}

// startGeneration starts a restored or recovered node and the empty nodes. The new cluster
// must contain every lease in w.acked.
func (w *world) startGeneration(first *machine) {
	if machines := w.inService(); len(machines) == 3 && w.chance(2) {
		w.startAll(machines) // Two empty nodes cannot form a cluster, so any order is safe.
	} else {
		w.startAll([]*machine{first})
		w.startAll(filter(machines, func(m *machine) bool { return m != first }))
	}
	w.check()
	held := map[string]bool{}
	var err error
	w.await(func() {
		err = w.withClient("", serveTimeout, func(ctx context.Context, c *client.Client) error {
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
		w.abort("unavailable", "list the locks: %v", err)
	}
	missing := slices.DeleteFunc(slices.Clone(w.acked), func(name string) bool { return held[name] })
	if len(missing) > 0 {
		w.fail("leases lost", "the new cluster lacks %v", missing)
	}
}
