package lockd

import (
	"context"

	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// checkGrowth returns an error if the memory or disk budget has no capacity for a command.
func (m *member) checkGrowth(data []byte) error {
	if !m.isLeader() {
		return nil // only the leader enforces the budgets
	}
	if err := m.storage.budget.CheckGrowth(data); err != nil {
		return command.StateFullError(err.Error())
	}
	return m.disk.CheckGrowth()
}

// budgets returns the budgets of the node's state and of its client port.
func (m *member) budgets() []Budget {
	usage := m.clients.Usage()
	toBudget := func(name string, u server.ResourceUsage) Budget {
		return Budget{Name: name, Used: u.Used, Limit: u.Limit}
	}
	return []Budget{
		m.storage.budget.Budget(),
		toBudget("connections", usage.Connections),
		toBudget("handshakes", usage.Handshakes),
		toBudget("buffers", usage.Buffers),
		toBudget("commands", usage.Commands),
		toBudget("keepalives", usage.KeepAlives),
	}
}

// reportBudgets returns the budgets for a status response, including the top consumers of state and
// of connections.
func (m *member) reportBudgets(ctx context.Context) (reports []wire.Budget) {
	for _, b := range m.budgets() {
		report := wire.Budget{Name: b.Name, Used: b.Used, Limit: b.Limit}
		switch b.Name {
		case "state":
			report.Consumers = m.storage.budget.TopConsumers(ctx)
		case "connections":
			hosts, connections := m.clients.TopHosts(budget.MaxConsumers)
			for i, h := range hosts {
				report.Consumers = append(report.Consumers, wire.BudgetConsumer{Used: uint64(connections[i]), Host: h})
			}
		}
		reports = append(reports, report)
	}
	return append(reports, m.disk.Exhausted()...)
}
