package lockd

import (
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
)

// nodeInfo returns the clock readings, versions and conditions that this node reports to its peers.
func (n *node) nodeInfo() *peers.NodeInfo {
	now := time.Now()
	info := &peers.NodeInfo{
		Wall:                now,
		Uptime:              now.Sub(n.startTime),
		Version:             version(),
		Peer:                n.storage.peerID,
		MaxSupportedVersion: locktable.MaxVersion,
		MaxAllowedVersion:   n.config.MaxClusterVersion,
		Rules:               n.access.rulesChecksum(),
		Admitted:            n.joiner.participant.WasAdmitted(),
		Report:              *n.nodeReport(),
		ClusterVersion:      n.storage.clusterVersion(),
	}
	if n.hasJoined() {
		info.HistoryProgress = n.member.copier.progress()
	}
	return info
}

// nodeReport returns the settings and conditions that this node reports to the other members.
func (n *node) nodeReport() *peers.NodeReport {
	c := n.config
	r := c.profile()
	if n.hasJoined() {
		r = n.member.conditions()
	}
	r.ReloadError = c.reloadError()
	r.Settings = c.sharedSettings()
	switch {
	case c.BootstrapExpect > 0:
		r.CreatesCluster = "bootstrap_expect"
	case len(c.InitialCluster) > 0:
		r.CreatesCluster = "initial_cluster"
	case len(c.Join) == 0 && !c.waitsForInit():
		r.CreatesCluster = "no_join"
	}
	return r
}

// profile returns a report with the settings that determine the choice of the leader.
func (c *Config) profile() *peers.NodeReport {
	r := &peers.NodeReport{Name: c.Name, PreferredLeaders: c.PreferredLeaders}
	r.Zone = c.Zone
	return r
}

// conditions returns the node's profile, completed with the conditions of its components.
func (m *member) conditions() *peers.NodeReport {
	r := m.cluster.Conditions()
	r.HistoryCopy = m.copier.status()
	r.Overloaded = m.clients.IsOverloaded()
	if m.disk.IsLow() { // a full disk can also stall writes
		r.Disk = DiskFull
	}
	if err := m.clients.LinkError(); err != nil {
		r.LinkError = err.Error()
	}
	if err := m.monitor.Conflict(); err != nil {
		r.Conflict = err.Error()
	}
	return r
}
