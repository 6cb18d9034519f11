package metrics

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// observeTimeout limits how long a collection waits for the Raft loop.
const observeTimeout = time.Second

// Sources provides the values of a node's gauges. Its functions are called only during a
// collection.
type Sources struct {
	Table    func(f func(t *locktable.Table))
	Status   func(ctx context.Context) (raft.Status, raft.Index, error)
	Name     func(raft.PeerID) string
	Free     func() (uint64, error) // free disk space in bytes; nil for an in-memory node
	MaxState uint64                 // state budget in bytes
	Gossip   *membership.Gossip     // nil if gossip is disabled
	History  *historystore.Store    // nil if the durable history is turned off
	Jobs     func() []wire.Job      // returns the job table; may be nil
	// Pools returns all pools, sorted by name. It may be nil.
	Pools func() []locktable.PoolStatus
	// Relays returns the number of Raft messages sent via a relay, and the number sent directly
	// because the member did not respond via a relay.
	Relays func() (relayed, missed uint64)

	Volume  uint64 // size of the data volume in bytes; 0 if unavailable
	MinFree uint64 // free bytes below which the node rejects requests that add state
	// DiskFull returns an error while the node rejects requests for lack of disk space. It may be
	// nil.
	DiskFull func() error
	Removal  func() error // returns an error if the node was removed from its cluster; may be nil
	// Conflict returns an error while another cluster may grant the same locks. It may be nil.
	Conflict func() error
	// TokenLead returns how far the tokens are ahead of the clock, and the token floor that a
	// restore then needs. It may be nil.
	TokenLead func() (lead time.Duration, floor uint64)

	Budgets func(observe func(name string, used, limit uint64))
	// Identities returns the usage and quotas of the identities in the access rules.
	Identities func() []policy.IdentityUsage
}

// gauges holds the observable instruments that report a node's state.
type gauges struct {
	size, maxSize                                           metric.Int64ObservableGauge
	locks, holds, waiters, sessions, endedSessions          metric.Int64ObservableGauge
	isLeader, term, commit, applied, hasLeader, followerLag metric.Int64ObservableGauge
	connections, freeSpace, budgetUsed, budgetLimit         metric.Int64ObservableGauge
	volume, minFree, diskFull, removed                      metric.Int64ObservableGauge
	conflict, firstBackup, lastBackup, tokenFloor           metric.Int64ObservableGauge
	embargo, diskStall, tokenLead                           metric.Float64ObservableGauge
	identityUsage, quota                                    metric.Int64ObservableGauge
	elections                                               electionCounters
	relayed, missed                                         metric.Int64ObservableCounter
	gossip                                                  gossipInstruments
	history                                                 historyInstruments
	jobs                                                    jobInstruments
	pools                                                   poolInstruments
}

// Observe exports the state of a node until stop is called.
func (m *Metrics) Observe(sources Sources) (stop func() error, err error) {
	var g gauges
	b := &observableBuilder{meter: m.meter}
	gauge := func(field *metric.Int64ObservableGauge, name, unit, description string) {
		*field = b.gauge(name, unit, description)
	}
	gauge(&g.locks, "lockd.locks", "{lock}", "Locks that have holders or waiters. Same on every node.")
	gauge(&g.holds, "lockd.holds", "{hold}", "Current holds. Same on every node.")
	gauge(&g.waiters, "lockd.waiters", "{waiter}", "Requests waiting for a lock. Same on every node.")
	gauge(&g.size, "lockd.state.size", "By", "Memory used by locks, sessions and waiters. Same on every node.")
	gauge(&g.maxSize, "lockd.state.max", "By", "State budget of this node. Requests that would exceed it are rejected.")
	gauge(&g.sessions, "lockd.sessions", "{session}", "Live sessions. Same on every node.")
	gauge(&g.endedSessions, "lockd.sessions.dead", "{session}",
		"Ended sessions whose records have not been garbage collected yet.")
	gauge(&g.isLeader, "lockd.raft.is_leader", "", "1 if this node is the leader, otherwise 0.")
	gauge(&g.hasLeader, "lockd.raft.has_leader", "", "1 if this node has a leader, otherwise 0.")
	gauge(&g.term, "lockd.raft.term", "{term}", "Current Raft term.")
	gauge(&g.commit, "lockd.raft.commit.index", "{entry}", "Index of the last entry known to be committed.")
	gauge(&g.applied, "lockd.raft.applied.index", "{entry}", "Index of the last applied entry.")
	gauge(&g.followerLag, "lockd.raft.follower.lag", "{entry}",
		"Entries of the leader that a follower has not acknowledged.")
	gauge(&g.connections, "lockd.connections", "{connection}", "Open connections on the client port.")
	g.createDiskGauges(b)
	g.createRecoveryGauges(b)
	gauge(&g.removed, "lockd.raft.removed", "",
		"1 if the node was removed from its cluster. It then omits the gauges of the lock table.")
	gauge(&g.budgetUsed, "lockd.budget.used", "",
		"Usage of a budget: bytes for state, buffers and commands, otherwise a count.")
	gauge(&g.budgetLimit, "lockd.budget.limit", "",
		"Limit of a budget. Requests that would exceed it are rejected or delayed.")
	gauge(&g.identityUsage, "lockd.identity.used", "",
		"Usage by identity: sessions, holds, waits, requests in the last second, or connections to this node.")
	gauge(&g.quota, "lockd.identity.limit", "", "Quota of an identity, if it has one.")
	g.elections.create(b)
	g.history.create(b)
	g.jobs.create(b)
	g.pools.create(b)
	g.relayed = b.counter("lockd.raft.relayed", "{message}", "Raft messages that this node sent via a relay.")
	g.missed = b.counter("lockd.raft.relay.missed", "{message}",
		"Raft messages sent directly because the member did not respond via a relay.")
	if sources.Gossip != nil {
		g.gossip.create(b)
	}
	if err := errors.Join(b.errs...); err != nil {
		return nil, fmt.Errorf("lockd: create gauges: %w", err)
	}
	registration, err := m.meter.RegisterCallback(func(ctx context.Context, observer metric.Observer) error {
		g.observeTable(observer, sources)
		observer.ObserveInt64(g.maxSize, int64(sources.MaxState))
		relayed, missed := sources.Relays()
		observer.ObserveInt64(g.relayed, int64(relayed))
		observer.ObserveInt64(g.missed, int64(missed))
		m.observeConnections(observer, g.connections)
		sources.Budgets(func(name string, used, limit uint64) {
			attrs := metric.WithAttributes(attribute.String("lockd.budget", name))
			observer.ObserveInt64(g.budgetUsed, int64(used), attrs)
			observer.ObserveInt64(g.budgetLimit, int64(limit), attrs)
		})
		g.observeIdentities(observer, sources.Identities())
		if sources.Gossip != nil {
			g.gossip.observe(observer, sources.Gossip)
		}
		if sources.History != nil {
			g.history.observe(observer, sources.History.Stats())
		}
		g.observeDisk(observer, sources)
		observer.ObserveInt64(g.conflict, boolToInt(sources.Conflict != nil && sources.Conflict() != nil))
		if at := m.firstBackup.Load(); at != 0 {
			observer.ObserveInt64(g.firstBackup, at)
		}
		if at := m.lastBackup.Load(); at != 0 {
			observer.ObserveInt64(g.lastBackup, at)
		}
		return g.observeRaft(ctx, observer, sources)
	}, b.instruments...)
	if err != nil {
		return nil, fmt.Errorf("lockd: register gauges: %w", err)
	}
	return registration.Unregister, nil
}

func (g *gauges) createDiskGauges(b *observableBuilder) {
	g.freeSpace = b.gauge("lockd.disk.free", "By", "Free space on the data volume.")
	g.volume = b.gauge("lockd.disk.size", "By", "Size of the data volume when the node started.")
	g.minFree = b.gauge("lockd.disk.min_free", "By", "Free space below which the node rejects new locks (--min-free).")
	g.diskFull = b.gauge("lockd.disk.full", "", "1 while the node rejects new locks for lack of disk space.")
	g.diskStall = b.seconds("lockd.disk.stall", "Time for which a log write has been pending; 0 below 500 ms.")
}

func (g *gauges) createRecoveryGauges(b *observableBuilder) {
	g.conflict = b.gauge("lockd.cluster.conflict", "",
		"1 while this node detects a second cluster that may grant the same locks.")
	g.embargo = b.seconds("lockd.embargo.remaining",
		"Time until a restored or recovered cluster grants locks, otherwise 0. Same on every node.")
	g.tokenLead = b.seconds("lockd.token.lead",
		"Time by which the fencing tokens are ahead of this node's clock; 0 below 10 s.")
	g.tokenFloor = b.gauge("lockd.token.floor", "",
		"The --token-floor for a restore while the tokens are ahead of the clock, otherwise 0.")
	g.firstBackup = b.gauge("lockd.backup.first_attempt.timestamp", "s",
		"Unix time at which a scheduled backup first contacted this node.")
	g.lastBackup = b.gauge("lockd.backup.last_success.timestamp", "s",
		"Unix time at which a scheduled backup last stored a verified snapshot from this node.")
}

// SetFirstBackupAttempt sets the time of the first attempt at a backup. Later calls have no effect
// and return false.
func (m *Metrics) SetFirstBackupAttempt(at time.Time) bool {
	return m.firstBackup.CompareAndSwap(0, at.Unix())
}

// SetLastBackup sets the time of the last backup. The gauge is omitted until the first call, so
// that a cluster without scheduled backups raises no alert.
func (m *Metrics) SetLastBackup(at time.Time) { m.lastBackup.Store(at.Unix()) }

func (g *gauges) observeDisk(observer metric.Observer, sources Sources) {
	if sources.Free == nil {
		return
	}
	if free, err := sources.Free(); err == nil {
		observer.ObserveInt64(g.freeSpace, int64(free))
	}
	if sources.Volume > 0 {
		observer.ObserveInt64(g.volume, int64(sources.Volume))
	}
	observer.ObserveInt64(g.minFree, int64(sources.MinFree))
	observer.ObserveInt64(g.diskFull, boolToInt(sources.DiskFull != nil && sources.DiskFull() != nil))
}

func (g *gauges) observeTable(observer metric.Observer, sources Sources) {
	removed := sources.Removal != nil && sources.Removal() != nil
	observer.ObserveInt64(g.removed, boolToInt(removed))
	if removed {
		return // the table is stale
	}
	sources.Table(func(t *locktable.Table) {
		locks, live, endedSessions := t.Len()
		holds, waits := t.Totals()
		observer.ObserveInt64(g.size, int64(t.Size()))
		observer.ObserveInt64(g.jobs.free, int64(t.JobRoom()))
		observer.ObserveInt64(g.locks, int64(locks))
		observer.ObserveInt64(g.holds, int64(holds))
		observer.ObserveInt64(g.waiters, int64(waits))
		observer.ObserveInt64(g.sessions, int64(live))
		observer.ObserveInt64(g.endedSessions, int64(endedSessions))
		observer.ObserveFloat64(g.embargo, t.EmbargoLeft().Seconds())
	})
	var lead time.Duration
	var floor uint64
	if sources.TokenLead != nil {
		lead, floor = sources.TokenLead()
	}
	observer.ObserveFloat64(g.tokenLead, lead.Seconds())
	observer.ObserveInt64(g.tokenFloor, int64(floor))
	if sources.Jobs != nil {
		g.jobs.observe(observer, sources.Jobs())
	}
	if sources.Pools != nil {
		g.pools.observe(observer, sources.Pools())
	}
}

func (g *gauges) observeIdentities(observer metric.Observer, identities []policy.IdentityUsage) {
	for _, i := range identities {
		for _, q := range []struct {
			attrs       string
			used, limit uint32
		}{
			{"sessions", i.Used.Sessions, i.Limit.Sessions},
			{"holds", i.Used.Holds, i.Limit.Holds},
			{"waits", i.Used.Waits, i.Limit.Waits},
			{"requests", i.Used.Requests, i.Limit.Requests},
			{"connections", i.Used.Connections, i.Limit.Connections},
		} {
			attrs := metric.WithAttributes(attribute.String("lockd.identity", i.Name),
				attribute.String("lockd.quota", q.attrs))
			observer.ObserveInt64(g.identityUsage, int64(q.used), attrs)
			if q.limit > 0 {
				observer.ObserveInt64(g.quota, int64(q.limit), attrs)
			}
		}
	}
}

func (m *Metrics) observeConnections(observer metric.Observer, gauge metric.Int64ObservableGauge) {
	observer.ObserveInt64(gauge, m.clientConns.Load(), metric.WithAttributes(attribute.String("lockd.role", "client")))
	observer.ObserveInt64(gauge, m.nodeConns.Load(), metric.WithAttributes(attribute.String("lockd.role", "node")))
}

// observeRaft queries the Raft loop. If the loop does not respond, the Raft gauges are omitted,
// which itself signals a problem.
func (g *gauges) observeRaft(ctx context.Context, observer metric.Observer, sources Sources) error {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	status, applied, err := sources.Status(ctx)
	if err != nil {
		return fmt.Errorf("lockd: collect Raft gauges: %w", err)
	}
	observer.ObserveInt64(g.isLeader, boolToInt(status.Role == raft.Leader))
	observer.ObserveInt64(g.hasLeader, boolToInt(!status.Leader.IsZero()))
	observer.ObserveInt64(g.term, int64(status.Term))
	observer.ObserveInt64(g.commit, int64(status.Commit))
	observer.ObserveInt64(g.applied, int64(applied))
	observer.ObserveFloat64(g.diskStall, status.DiskStall.Seconds())
	g.elections.observe(observer, status.Elections)
	for _, p := range status.Peers {
		if p.ID != status.ID {
			lag := max(int64(status.Last.Index)-int64(p.Match), 0)
			observer.ObserveInt64(g.followerLag, lag,
				metric.WithAttributes(attribute.String("lockd.node.name", sources.Name(p.ID))))
		}
	}
	return nil
}

func boolToInt(v bool) int64 {
	if v {
		return 1
	}
	return 0
}
