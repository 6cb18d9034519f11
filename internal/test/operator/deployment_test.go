//go:build unix

package operator

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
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

func zones() []string { return []string{"a", "b", "c"} }

// deployment is the operator's choice of settings. Some procedures change it.
type deployment struct {
	// restoresWithList is true if the operator passes --initial-cluster to a restore.
	restoresWithList bool
	gossip           bool // Every node has --join. Otherwise the cluster is static.
	// initialCluster is the --initial-cluster list that nodes still use after gossip is enabled.
	initialCluster []lockd.Member
	// createsOnce is true if no setting can create another cluster.
	createsOnce bool
	// realDisks is true if all data directories are on the real file system.
	realDisks        bool
	preferredLeaders []string // --preferred-leaders, which lists at most one zone.
	clusterName      string   // --cluster-name
	bootstrapExpect  int      // --bootstrap-expect
	declaredSize     int      // --declared-size
	gossipKey        string   // Empty until a key is enabled.
	tls              tlsStage
	profile          membership.Profile
	latency          time.Duration // Between machines, in one direction.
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
	size := oneOf(h.rand, 3, 3, 3, 3, 5)
	topology := oneOf(h.rand, "static", "static", "gossip", "static with --join", "init", "bootstrap file")
	h.gossip, h.declaredSize = topology != "static", oneOf(h.rand, 0, 0, size)
	h.createsOnce = topology == "init" || topology == "bootstrap file"
	h.restoresWithList, h.realDisks = !h.createsOnce && h.oneIn(3), h.oneIn(3)
	h.clusterName = oneOf(h.rand, lockd.DefaultClusterName, "prod", "prod")
	h.profile = oneOf(h.rand, membership.Default, membership.LAN, membership.LAN)
	h.latency = oneOf(h.rand, 0, 0, h.randomDuration(20*time.Millisecond))
	h.trace("%s cluster %q of %d, --declared-size %d, gossip profile %s, latency %v, real disks %t",
		topology, h.clusterName, size, h.declaredSize, h.profile, h.latency, h.realDisks)
	if h.oneIn(3) {
		h.preferredLeaders = []string{oneOf(h.rand, zones()...)}
		h.trace("--preferred-leaders %s", h.preferredLeaders)
	}
	if h.oneIn(6) {
		h.tls = tlsRequire
		h.createFirstCA()
		h.enableClientTLS()
	}
	for range size {
		h.newMachine()
	}
	switch topology {
	case "gossip":
		h.bootstrapExpect = size
	case "static with --join":
		h.initialCluster = membersOf(h.machines)
	case "bootstrap file":
		for _, m := range h.machines {
			m.bootstrapFile = h.newPath("bootstrap")
			h.must(os.WriteFile(m.bootstrapFile, bootstrap.NewPermit(size, time.Now()), 0o600))
		}
	}
	for _, m := range h.machines {
		h.configure(m, true)
	}
	h.startAll(h.machines)
	if topology == "init" {
		h.initCluster(oneOf(h.rand, h.machines...))
	}
	h.settle()
	h.acquirePermanentLock()
	h.recordHold()
	if h.oneIn(2) {
		spare := h.newMachine()
		spare.flags.nonVoter = h.declaredSize == 0
		h.provision(spare)
		h.settle()
	}
}

func (h *harness) initCluster(m *machine) {
	h.trace("cluster init on %s", m)
	node := m.node
	var err error
	h.await(func() { err = node.Init(h.t.Context()) })
	if err != nil {
		h.abort("procedure incomplete", "cluster init on %s: %v", m, err)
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
	if h.tls != tlsOff && m.caDir != h.caDir {
		h.trustCAs(m.tlsDir, h.caDir)
		h.issueNodeCertificate(m)
	}
}

// updateList rewrites the addresses in the config file of a machine for the current inventory.
func (h *harness) updateList(m *machine) { h.configure(m, len(m.flags.initialCluster) > 0) }

// lists reports whether the flags contain an address of a machine.
func (f flags) lists(m *machine) bool {
	return slices.Contains(f.join, m.host) || slices.Contains(f.join, m.member().Raft) ||
		slices.ContainsFunc(f.initialCluster, func(listed lockd.Member) bool { return listed.Raft == m.member().Raft })
}

// hasConflictingList reports whether m and another machine may create a cluster from different
// --initial-cluster lists.
func (h *harness) hasConflictingList(m *machine) bool {
	creators := filter(h.inService(), func(other *machine) bool {
		return len(other.flags.initialCluster) > 0 && !h.onlyJoins(other)
	})
	return slices.Contains(creators, m) && slices.ContainsFunc(creators, func(other *machine) bool {
		return !slices.Equal(other.flags.initialCluster, m.flags.initialCluster)
	})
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
func (h *harness) inventoryChanged() {
	if !h.oneIn(3) {
		return
	}
	for _, m := range h.inService() {
		if !m.flags.isStandalone() {
			h.updateList(m)
		}
	}
}

// config returns the configuration with which a machine starts, except for TLS.
func (h *harness) config(m *machine) lockd.Config {
	f, c := m.flags, testcluster.HostConfig(h.net, m.host)
	c.Name, c.InitialCluster, c.Join, c.BootstrapExpect = f.name, f.initialCluster, f.join, f.bootstrapExpect
	c.NonVoter, c.DeclaredSize, c.ReplaceAfter = f.nonVoter, h.declaredSize, replaceAfter
	c.DataDir, c.Memory, c.Disk, c.MinFree = m.disk.dir, m.disk.dir == "", m.disk.memory, 1
	c.ClusterName, c.BootstrapFile = h.clusterName, m.bootstrapFile
	c.Zone, c.PreferredLeaders = m.zone, h.preferredLeaders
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
	return c
}
