package metrics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
)

// maxClasses limits the length of Config.LockClasses. A lock class is a name prefix by which
// metrics are grouped, and each class adds a set of histograms.
const maxClasses = 64

// Scope is the instrumentation scope of the node's metrics and spans.
const Scope = "github.com/lockd/lockd/lockd"

// otherClass is the class of lock names that match no configured prefix.
const otherClass = "other"

// Histogram bucket boundaries, in seconds.
var (
	shortBounds = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}
	longBounds  = []float64{.001, .005, .01, .05, .1, .5, 1, 5, 10, 30, 60, 300, 900, 3600, 14400, 86400}
)

// Metrics holds the instruments of a node. The attribute sets of frequent events are precomputed.
// To bound cardinality, attributes contain only the configured lock classes and never lock names.
type Metrics struct {
	meter    metric.Meter
	classes  []string // name prefixes, longest first
	isLeader atomic.Bool
	term     atomic.Uint64 // term of the last known leader

	lastBackup  atomic.Int64 // Unix time in seconds; 0 if no backup has been reported
	firstBackup atomic.Int64 // the same for the first attempt

	callDuration               metric.Float64Histogram
	waitDuration, holdDuration metric.Float64Histogram
	lostHolds                  metric.Int64Counter

	fsync, commit, apply, round, stall                   metric.Float64Histogram
	elections, expiredSessions, resignations, slowWrites metric.Int64Counter
	snapshots                                            metric.Int64Counter

	flush, applyDelay, backup metric.Float64Histogram
	flushedRecords            metric.Int64Counter

	badFrames, goodbyes, overloadRejections, noQuorum metric.Int64Counter
	keepAlives, forwardedCommands                     metric.Int64Counter
	overloadDelay                                     metric.Float64Histogram
	clientConns, nodeConns                            atomic.Int64

	calls labelCache[callLabels]
	waits labelCache[waitLabels]
	holds labelCache[holdLabels]
}

// New creates the instruments. If provider is nil, they record nothing.
func New(provider metric.MeterProvider, classes []string) (*Metrics, error) {
	if provider == nil {
		provider = noop.NewMeterProvider()
	}
	if err := CheckClasses(classes); err != nil {
		return nil, err
	}
	m := &Metrics{meter: provider.Meter(Scope), classes: slices.Clone(classes)}
	slices.SortStableFunc(m.classes, func(a, b string) int { return len(b) - len(a) })
	b := &builder{meter: m.meter}
	m.createLockInstruments(b)
	m.createRaftInstruments(b)
	m.createServerInstruments(b)
	if err := errors.Join(b.errs...); err != nil {
		return nil, fmt.Errorf("lockd: create metrics: %w", err)
	}
	return m, nil
}

// CheckClasses validates lockd.Config.LockClasses.
func CheckClasses(classes []string) error {
	for _, c := range classes {
		if c == "" || c == otherClass {
			return fmt.Errorf("LockClasses: %q is reserved for unmatched names and cannot be a prefix", c)
		}
	}
	return CheckPrefixes("LockClasses", classes)
}

// CheckPrefixes validates the list of lock name prefixes in the given field of lockd.Config.
func CheckPrefixes(field string, prefixes []string) error {
	if len(prefixes) > maxClasses {
		return fmt.Errorf("%s has %d prefixes; the maximum is %d", field, len(prefixes), maxClasses)
	}
	for i, prefix := range prefixes {
		switch {
		case prefix == "":
			return fmt.Errorf("%s: a prefix must not be empty", field)
		case len(prefix) > locktable.MaxNameLen:
			return fmt.Errorf("%s: a prefix has %d bytes; the maximum is %d", field, len(prefix), locktable.MaxNameLen)
		case slices.Contains(prefixes[:i], prefix):
			return fmt.Errorf("%s lists %q twice", field, prefix)
		}
	}
	return nil
}

func (m *Metrics) createLockInstruments(b *builder) {
	m.waitDuration = b.histogram("lockd.lock.wait.duration",
		"Time from an acquire request to its outcome, in cluster time. Omits standbys that did not run. Leader only.",
		longBounds)
	m.holdDuration = b.histogram("lockd.lock.hold.duration",
		"Time from a grant to the end of the hold, in cluster time. Leader only.", longBounds)
	m.lostHolds = b.counter("lockd.lock.lost", "{hold}",
		"Holds that ended without being released by their holder. Leader only.")
	m.expiredSessions = b.counter("lockd.session.expired", "{session}", "Sessions that expired. Leader only.")
	m.flush = b.histogram("lockd.checkpoint.flush.duration", "Time to flush a batch of changes to the checkpoint.",
		shortBounds)
	m.flushedRecords = b.counter("lockd.checkpoint.flushed", "{record}", "Records written to the checkpoint.")
	m.applyDelay = b.histogram("lockd.checkpoint.delay.duration",
		"Time for which applying entries was delayed because the checkpoint lagged.", shortBounds)
	m.backup = b.histogram("lockd.checkpoint.keep.duration",
		"Time to write and verify a backup copy of the checkpoint.", longBounds)
}

func (m *Metrics) createRaftInstruments(b *builder) {
	m.fsync = b.histogram("lockd.raft.fsync.duration", "Time to write and sync a batch of log entries.", shortBounds)
	m.commit = b.histogram("lockd.raft.commit.duration",
		"Time from the proposal of a command to its commit. Leader only.", shortBounds)
	m.apply = b.histogram("lockd.raft.apply.duration",
		"Time to apply the batch of entries that contained a command. Leader only.", shortBounds)
	m.round = b.histogram("lockd.raft.round.duration", "Duration of a quorum round that confirms keepalives.",
		shortBounds)
	m.stall = b.histogram("lockd.leader.late.duration", "Scheduling delay of the leader loop.", shortBounds)
	m.elections = b.counter("lockd.raft.elections", "{election}", "Leader elections observed by this node.")
	m.resignations = b.counter("lockd.leader.unfit", "{time}",
		"Times this node gave up leadership because it was too slow.")
	m.slowWrites = b.counter("lockd.raft.slow_writes", "{write}", "Log writes that were unusually slow.")
	m.snapshots = b.counter("lockd.raft.snapshots", "{snapshot}", "Snapshot transfers, including failed ones.")
}

func (m *Metrics) createServerInstruments(b *builder) {
	m.callDuration = b.histogram("rpc.server.call.duration", "Time from the arrival of a request to its response.",
		shortBounds)
	m.badFrames = b.counter("lockd.wire.bad_frames", "{frame}", "Malformed frame bodies and invalid streams.")
	m.goodbyes = b.counter("lockd.wire.goodbyes", "{connection}",
		"Connections that this node rejected or closed, by reason.")
	m.overloadRejections = b.counter("lockd.overloaded", "{refusal}",
		"Requests and connections rejected because the node was overloaded.")
	m.overloadDelay = b.histogram("lockd.overload.delay.duration",
		"Time for which an acquisition waited in this node because commits had fallen behind.", shortBounds)
	m.noQuorum = b.counter("lockd.no_quorum", "{time}", "Times this node notified its clients that it has no quorum.")
	m.keepAlives = b.counter("lockd.keepalives.forwarded", "{keepalive}", "Keepalives forwarded to the leader.")
	m.forwardedCommands = b.counter("lockd.commands.forwarded", "{command}", "Commands forwarded to the leader.")
}

// builder creates synchronous instruments and collects the errors.
type builder struct {
	meter metric.Meter
	errs  []error
}

func (b *builder) histogram(name, description string, bounds []float64) metric.Float64Histogram {
	h, err := b.meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(description),
		metric.WithExplicitBucketBoundaries(bounds...))
	b.errs = append(b.errs, err)
	return h
}

func (b *builder) counter(name, unit, description string) metric.Int64Counter {
	c, err := b.meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(description))
	b.errs = append(b.errs, err)
	return c
}

// Applied records the durations of the waits and holds that a log entry ended. Only the leader
// records them, so that a sum across nodes counts each one once.
func (m *Metrics) Applied(a replica.Applied) {
	if len(a.Timings) == 0 || !m.isLeader.Load() {
		return
	}
	for _, t := range a.Timings {
		if wire.Code(t.Code).EndsStandby() { // a standby waits for a whole run by design
			continue
		}
		class := m.classOf(t.Name)
		// How is the end reason of a hold. It is NotEnded if the timing describes a wait.
		if t.How == locktable.NotEnded {
			recordSeconds(m.waitDuration, t.Took, m.waits.get(waitLabels{class, t.Code})...)
			continue
		}
		labels := holdLabels{class, t.How}
		recordSeconds(m.holdDuration, t.Took, m.holds.get(labels)...)
		if t.How == locktable.Expired || t.How == locktable.Broken || t.How == locktable.Forgotten {
			m.lostHolds.Add(noSpan(), 1, labels.option())
		}
	}
}

// classOf returns the longest prefix that matches name, or otherClass if none does.
func (m *Metrics) classOf(name string) string {
	for _, prefix := range m.classes {
		if strings.HasPrefix(name, prefix) {
			return prefix
		}
	}
	return otherClass
}

func withAttrs(attributes ...attribute.KeyValue) metric.MeasurementOption {
	return metric.WithAttributeSet(attribute.NewSet(attributes...))
}

// noSpan returns the context for measurements that belong to no request. Instruments use the
// context only to find a span for exemplars.
func noSpan() context.Context { return context.Background() } //nolint:forbidigo // see above

func recordSeconds(h metric.Float64Histogram, d time.Duration, o ...metric.RecordOption) {
	h.Record(noSpan(), d.Seconds(), o...)
}
