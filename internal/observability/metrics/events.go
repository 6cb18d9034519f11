package metrics

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
)

// ServerEvents returns callbacks that record the events of the client port.
func (m *Metrics) ServerEvents() server.Events {
	bodyAttr := withAttrs(attribute.String("lockd.what", "body"))
	streamAttr := withAttrs(attribute.String("lockd.what", "stream"))
	requestAttr := withAttrs(attribute.String("lockd.what", "request"))
	connectionAttr := withAttrs(attribute.String("lockd.what", "connection"))
	return server.Events{
		Connections: func(clients, nodes int) {
			m.clientConns.Store(int64(clients))
			m.nodeConns.Store(int64(nodes))
		},
		Goodbye: func(code wire.Code) {
			m.goodbyes.Add(noSpan(), 1, withAttrs(attribute.String("lockd.reason", code.String())))
			switch code { //nolint:exhaustive // other codes count only as goodbyes
			case wire.Malformed, wire.OutOfSync, wire.TooLarge:
				m.badFrames.Add(noSpan(), 1, streamAttr)
			case wire.Overloaded:
				m.overloadRejections.Add(noSpan(), 1, connectionAttr)
			}
		},
		Request: func(r server.Request) {
			ctx := noSpan()
			// Record the trace as an exemplar.
			if r.Span != nil && r.Span.SpanContext().IsSampled() {
				ctx = trace.ContextWithSpan(ctx, r.Span)
			}
			m.callDuration.Record(ctx, r.Duration.Seconds(), m.calls.get(callLabels{r.Type, r.Code})...)
			if r.Code == wire.Overloaded {
				m.overloadRejections.Add(noSpan(), 1, requestAttr)
			}
		},
		Malformed:  func(wire.Type) { m.badFrames.Add(noSpan(), 1, bodyAttr) },
		KeepAlives: func(count int) { m.keepAlives.Add(noSpan(), int64(count)) },
		Forwarded:  func(count int) { m.forwardedCommands.Add(noSpan(), int64(count)) },
		Delayed:    func(d time.Duration) { recordSeconds(m.overloadDelay, d) },
		NoQuorum:   func(time.Duration) { m.noQuorum.Add(noSpan(), 1) },
	}
}

// LeaderEvents returns callbacks that record the events of the leader.
func (m *Metrics) LeaderEvents() leader.Events {
	errorAttr := withAttrs(attribute.Bool("error", true))
	return leader.Events{
		Started: func(raft.Term, int) { m.isLeader.Store(true) },
		Ended:   func(raft.Term) { m.isLeader.Store(false) },
		Expired: func(sessions int) { m.expiredSessions.Add(noSpan(), int64(sessions)) },
		Round: func(elapsed time.Duration, err error) {
			if err != nil {
				recordSeconds(m.round, elapsed, errorAttr)
				return
			}
			recordSeconds(m.round, elapsed)
		},
		Stalled: func(stall time.Duration) { recordSeconds(m.stall, stall) },
		TooSlow: func() { m.resignations.Add(noSpan(), 1) },
		Command: func(commit, apply time.Duration) {
			recordSeconds(m.commit, commit)
			recordSeconds(m.apply, apply)
		},
	}
}

// ReplicaEvents returns callbacks that record the events of the replica.
func (m *Metrics) ReplicaEvents() replica.Events {
	errorAttr := withAttrs(attribute.Bool("error", true))
	return replica.Events{
		Flushed: func(records int, elapsed time.Duration) {
			recordSeconds(m.flush, elapsed)
			m.flushedRecords.Add(noSpan(), int64(records))
		},
		Delayed: func(d time.Duration) { recordSeconds(m.applyDelay, d) },
		BackedUp: func(elapsed time.Duration, err error) {
			if err != nil {
				recordSeconds(m.backup, elapsed, errorAttr)
				return
			}
			recordSeconds(m.backup, elapsed)
		},
	}
}

// RoleChanged counts leader changes. Call it, SlowWrite and Snapshot from the corresponding
// callbacks of raft.Events.
func (m *Metrics) RoleChanged(s raft.SoftState) {
	if s.Leader.IsZero() {
		return
	}
	if term := uint64(s.Term); m.term.Swap(term) != term {
		m.elections.Add(noSpan(), 1)
	}
}

// SlowWrite counts a slow log write.
func (m *Metrics) SlowWrite() { m.slowWrites.Add(noSpan(), 1) }

// Snapshot counts a snapshot transfer, which failed if err is not nil.
func (m *Metrics) Snapshot(sent bool, err error) {
	direction := "received"
	if sent {
		direction = "sent"
	}
	m.snapshots.Add(noSpan(), 1,
		withAttrs(attribute.String("lockd.direction", direction), attribute.Bool("error", err != nil)))
}

// Storage returns a wrapper around s that records the duration of each write.
func (m *Metrics) Storage(s raft.Storage) raft.Storage { return timedStorage{s, m} }

type timedStorage struct {
	raft.Storage
	m *Metrics
}

// Write implements raft.Storage.
func (t timedStorage) Write(ws []raft.Write) error {
	start := time.Now()
	err := t.Storage.Write(ws)
	recordSeconds(t.m.fsync, time.Since(start))
	return err
}
