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
	stableTime   = 10 * time.Second       // How long a learner is healthy before autopilot promotes it.
	replaceAfter = 20 * time.Second
	gossipKey    = "MDEyMzQ1Njc4OWFiY2RlZg=="
)

// deployment is the operator's choice of settings. Some procedures change it.
type deployment struct {
	released bool           // The operator follows the manual of release 0.2.0.
	gossip   bool           // Every node has --join. Otherwise the cluster is static.
	list     []lockd.Member // With gossip, the --initial-cluster list that its nodes still use.
	expect   int            // --bootstrap-expect
	declared int            // --declared-size
	key      string         // The gossip key.
	tls      tlsStage
	profile  membership.Profile
	latency  time.Duration // Between machines, in one direction.
}

// flags are the settings in the config file of one machine.
type flags struct {
	name     string
	list     []lockd.Member
	join     []string
	expect   int
	gossip   bool
	nonVoter bool
	key      string
	tls      tlsStage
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
	add(f.expect > 0, "--bootstrap-expect %d", f.expect)
	add(f.gossip && len(f.join) == 0, "--listen-gossip")
	add(f.nonVoter, "--non-voter")
	add(f.key != "", "--gossip-key-file")
	add(f.tls != 0, "(TLS stage %d)", f.tls)
	return text
}

// deploy selects the deployment and starts the cluster.
func (w *world) deploy() {
	size, topology := oneOf(w.rand, 3, 3, 3, 3, 5), oneOf(w.rand, "static", "gossip", "static with --join")
	w.released, w.gossip, w.declared = w.chance(3), topology != "static", oneOf(w.rand, 0, 0, size)
	w.profile = oneOf(w.rand, membership.Default, membership.LAN, membership.LAN)
	w.latency = oneOf(w.rand, 0, 0, w.upTo(20*time.Millisecond))
	w.trace("%s cluster of %d, --declared-size %d, gossip profile %s, latency %v, released manual %t",
		topology, size, w.declared, w.profile, w.latency, w.released)
	for range size {
		w.newMachine()
	}
	switch topology {
	case "gossip":
		w.expect = size
	case "static with --join":
		w.list = membersOf(w.machines)
	}
	for _, m := range w.machines {
		w.configure(m, true)
	}
	w.startAll(w.machines)
	w.settle()
	w.acquireAnchor()
	if w.chance(2) {
		w.requireJoin()
		spare := w.newMachine()
		spare.flags.nonVoter = w.declared == 0
		w.provision(spare)
		w.settle()
	}
}

func membersOf(machines []*machine) (list []lockd.Member) {
	for _, m := range machines {
		list = append(list, m.member())
	}
	return list
}

// configure writes the config file of a machine for the current inventory. In a static cluster,
// listed selects between --initial-cluster and --join with Raft addresses.
func (w *world) configure(m *machine, listed bool) {
	f := flags{name: m.flags.name, nonVoter: m.flags.nonVoter, gossip: w.gossip, key: w.key, tls: w.tls}
	switch {
	case w.gossip:
		for _, other := range w.inService() {
			f.join = append(f.join, other.host)
		}
		f.expect = w.expect
		if listed && slices.Contains(w.list, m.member()) {
			f.list = w.list
		}
	case listed:
		f.list = membersOf(w.inService())
	default:
		for _, other := range membersOf(w.inService()) {
			f.join = append(f.join, other.Raft)
		}
	}
	m.flags = f
}

// provision configures and starts machines that have empty data directories.
func (w *world) provision(machines ...*machine) {
	for _, m := range machines {
		w.configure(m, w.gossip || w.chance(2))
	}
	w.inventoryChanged()
	w.startAll(machines)
}

// inventoryChanged sometimes updates the addresses in all config files, which takes effect at the
// next start. Outdated files are enough as long as the cluster contacts a wiped node. With a
// declared size it may not, because autopilot removes dead nodes.
func (w *world) inventoryChanged() {
	if w.declared == 0 && w.chance(2) {
		return
	}
	for _, m := range w.inService() {
		if !m.flags.standalone() {
			w.configure(m, len(m.flags.list) > 0)
		}
	}
}

// config returns the configuration with which a machine starts.
func (w *world) config(m *machine) lockd.Config {
	f, c := m.flags, testcluster.HostConfig(w.net, m.host)
	c.Name, c.InitialCluster, c.Join, c.BootstrapExpect = f.name, f.list, f.join, f.expect
	c.NonVoter, c.DeclaredSize, c.ReplaceAfter = f.nonVoter, w.declared, replaceAfter
	c.DataDir, c.Memory, c.Disk, c.MinFree = m.disk.dir, m.disk.dir == "", m.disk.memory, 1
	c.Heartbeat, c.DrainTimeout = heartbeat, 3*time.Second
	if f.gossip || len(f.join) > 0 {
		c.ListenGossip, c.GossipKey, c.GossipProfile = m.host+":7402", f.key, w.profile
	}
	if w.verbose {
		dropTime := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		handler := slog.NewTextHandler(w.report, &slog.HandlerOptions{ReplaceAttr: dropTime})
		c.Logger = slog.New(handler).With("on", m.String())
	}
	w.applyTLS(&c, m)
	return c
}
