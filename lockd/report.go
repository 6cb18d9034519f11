package lockd

import "github.com/lockd/lockd/internal/cluster/peers"

// nodeReport returns the settings and conditions that this node reports to the other members.
func (n *node) nodeReport() *peers.NodeReport {
	r := &peers.NodeReport{}
	if n.hasJoined() {
		r = n.cluster.Conditions()
		r.HistoryCopy = n.historyCopyStatus()
		r.Overloaded = n.clients.IsOverloaded()
		if n.disk.IsLow() { // a full disk can also stall writes
			r.Disk = DiskFull
		}
		if err := n.clients.LinkError(); err != nil {
			r.LinkError = err.Error()
		}
		if err := n.monitor.Conflict(); err != nil {
			r.Conflict = err.Error()
		}
	}
	c := n.config
	r.Name = c.Name
	r.Zone = c.Zone
	r.PreferredLeaders = c.PreferredLeaders
	r.ReloadError = n.reloadError()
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
