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
	oldManual       bool           // Follow the manual of release 0.2.0.
	gossip          bool           // Every node has --join. Otherwise the cluster is static.
	list            []lockd.Member // With gossip, the --initial-cluster list that its nodes still use.
	bootstrapExpect int            // --bootstrap-expect
	declaredSize    int            // --declared-size
	key             string         // The gossip key.
	tls             tlsStage
	profile         membership.Profile
	latency         time.Duration // Between machines, in one direction.
}

// flags are the settings in the config file of one machine.
type flags struct {
	name            string
	list            []lockd.Member
	join            []string
	bootstrapExpect int
	gossip          bool
	nonVoter        bool
	key             string
	tls             tlsStage
}

// standalone reports whether the flags name no other node.
func (f flags) standalone() bool { return len(f.list) == 0 && len(f.join) == 0 }

func (f flags) String() string {
	text := "--name " + f.name
	add := func(set bool, format string, args ...any) {
		if set {
			text += " " + fmt.Sprintf(format, args...)
		}
	}
	var names []string
	for _, m := range f.list {
		names = append(names, m.Name)
	}
	add(len(names) > 0, "--initial-cluster %s", strings.Join(names, ","))
	add(len(f.join) > 0, "--join %s", strings.ReplaceAll(strings.Join(f.join, ","), subnet, "."))
	add(f.bootstrapExpect > 0, "--bootstrap-expect %d", f.bootstrapExpect)
	add(f.gossip && len(f.join) == 0, "--listen-gossip")
	add(f.nonVoter, "--non-voter")
	add(f.key != "", "--gossip-key-file")
	add(f.tls != 0, "(TLS stage %d)", f.tls)
	return text
}

// deploy selects the deployment and starts the cluster.
func (h *harness) deploy() {
	size, topology := oneOf(h.rand, 3, 3, 3, 3, 5), oneOf(h.rand, "static", "gossip", "static with --join")
	h.oldManual, h.gossip, h.declaredSize = h.chance(3), topology != "static", oneOf(h.rand, 0, 0, size)
	h.profile = oneOf(h.rand, membership.Default, membership.LAN, membership.LAN)
	h.latency = oneOf(h.rand, 0, 0, h.upTo(20*time.Millisecond))
	h.trace("%s cluster of %d, --declared-size %d, gossip profile %s, latency %v, 0.2.0 manual %t",
		topology, size, h.declaredSize, h.profile, h.latency, h.oldManual)
	for range size {
		h.newMachine()
	}
	switch topology {
	case "gossip":
		h.bootstrapExpect = size
	case "static with --join":
		h.list = membersOf(h.machines)
	}
	for _, m := range h.machines {
		h.configure(m, true)
	}
	h.startAll(h.machines)
	h.settle()
	h.acquireAnchor()
	if h.chance(2) {
		h.requireJoin()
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
// machine uses --initial-cluster if useList is true, and --join with Raft addresses otherwise.
func (h *harness) configure(m *machine, useList bool) {
	f := flags{name: m.flags.name, nonVoter: m.flags.nonVoter, gossip: h.gossip, key: h.key, tls: h.tls}
	switch {
	case h.gossip:
		for _, other := range h.inService() {
			f.join = append(f.join, other.host)
		}
		f.bootstrapExpect = h.bootstrapExpect
		if useList && slices.Contains(h.list, m.member()) {
			f.list = h.list
		}
	case useList:
		f.list = membersOf(h.inService())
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
		h.configure(m, h.gossip || h.chance(2))
	}
	h.inventoryChanged()
	h.startAll(machines)
}

// inventoryChanged sometimes updates the addresses in all config files, which takes effect at the
// next start. Outdated files are sufficient as long as the cluster keeps contacting a wiped node.
// With --declared-size they are always updated, because autopilot then removes dead nodes.
func (h *harness) inventoryChanged() {
	if h.declaredSize == 0 && h.chance(2) {
		return
	}
	for _, m := range h.inService() {
		if !m.flags.standalone() {
			h.configure(m, len(m.flags.list) > 0)
		}
	}
}

// config returns the configuration with which a machine starts.
func (h *harness) config(m *machine) lockd.Config {
	f, c := m.flags, testcluster.HostConfig(h.net, m.host)
	c.Name, c.InitialCluster, c.Join, c.BootstrapExpect = f.name, f.list, f.join, f.bootstrapExpect
	c.NonVoter, c.DeclaredSize, c.ReplaceAfter = f.nonVoter, h.declaredSize, replaceAfter
	c.DataDir, c.Memory, c.Disk, c.MinFree = m.disk.dir, m.disk.dir == "", m.disk.memory, 1
	c.Heartbeat, c.DrainTimeout = heartbeat, 3*time.Second
	if f.gossip || len(f.join) > 0 {
		c.ListenGossip, c.GossipKey, c.GossipProfile = m.host+":7402", f.key, h.profile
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
