package operator

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	subnet       = "10.0.0."
	realDiskOdds = 20 // One new disk in this many is a real directory.
)

// machine is a host with a config file and a data directory.
type machine struct {
	host  string
	seat  int // A replacement takes over the seat of its predecessor. See world.tolerance.
	flags flags
	disk  *disk

	retired  bool // The machine is not meant to be in the cluster. It may still run.
	isolated bool // Clients reach the machine, but other machines do not.

	node    *testcluster.Instance // It is nil while the machine is stopped.
	status  lockd.NodeStatus      // The latest status of node.
	changed time.Time             // The time of the last call of world.touch.
}

func (m *machine) String() string { return m.flags.name + "@" + strings.TrimPrefix(m.host, subnet) }

func (m *machine) member() lockd.Member {
	return lockd.Member{Name: m.flags.name, Raft: m.host + ":7401"}
}

func (m *machine) endpoint() string { return m.host + ":7400" }

func (m *machine) reachable() bool { return m.node != nil && !m.isolated }

// disk is a data directory. Most are in memory, because a real one costs as much CPU time as a
// minute of a cluster's life. Restore and Recover need real ones.
type disk struct {
	dir    string
	memory *lockd.MemoryDisk

	generation int
	id         string // The ID of its node, or empty if the node has not found a cluster.
	admitted   bool   // Its node has been a member.
	soleVoter  bool   // Its node is the only voter in its own configuration.
	acked      int    // The number of leases in world.acked that it is known to contain.

	// The machine and the flags with which an old disk last ran.
	machine *machine
	flags   flags
}

func (w *world) newName() string {
	w.names++
	return fmt.Sprint("x", w.names)
}

func (w *world) newPath(prefix string) string { return filepath.Join(w.root, prefix+"-"+w.newName()) }

func (w *world) newDisk(onFiles bool) *disk {
	if onFiles {
		return &disk{dir: w.newPath("data"), generation: w.generation}
	}
	return &disk{memory: &lockd.MemoryDisk{}, generation: w.generation}
}

// newMachine adds a machine with an empty disk to the inventory.
func (w *world) newMachine() *machine {
	n := len(w.machines) + 1
	m := &machine{host: fmt.Sprint(subnet, n), seat: n, flags: flags{name: fmt.Sprint("n", n)}}
	m.disk = w.newDisk(w.chance(realDiskOdds))
	for _, other := range w.machines {
		w.net.Delay(m.host, other.host, w.latency)
		if other.isolated {
			w.net.Cut(m.host, other.host)
		}
	}
	w.machines = append(w.machines, m)
	return m
}

func filter(machines []*machine, keep func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !keep(m) })
}

func (w *world) inService() []*machine {
	return filter(w.machines, func(m *machine) bool { return !m.retired })
}

func (w *world) running() []*machine {
	return filter(w.machines, func(m *machine) bool { return m.node != nil })
}

// candidates returns the machines in service that may vote.
func (w *world) candidates() []*machine {
	return filter(w.inService(), func(m *machine) bool { return !m.flags.nonVoter })
}

func (w *world) shuffled(machines []*machine) []*machine {
	machines = slices.Clone(machines)
	w.rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	return machines
}

// touch records that a machine has started, stopped, or lost or regained the network.
func (w *world) touch(m *machine) { m.changed, w.settled = time.Now(), false }

func (w *world) start(m *machine) {
	w.trace("start %s with %s: %s", m, m.disk, m.flags)
	m.node, m.status = testcluster.Launch(w.t, w.config(m)), lockd.NodeStatus{}
	w.touch(m)
	w.publishEndpoints()
	w.sleep(time.Millisecond)
}

func (d *disk) String() string {
	if d.id == "" {
		return "a new directory"
	}
	return fmt.Sprintf("directory %s of generation %d", shortID(d.id), d.generation)
}

// startAll starts machines in random order, either together or one by one. Some crash and restart
// while they form or join a cluster.
func (w *world) startAll(machines []*machine) {
	gap := oneOf(w.rand, time.Millisecond, 2*time.Second)
	for _, m := range w.shuffled(machines) {
		w.start(m)
		w.sleep(w.upTo(gap))
	}
	if w.chance(5) {
		m := oneOf(w.rand, machines...)
		w.sleep(w.upTo(2 * time.Second))
		w.stop(m, false)
		w.start(m)
	}
}

// stop ends the node of a machine, if it runs.
func (w *world) stop(m *machine, graceful bool) {
	w.observe()
	node := m.node
	if node == nil {
		return
	}
	m.node = nil
	w.touch(m)
	if !graceful {
		w.trace("crash %s", m)
		node.Crash()
		return
	}
	w.trace("stop %s", m)
	var err error
	w.await(func() { err = node.Stop() })
	if err != nil {
		w.fail("unexpected exit", "%s did not stop gracefully: %v", m, err)
	}
}

func (w *world) crashAll() {
	for _, m := range w.running() {
		m.node.Crash()
		m.node = nil
		w.touch(m)
	}
}

// wipe crashes a machine and gives it an empty disk. The old disk may be brought back later.
func (w *world) wipe(m *machine) {
	w.stop(m, false)
	if old := m.disk; old.admitted && !slices.Contains(w.oldDisks, old) {
		old.machine, old.flags = m, m.flags
		w.oldDisks = append(w.oldDisks, old)
	}
	m.disk = w.newDisk(w.chance(realDiskOdds))
}

// retire stops a machine and takes it out of the inventory.
func (w *world) retire(m *machine) {
	w.wipe(m)
	w.setIsolated(m, false)
	m.retired = true
}

func (w *world) setIsolated(m *machine, isolated bool) {
	if m.isolated == isolated {
		return
	}
	w.trace("%s isolated: %t", m, isolated)
	m.isolated = isolated
	w.touch(m)
	for _, other := range w.machines {
		switch {
		case other == m:
		case isolated || other.isolated:
			w.net.Cut(m.host, other.host)
		default:
			w.net.Heal(m.host, other.host)
		}
	}
}

// mayFail reports whether a failure of the machine would leave a majority that has not failed.
func (w *world) mayFail(m *machine) bool { return w.failed[m.seat] || len(w.failed) < w.tolerance }

// victim selects a machine that may fail and records its failure. It prefers a standalone node,
// which few deployments have.
func (w *world) victim() *machine {
	if !slices.ContainsFunc(w.inService(), w.mayFail) {
		w.settle()
	}
	choices := filter(w.inService(), w.mayFail)
	m := oneOf(w.rand, choices...)
	if i := slices.IndexFunc(choices, func(m *machine) bool { return m.flags.standalone() }); i >= 0 && w.chance(2) {
		m = choices[i]
	}
	w.failed[m.seat] = true
	return m
}
