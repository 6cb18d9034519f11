package metrics

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// observeTimeout bounds the wait for the node's loop when its state is asked for.
const observeTimeout = time.Second

// Observed is where a node's gauges come from. They are asked for when somebody looks, not before.
type Observed struct {
	Table  func(f func(t *locktable.Table))
	Status func(ctx context.Context) (raft.Status, raft.Index, error)
	Name   func(raft.PeerID) string
	Free   func() (uint64, error) // bytes of disk; nil: there is none
	Most   uint64                 // bytes that the state may take
	Gossip *membership.Gossip     // nil: there is none
	Relays func() (relayed, missed uint64)

	Volume   uint64       // size of the data volume in bytes; 0 if unavailable
	MinFree  uint64       // free bytes below which the node rejects requests that add state
	DiskFull func() error // returns an error while it rejects them; may be nil
	Removal  func() error // returns an error if the node was removed from its cluster; may be nil

	Budgets func(show func(name string, used, limit uint64))
	// Identities tells what those have whom the access rules name.
	Identities func() []server.Identity
}

// gauges are the instruments that show a node's state.
type gauges struct {
	size, most                                metric.Int64ObservableGauge
	locks, holds, waiters, sessions, dead     metric.Int64ObservableGauge
	leads, term, commit, applied, ready, lags metric.Int64ObservableGauge
	connections, free, used, limit            metric.Int64ObservableGauge
	volume, minFree, diskFull, removed        metric.Int64ObservableGauge
	identity, quota                           metric.Int64ObservableGauge
	elections                                 electionCounters
	relayed, missed                           metric.Int64ObservableCounter
	gossip                                    gossipInstruments
}

// Observe shows the state of a node until the function that it returns is called.
func (m *Metrics) Observe(o Observed) (stop func() error, err error) {
	var g gauges
	k := &observableMaker{meter: m.meter}
	gauge := func(to *metric.Int64ObservableGauge, name, unit, description string) {
		*to = k.gauge(name, unit, description)
	}
	gauge(&g.locks, "lockd.locks", "{lock}", "Locks that are held or waited for. Every node tells the same.")
	gauge(&g.holds, "lockd.holds", "{hold}", "Holds. Every node tells the same.")
	gauge(&g.waiters, "lockd.waiters", "{waiter}", "Requests that wait for a lock. Every node tells the same.")
	gauge(&g.size, "lockd.state.size", "By", "Memory that locks, sessions and waits take. Every node tells the same.")
	gauge(&g.most, "lockd.state.max", "By", "Memory that they may take on this node; what makes the state grow is refused then.")
	gauge(&g.sessions, "lockd.sessions", "{session}", "Sessions that live. Every node tells the same.")
	gauge(&g.dead, "lockd.sessions.dead", "{session}", "Sessions that have ended and whose records are still to be collected.")
	gauge(&g.leads, "lockd.raft.is_leader", "", "1 on the leader, 0 elsewhere.")
	gauge(&g.ready, "lockd.raft.has_leader", "", "1 if the node knows a leader.")
	gauge(&g.term, "lockd.raft.term", "{term}", "Raft's term.")
	gauge(&g.commit, "lockd.raft.commit.index", "{entry}", "The last entry that the node knows to be committed.")
	gauge(&g.applied, "lockd.raft.applied.index", "{entry}", "The last entry that the node has applied.")
	gauge(&g.lags, "lockd.raft.follower.lag", "{entry}", "Entries that the leader has and a follower is not known to have.")
	gauge(&g.connections, "lockd.connections", "{connection}", "Connections on the client port.")
	g.makeDisk(k)
	gauge(&g.removed, "lockd.raft.removed", "",
		"1 if the node was removed from its cluster. It then omits the gauges of the lock table.")
	gauge(&g.used, "lockd.budget.used", "", "How much of a budget is used: bytes of state, buffers and commands, else a number.")
	gauge(&g.limit, "lockd.budget.limit", "", "How much of it there is. What goes beyond is refused, or has to wait.")
	gauge(&g.identity, "lockd.identity.used", "", "What an identity of the access rules has: sessions, holds, waits, requests in the last second, or connections to this node.")
	gauge(&g.quota, "lockd.identity.limit", "", "What it may have, if there is a limit.")
	g.elections.make(k)
	g.relayed = k.counter("lockd.raft.relayed", "{message}", "Messages of Raft that this node sent by way of another one.")
	g.missed = k.counter("lockd.raft.relay.missed", "{message}", "Messages of Raft sent directly, because the member had not answered by way of another node.")
	if o.Gossip != nil {
		g.gossip.make(k)
	}
	if err := errors.Join(k.errs...); err != nil {
		return nil, fmt.Errorf("lockd: make gauges: %w", err)
	}
	registration, err := m.meter.RegisterCallback(func(ctx context.Context, to metric.Observer) error {
		g.observeTable(to, o)
		to.ObserveInt64(g.most, int64(o.Most))
		relayed, missed := o.Relays()
		to.ObserveInt64(g.relayed, int64(relayed))
		to.ObserveInt64(g.missed, int64(missed))
		m.observeConnections(to, g.connections)
		o.Budgets(func(name string, used, limit uint64) {
			of := metric.WithAttributes(attribute.String("lockd.budget", name))
			to.ObserveInt64(g.used, int64(used), of)
			to.ObserveInt64(g.limit, int64(limit), of)
		})
		g.observeIdentities(to, o.Identities())
		if o.Gossip != nil {
			g.gossip.observe(to, o.Gossip)
		}
		g.observeDisk(to, o)
		return g.observeRaft(ctx, to, o)
	}, k.made...)
	if err != nil {
		return nil, fmt.Errorf("lockd: register gauges: %w", err)
	}
	return registration.Unregister, nil
}

func (g *gauges) makeDisk(k *observableMaker) {
	g.free = k.gauge("lockd.disk.free", "By", "Free space where the data directory is.")
	g.volume = k.gauge("lockd.disk.size", "By", "Size of the data volume when the node started.")
	g.minFree = k.gauge("lockd.disk.min_free", "By", "Free space below which the node rejects new locks (--min-free).")
	g.diskFull = k.gauge("lockd.disk.full", "", "1 while the node rejects new locks for lack of disk space.")
}

func (g *gauges) observeDisk(to metric.Observer, o Observed) {
	if o.Free == nil {
		return
	}
	if free, err := o.Free(); err == nil {
		to.ObserveInt64(g.free, int64(free))
	}
	if o.Volume > 0 {
		to.ObserveInt64(g.volume, int64(o.Volume))
	}
	to.ObserveInt64(g.minFree, int64(o.MinFree))
	to.ObserveInt64(g.diskFull, one(o.DiskFull != nil && o.DiskFull() != nil))
}

func (g *gauges) observeTable(to metric.Observer, o Observed) {
	removed := o.Removal != nil && o.Removal() != nil
	to.ObserveInt64(g.removed, one(removed))
	if removed {
		return // the table is stale
	}
	o.Table(func(t *locktable.Table) {
		locks, living, dead := t.Len()
		holds, waits := t.Totals()
		to.ObserveInt64(g.size, int64(t.Size()))
		to.ObserveInt64(g.locks, int64(locks))
		to.ObserveInt64(g.holds, int64(holds))
		to.ObserveInt64(g.waiters, int64(waits))
		to.ObserveInt64(g.sessions, int64(living))
		to.ObserveInt64(g.dead, int64(dead))
	})
}

func (g *gauges) observeIdentities(to metric.Observer, identities []server.Identity) {
	for _, i := range identities {
		for _, q := range []struct {
			of        string
			used, may uint32
		}{
			{"sessions", i.Has.Sessions, i.May.Sessions},
			{"holds", i.Has.Holds, i.May.Holds},
			{"waits", i.Has.Waits, i.May.Waits},
			{"requests", i.Has.Requests, i.May.Requests},
			{"connections", i.Has.Connections, i.May.Connections},
		} {
			of := metric.WithAttributes(attribute.String("lockd.identity", i.Name), attribute.String("lockd.quota", q.of))
			to.ObserveInt64(g.identity, int64(q.used), of)
			if q.may > 0 {
				to.ObserveInt64(g.quota, int64(q.may), of)
			}
		}
	}
}

func (m *Metrics) observeConnections(to metric.Observer, gauge metric.Int64ObservableGauge) {
	to.ObserveInt64(gauge, m.clients.Load(), metric.WithAttributes(attribute.String("lockd.role", "client")))
	to.ObserveInt64(gauge, m.nodes.Load(), metric.WithAttributes(attribute.String("lockd.role", "node")))
}

// observeRaft asks the node's loop. Without an answer its gauges are missing, which shows that something is wrong.
func (g *gauges) observeRaft(ctx context.Context, to metric.Observer, o Observed) error {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	status, applied, err := o.Status(ctx)
	if err != nil {
		return fmt.Errorf("lockd: gauges of raft: %w", err)
	}
	to.ObserveInt64(g.leads, one(status.Role == raft.Leader))
	to.ObserveInt64(g.ready, one(!status.Leader.IsZero()))
	to.ObserveInt64(g.term, int64(status.Term))
	to.ObserveInt64(g.commit, int64(status.Commit))
	to.ObserveInt64(g.applied, int64(applied))
	g.elections.observe(to, status.Elections)
	for _, p := range status.Peers {
		if p.ID != status.ID {
			lag := max(int64(status.Last.Index)-int64(p.Match), 0)
			to.ObserveInt64(g.lags, lag, metric.WithAttributes(attribute.String("lockd.node.name", o.Name(p.ID))))
		}
	}
	return nil
}

func one(yes bool) int64 {
	if yes {
		return 1
	}
	return 0
}
