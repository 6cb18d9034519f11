//go:build unix

package operator

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	subnet       = "10.0.0."
	restartDelay = 2 * time.Second // RestartSec of the systemd unit.
)

// machine is a host with a config file and a data directory.
type machine struct {
	host string
	zone string
	// position identifies a machine together with its replacements: a new machine inherits the
	// position of the machine that it replaces. Failures are counted per position; see
	// harness.maxFailedVoterSlots.
	position      int
	flags         flags
	disk          *disk
	bootstrapFile string // The path for --bootstrap-file, or empty.
	tlsDir        string // The directory with the machine's TLS files.
	caDir         string // The directory of the CA that issued the machine's certificate.

	// decommissioned is true if the machine should no longer be in the cluster. It may still be
	// running.
	decommissioned bool
	// invited is true from a restore or recovery until a former member has joined the new cluster.
	invited  bool
	isolated bool // Clients reach the machine, but other machines do not.

	node      *testcluster.Node // It is nil while the machine is stopped.
	status    lockd.NodeStatus  // The latest status of the node.
	changedAt time.Time         // The time of the last call of markChanged.
	// restartAt is the time at which systemd restarts a node that has exited by itself, or zero.
	restartAt time.Time
	certs     *certs.Reloader // The TLS files that the node has loaded.
}

func (m *machine) String() string { return m.flags.name + "@" + strings.TrimPrefix(m.host, subnet) }

func (m *machine) member() lockd.Member {
	return lockd.Member{Name: m.flags.name, Raft: m.host + ":7401"}
}

func (m *machine) endpoint() string { return m.host + ":7400" }

func (m *machine) reachable() bool { return m.node != nil && !m.isolated }

func (h *harness) newName() string {
	h.nameCount++
	return fmt.Sprint("x", h.nameCount)
}

func (h *harness) newPath(prefix string) string { return filepath.Join(h.root, prefix+"-"+h.newName()) }

// newMachine adds a machine with an empty disk to the inventory.
func (h *harness) newMachine() *machine {
	n := len(h.machines) + 1
	m := &machine{host: fmt.Sprint(subnet, n), position: n, flags: flags{name: fmt.Sprint("n", n)}}
	m.zone, m.disk, m.tlsDir = zones()[n%len(zones())], h.newDisk(h.realDisks), h.newPath("tls")
	for _, other := range h.machines {
		h.net.Delay(m.host, other.host, h.latency)
		if other.isolated {
			h.net.Cut(m.host, other.host)
		}
	}
	h.machines = append(h.machines, m)
	return m
}

func filter(machines []*machine, keep func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return !keep(m) })
}

func (h *harness) inService() []*machine {
	return filter(h.machines, func(m *machine) bool { return !m.decommissioned })
}

func (h *harness) running() []*machine {
	return filter(h.machines, func(m *machine) bool { return m.node != nil })
}

// voterCandidates returns the machines in service that are allowed to vote.
func (h *harness) voterCandidates() []*machine {
	return filter(h.inService(), func(m *machine) bool { return !m.flags.nonVoter })
}

func (h *harness) shuffled(machines []*machine) []*machine {
	machines = slices.Clone(machines)
	h.rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	return machines
}

// markChanged records that a machine has started, stopped, or lost or regained the network.
func (h *harness) markChanged(m *machine) { m.changedAt, h.settled = time.Now(), false }

// start starts the node of a machine, unless it is running.
func (h *harness) start(m *machine) {
	if m.node == nil {
		h.launch(m)
	}
	h.sleep(time.Millisecond)
}

// launch is like start, but does not advance the time.
func (h *harness) launch(m *machine) {
	h.trace("start %s with %s: %s", m, m.disk, m.flags)
	config := h.config(m)
	if err := h.applyTLS(&config, m); err != nil {
		h.abort("cannot restart", "%s: %v", m, err)
	}
	m.node, m.status, m.restartAt = testcluster.Launch(h.t, config), lockd.NodeStatus{}, time.Time{}
	h.markChanged(m)
	h.publishEndpoints()
}

// startAll starts machines in random order, either together or one by one. Some crash and restart
// while they form or join a cluster.
func (h *harness) startAll(machines []*machine) {
	gap := oneOf(h.rand, time.Millisecond, 2*time.Second)
	for _, m := range h.shuffled(machines) {
		h.start(m)
		h.sleep(h.randomDuration(gap))
	}
	if len(machines) > 0 && h.oneIn(5) {
		m := oneOf(h.rand, machines...)
		h.sleep(h.randomDuration(2 * time.Second))
		h.stop(m, false)
		h.start(m)
	}
}

// stop stops or crashes the node of a machine, if it is running.
func (h *harness) stop(m *machine, graceful bool) {
	h.observe()
	m.restartAt = time.Time{}
	node := m.node
	if node == nil {
		return
	}
	m.node = nil
	h.markChanged(m)
	if !graceful {
		h.trace("crash %s", m)
		crash(node)
		return
	}
	h.trace("stop %s", m)
	node.Shutdown()
	var err error
	h.await(func() { err = node.Wait(time.Minute) })
	if err != nil {
		h.recordExit(m, err)
	}
}

// crash is like Node.Crash, but ignores the error of the node. A wiped node may have exited since
// the last observation.
func crash(node *testcluster.Node) {
	_ = node.Close()
	_ = node.Wait(time.Minute)
}

// crashAll crashes all nodes at the same instant. A crash takes up to a second, in which a leader
// that still ran could change the configuration unobserved.
func (h *harness) crashAll() {
	var crashes sync.WaitGroup
	for _, m := range h.machines {
		m.restartAt = time.Time{}
		if node := m.node; node != nil {
			crashes.Go(func() { crash(node) })
			m.node = nil
			h.markChanged(m)
		}
	}
	crashes.Wait()
}

// decommission stops a machine and takes it out of the inventory.
func (h *harness) decommission(m *machine) {
	h.wipe(m)
	h.setIsolated(m, false)
	m.decommissioned = true
}

func (h *harness) setIsolated(m *machine, isolated bool) {
	if m.isolated == isolated {
		return
	}
	h.trace("%s isolated: %t", m, isolated)
	m.isolated = isolated
	h.markChanged(m)
	for _, other := range h.machines {
		switch {
		case other == m:
		case isolated || other.isolated:
			h.net.Cut(m.host, other.host)
		default:
			h.net.Heal(m.host, other.host)
		}
	}
}

// mayFail reports whether a majority would remain healthy if the machine failed.
func (h *harness) mayFail(m *machine) bool {
	return h.failedVoterSlots[m.position] || len(h.failedVoterSlots) < h.maxFailedVoterSlots
}

// pickVictim selects a machine that may fail, and records its position as failed. It prefers a node
// whose flags refer to no other node, because such nodes are rare and would otherwise seldom be
// tested.
func (h *harness) pickVictim() *machine {
	if !slices.ContainsFunc(h.inService(), h.mayFail) {
		h.settle()
	}
	choices := filter(h.inService(), h.mayFail)
	m := oneOf(h.rand, choices...)
	if i := slices.IndexFunc(choices, func(m *machine) bool { return m.flags.isStandalone() }); i >= 0 && h.oneIn(2) {
		m = choices[i]
	}
	h.failedVoterSlots[m.position] = true
	return m
}
