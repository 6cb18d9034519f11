package lockd

import (
	"time"

	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/platform/diskspace"
)

// registerGauges exports the node's gauges until stop is called.
func (m *member) registerGauges() (stop func() error, err error) {
	o := metrics.Sources{
		Table:    m.storage.state.View,
		Status:   m.raft.Status,
		Name:     m.directory.Name,
		Gossip:   m.gossip,
		History:  m.storage.history,
		Jobs:     m.clients.Jobs,
		Pools:    m.clients.Pools,
		MaxState: m.storage.budget.Limit(),
		Conflict: m.monitor.Conflict,
	}
	o.TokenLead = func() (time.Duration, uint64) {
		lead := m.storage.tokenLead()
		return lead.Duration, lead.Floor
	}
	o.Relays = func() (relayed, missed uint64) {
		s := m.relays.Stats()
		return s.Relayed, s.Missed
	}
	o.Budgets = func(observe func(name string, used, limit uint64)) {
		for _, b := range m.budgets() {
			observe(b.Name, b.Used, b.Limit)
		}
	}
	o.Identities, o.Removal = m.clients.Identities, m.cluster.Removal
	if !m.config.Memory {
		// The disk counts as full while CheckGrowth rejects requests that add state.
		o.Free = m.disk.Free
		o.MinFree = m.config.MinFree
		o.DiskFull = m.disk.CheckGrowth
		o.Volume, _ = diskspace.Total(m.config.DataDir) // 0 omits the gauge
	}
	return m.metrics.Observe(o)
}
