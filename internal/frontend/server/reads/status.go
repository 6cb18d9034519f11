package reads

import (
	"context"

	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Diagnostics supplies the parts of a status that come from outside the server.
type Diagnostics struct {
	HTTP string // address of the HTTP port; see wire.StatusReply.HTTP
	// IncompatibleMembers optionally describes the nodes that prevent a cluster version upgrade,
	// with the reason for each. It omits unreachable nodes.
	IncompatibleMembers func() []string
	// Budgets optionally returns the usage and the top consumers of each limited resource of the
	// node. It must not block for more than a second.
	Budgets func(ctx context.Context) []wire.Budget
}

// fill adds the diagnostics to m. The top consumers of the budgets are included only if
// withConsumers is true.
func (d *Diagnostics) fill(ctx context.Context, m *wire.StatusReply, withConsumers bool) {
	m.HTTP = d.HTTP
	if d.IncompatibleMembers != nil {
		const maxBlockers = 64 // limit of the protocol
		m.UpgradeBlockers = d.IncompatibleMembers()
		m.UpgradeBlockers = m.UpgradeBlockers[:min(len(m.UpgradeBlockers), maxBlockers)]
	}
	if d.Budgets != nil {
		m.Budgets = d.Budgets(ctx)
	}
	if !withConsumers {
		for i := range m.Budgets {
			m.Budgets[i].Consumers = nil
		}
	}
}

// status returns the node's local view of its status. It leaves the field Removed to the caller.
func (s *Service) status(ctx context.Context, q *request.Query) (wire.Message, *request.Result) {
	ctx, cancel := context.WithTimeout(ctx, request.LeaderTimeout)
	defer cancel()
	status, _, err := s.opts.Replica.Raft.Status(ctx)
	if err != nil {
		return nil, request.Reject(wire.ShuttingDown, request.NoLeaderRetryAfter, err.Error())
	}
	m := &wire.StatusReply{
		ID:     q.ID,
		Node:   s.opts.Node.ID(),
		Leader: uint64(status.Leader.Node),
		Term:   uint64(status.Term),
		Commit: uint64(status.Commit),
		Agent:  s.opts.Node.Agent,
	}
	seeAll := q.CanSee("") // the empty name stands for every lock
	s.opts.Diagnostics.fill(ctx, m, seeAll)
	s.opts.Replica.View(func(t *locktable.Table) {
		locks, sessions, _ := t.Len()
		m.Index, _ = t.Index()
		m.ClusterVersion, m.EmbargoRemaining = t.Version(), t.EmbargoLeft()
		m.Clock = s.opts.Replica.ClockInView(t)
		m.Locks = uint64(locks)
		m.Sessions = uint64(sessions)
	})
	m.Identities = visibleIdentities(q, s.opts.Policy.Identities(), seeAll)
	return m, nil
}

// visibleIdentities returns the usage entries that the caller may see. If seeAll is true, these are
// the entries of all identities. Otherwise it is only the caller's own entry.
func visibleIdentities(q *request.Query, usages []policy.IdentityUsage, seeAll bool) (visible []wire.IdentityUsage) {
	for _, usage := range usages {
		if seeAll || (q.Identity != nil && usage.Name == q.Identity.Name) {
			visible = append(visible,
				wire.IdentityUsage{Name: usage.Name, Used: wire.Quota(usage.Used), Limit: wire.Quota(usage.Limit)})
		}
	}
	return visible[:min(len(visible), wire.MaxEntries)]
}
