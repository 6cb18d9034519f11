package operator

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const (
	heartbeat    = 200 * time.Millisecond // Longer than the default, to save CPU time.
	stableTime   = 10 * time.Second       // Autopilot's delay before it promotes a healthy learner.
	replaceAfter = 20 * time.Second
	gossipKey    = "MDEyMzQ1Njc4OWFiY2RlZg=="
)

// deployment is the operator's choice of settings. Some procedures change it.
type deployment struct {
	// useOldProcedures selects the procedures in the manual of version 0.2.0.
	useOldProcedures bool
	gossip           bool // Every node has --join. Otherwise the cluster is static.
	// initialCluster is the --initial-cluster list that nodes still use after gossip is enabled.
	initialCluster  []lockd.Member
	bootstrapExpect int    // --bootstrap-expect
	declaredSize    int    // --declared-size
	gossipKey       string // Empty until a key is enabled.
	tls             tlsStage
	profile         membership.Profile
	latency         time.Duration // Between machines, in one direction.
}

// flags are the settings in the config file of one machine.
type flags struct {
	name            string
	initialCluster  []lockd.Member
	join            []string
	bootstrapExpect int
	gossip          bool
	nonVoter        bool
	gossipKey       string
	tls             tlsStage
}

// isStandalone reports whether the flags refer to no other node.
func (f flags) isStandalone() bool { return len(f.initialCluster) == 0 && len(f.join) == 0 }

func (f flags) String() string {
	text := "--name " + f.name
	add := func(set bool, format string, args ...any) {
		if set {
			text += " " + fmt.Sprintf(format, args...)
		}
	}
	var names []string
	for _, m := range f.initialCluster {
		names = append(names, m.Name)
	}
	add(len(names) > 0, "--initial-cluster %s", strings.Join(names, ","))
	add(len(f.join) > 0, "--join %s", strings.ReplaceAll(strings.Join(f.join, ","), subnet, "."))
	add(f.bootstrapExpect > 0, "--bootstrap-expect %d", f.bootstrapExpect)
	add(f.gossip && len(f.join) == 0, "--listen-gossip")
	add(f.nonVoter, "--non-voter")
	add(f.gossipKey != "", "--gossip-key-file")
	add(f.tls != 0, "(TLS stage %d)", f.tls)
	return text
}

// deploy selects the deployment and starts the cluster.
func (h *harness) deploy() {
	size, topology := oneOf(h.rand, 3, 3, 3, 3, 5), oneOf(h.rand, "static", "gossip", "static with --join")
	h.useOldProcedures, h.gossip, h.declaredSize = h.oneIn(3), topology != "static", oneOf(h.rand, 0, 0, size)
	h.profile = oneOf(h.rand, membership.Default, membership.LAN, membership.LAN)
	h.latency = oneOf(h.rand, 0, 0, h.randomDuration(20*time.Millisecond))
	h.trace("%s cluster of %d, --declared-size %d, gossip profile %s, latency %v, 0.2.0 manual %t",
		topology, size, h.declaredSize, h.profile, h.latency, h.useOldProcedures)
	for range size {
		h.newMachine()
	}
	switch topology {
	case "gossip":
		h.bootstrapExpect = size
	case "static with --join":
		h.initialCluster = membersOf(h.machines)
	}
	for _, m := range h.machines {
		h.configure(m, true)
	}
	h.startAll(h.machines)
	h.settle()
	h.acquirePermanentLock()
	if h.oneIn(2) {
		h.enableJoin()
		spare := h.newMachine()
		spare.flags.nonVoter = h.declaredSize == 0
		h.provision(spare)
		h.settle()
	}
}

func membersOf(machines []*machine) (list []lockd.Member) {
	for _, m := range machines {
		list = append(list, m.member())
	}
	return list
}

// configure writes the config file of a machine for the current inventory. In a static cluster, the
// machine uses --initial-cluster if useInitialCluster is true, and --join with Raft addresses
// otherwise.
func (h *harness) configure(m *machine, useInitialCluster bool) {
	f := flags{name: m.flags.name, nonVoter: m.flags.nonVoter, gossip: h.gossip, gossipKey: h.gossipKey, tls: h.tls}
	switch {
	case h.gossip:
		for _, other := range h.inService() {
			f.join = append(f.join, other.host)
		}
		f.bootstrapExpect = h.bootstrapExpect
		if useInitialCluster && slices.Contains(h.initialCluster, m.member()) {
			f.initialCluster = h.initialCluster
		}
	case useInitialCluster:
		f.initialCluster = membersOf(h.inService())
	default:
		for _, other := range membersOf(h.inService()) {
			f.join = append(f.join, other.Raft)
		}
	}
	m.flags = f
}

// provision configures and starts machines that have empty data directories.
func (h *harness) provision(machines ...*machine) {
	for _, m := range machines {
		h.configure(m, h.gossip || h.oneIn(2))
	}
	h.inventoryChanged()
	h.startAll(machines)
}

// inventoryChanged is called after machines are added or removed. It sometimes updates the
// addresses in all config files, which takes effect at the next start.
//
// A wiped node with an outdated config file can still rejoin, as long as the other members keep
// contacting it. With --declared-size they stop doing so, because autopilot removes dead nodes. In
// that case the files are always updated.
func (h *harness) inventoryChanged() {
	if h.declaredSize == 0 && h.oneIn(2) {
		return
	}
	for _, m := range h.inService() {
		if !m.flags.isStandalone() {
			h.configure(m, len(m.flags.initialCluster) > 0)
		}
	}
}

// config returns the configuration with which a machine starts.
func (h *harness) config(m *machine) lockd.Config {
	f, c := m.flags, testcluster.HostConfig(h.net, m.host)
	c.Name, c.InitialCluster, c.Join, c.BootstrapExpect = f.name, f.initialCluster, f.join, f.bootstrapExpect
	c.NonVoter, c.DeclaredSize, c.ReplaceAfter = f.nonVoter, h.declaredSize, replaceAfter
	c.DataDir, c.Memory, c.Disk, c.MinFree = m.disk.dir, m.disk.dir == "", m.disk.memory, 1
	c.Heartbeat, c.DrainTimeout = heartbeat, 3*time.Second
	if f.gossip || len(f.join) > 0 {
		c.ListenGossip, c.GossipKey, c.GossipProfile = m.host+":7402", f.gossipKey, h.profile
	}
	if h.verbose {
		dropTime := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		handler := slog.NewTextHandler(h.report, &slog.HandlerOptions{ReplaceAttr: dropTime})
		c.Logger = slog.New(handler).With("on", m.String())
	}
	h.applyTLS(&c, m)
	return c
}
