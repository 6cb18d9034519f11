package metrics

import (
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/raft"
)

// codes that an answer to a request may have.
const (
	outcomesMax = 32  // codes below it are decided by the log
	failuresMin = 100 // codes from here on are of the node
	failuresMax = 120
)

// makeCallSets makes the attributes of every answer to every request.
func (m *Metrics) makeCallSets() {
	m.callSets = make(map[call][]metric.RecordOption)
	for kind := wire.TypeOpen; kind <= wire.TypeWatch; kind++ {
		method := server.Method(kind)
		if method == "" {
			continue
		}
		for code := range wire.Code(failuresMax) {
			if code == 0 || code >= outcomesMax && code < failuresMin {
				continue
			}
			m.callSets[call{kind, code}] = callSet(method, code)
		}
	}
}

// callSet follows the conventions for RPC: error.type is set on what failed, and on nothing else.
func callSet(method string, code wire.Code) []metric.RecordOption {
	status := strings.ToUpper(strings.ReplaceAll(code.String(), " ", "_"))
	attributes := []attribute.KeyValue{
		attribute.String("rpc.system.name", "lockd"), attribute.String("rpc.method", method), attribute.String("rpc.response.status_code", status),
	}
	if code.Failed() {
		attributes = append(attributes, attribute.String("error.type", status))
	}
	return []metric.RecordOption{set(attributes...)}
}

// ServerEvents counts what the client port tells.
func (m *Metrics) ServerEvents() server.Events {
	bodies := set(attribute.String("lockd.what", "body"))
	streams := set(attribute.String("lockd.what", "stream"))
	requests := set(attribute.String("lockd.what", "request"))
	connections := set(attribute.String("lockd.what", "connection"))
	return server.Events{
		Connections: func(clients, nodes int) {
			m.clients.Store(int64(clients))
			m.nodes.Store(int64(nodes))
		},
		Goodbye: func(code wire.Code) {
			m.goodbyes.Add(nobody(), 1, set(attribute.String("lockd.reason", code.String())))
			switch code { //nolint:exhaustive // the others are counted as goodbyes alone
			case wire.Malformed, wire.OutOfStep, wire.TooLarge:
				m.badFrames.Add(nobody(), 1, streams)
			case wire.Overloaded:
				m.overloaded.Add(nobody(), 1, connections)
			}
		},
		Request: func(r server.Request) {
			ctx := nobody()
			if r.Span != nil && r.Span.SpanContext().IsSampled() { // so that a bucket shows the trace of a request
				ctx = trace.ContextWithSpan(ctx, r.Span)
			}
			m.calls.Record(ctx, r.Took.Seconds(), m.callSets[call{r.Type, r.Code}]...)
			if r.Code == wire.Overloaded {
				m.overloaded.Add(nobody(), 1, requests)
			}
		},
		Malformed:  func(wire.Type) { m.badFrames.Add(nobody(), 1, bodies) },
		KeepAlives: func(count int) { m.keepAlives.Add(nobody(), int64(count)) },
		Forwarded:  func(count int) { m.forwarded.Add(nobody(), int64(count)) },
		NoQuorum:   func(time.Duration) { m.noQuorum.Add(nobody(), 1) },
	}
}

// LeaderEvents counts what the leader's work tells.
func (m *Metrics) LeaderEvents() leader.Events {
	failed := set(attribute.Bool("error", true))
	return leader.Events{
		Began:   func(raft.Term, int) { m.leads.Store(true) },
		Ended:   func(raft.Term) { m.leads.Store(false) },
		Expired: func(sessions int) { m.expired.Add(nobody(), int64(sessions)) },
		Round: func(took time.Duration, err error) {
			if err != nil {
				seconds(m.round, took, failed)
				return
			}
			seconds(m.round, took)
		},
		Late:  func(by time.Duration) { seconds(m.late, by) },
		Unfit: func() { m.unfit.Add(nobody(), 1) },
		Command: func(commit, apply time.Duration) {
			seconds(m.commit, commit)
			seconds(m.apply, apply)
		},
	}
}

// ReplicaEvents counts what the replicated state tells.
func (m *Metrics) ReplicaEvents() replica.Events {
	failed := set(attribute.Bool("error", true))
	return replica.Events{
		Flushed: func(records int, took time.Duration) {
			seconds(m.flush, took)
			m.flushed.Add(nobody(), int64(records))
		},
		Delayed: func(d time.Duration) { seconds(m.delayed, d) },
		BackedUp: func(took time.Duration, err error) {
			if err != nil {
				seconds(m.backup, took, failed)
				return
			}
			seconds(m.backup, took)
		},
	}
}

// Standing counts new leaders. It, SlowWrite and Snapshot are to be called by those of raft.Events.
func (m *Metrics) Standing(s raft.Standing) {
	if s.Leader.IsZero() {
		return
	}
	if term := uint64(s.Term); m.term.Swap(term) != term {
		m.elections.Add(nobody(), 1)
	}
}

// SlowWrite counts a slow write to the log.
func (m *Metrics) SlowWrite() { m.slow.Add(nobody(), 1) }

// Snapshot counts a snapshot that was sent or received.
func (m *Metrics) Snapshot(sent bool, err error) {
	direction := "received"
	if sent {
		direction = "sent"
	}
	m.snapshots.Add(nobody(), 1, set(attribute.String("lockd.direction", direction), attribute.Bool("error", err != nil)))
}

// Storage returns s with its writes timed.
func (m *Metrics) Storage(s raft.Storage) raft.Storage { return timed{s, m} }

type timed struct {
	raft.Storage
	m *Metrics
}

// Write implements raft.Storage.
func (t timed) Write(ws []raft.Write) error {
	began := time.Now()
	err := t.Storage.Write(ws)
	seconds(t.m.fsync, time.Since(began))
	return err
}
