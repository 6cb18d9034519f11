package metrics

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// electionCounters counts elections by cause.
type electionCounters struct {
	hints, campaigns, wins, earlyVotes metric.Int64ObservableCounter
	causeAttrs                         [raft.NumCauses]metric.MeasurementOption
}

func (e *electionCounters) create(b *observableBuilder) {
	for c := range raft.NumCauses {
		e.causeAttrs[c] = metric.WithAttributeSet(attribute.NewSet(attribute.String("lockd.cause", c.String())))
	}
	e.hints = b.counter("lockd.raft.hints", "{hint}",
		"Leader failure hints that scheduled an early election. It is canceled if the leader responds in time.")
	e.campaigns = b.counter("lockd.raft.campaigns", "{campaign}", "Election campaigns started by this node.")
	e.wins = b.counter("lockd.raft.elections.won", "{election}", "Elections won by this node.")
	e.earlyVotes = b.counter("lockd.raft.early_votes", "{vote}",
		"Votes granted by this node based only on a leader failure hint.")
}

func (e *electionCounters) observe(observer metric.Observer, counts raft.Elections) {
	for c := range raft.NumCauses {
		if c.IsHint() {
			observer.ObserveInt64(e.hints, int64(counts.Hints[c]), e.causeAttrs[c])
		}
		observer.ObserveInt64(e.campaigns, int64(counts.Campaigns[c]), e.causeAttrs[c])
		observer.ObserveInt64(e.wins, int64(counts.Won[c]), e.causeAttrs[c])
	}
	observer.ObserveInt64(e.earlyVotes, int64(counts.EarlyVotes))
}

// gossipInstruments reports gossip membership and failure detection.
type gossipInstruments struct {
	health, members                   metric.Int64ObservableGauge
	suspicions, failures, refutations metric.Int64ObservableCounter
}

func (g *gossipInstruments) create(b *observableBuilder) {
	g.health = b.gauge("lockd.gossip.health_score", "",
		"Local gossip health, from 0 (healthy) to 7 (behind on probes). Above 0, the node's suspicions are ignored.")
	g.members = b.gauge("lockd.gossip.members", "{member}", "Gossip members known to this node, including itself.")
	g.suspicions = b.counter("lockd.gossip.suspicions", "{suspicion}",
		"Times a member was suspected after a failed probe.")
	g.failures = b.counter("lockd.gossip.failures", "{failure}", "Times a member was declared failed.")
	g.refutations = b.counter("lockd.gossip.refutations", "{refutation}",
		"Times this node refuted a report that it was suspect or failed.")
}

func (g *gossipInstruments) observe(observer metric.Observer, gossip *membership.Gossip) {
	count := map[membership.Status]int64{membership.Alive: 0, membership.Failed: 0, membership.Left: 0}
	for _, m := range gossip.Members() {
		count[m.Status]++
	}
	for status, counts := range count {
		observer.ObserveInt64(g.members, counts,
			metric.WithAttributes(attribute.String("lockd.member.status", status.String())))
	}
	counts := gossip.Counts()
	observer.ObserveInt64(g.health, int64(gossip.Health()))
	observer.ObserveInt64(g.suspicions, int64(counts.Suspicions))
	observer.ObserveInt64(g.failures, int64(counts.Failures))
	observer.ObserveInt64(g.refutations, int64(counts.Refutations))
}

// observableBuilder creates observable instruments and collects the errors.
type observableBuilder struct {
	meter       metric.Meter
	instruments []metric.Observable
	errs        []error
}

func (b *observableBuilder) counter(name, unit, description string) metric.Int64ObservableCounter {
	c, err := b.meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(description))
	b.instruments, b.errs = append(b.instruments, c), append(b.errs, err)
	return c
}

func (b *observableBuilder) gauge(name, unit, description string) metric.Int64ObservableGauge {
	g, err := b.meter.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
	b.instruments, b.errs = append(b.instruments, g), append(b.errs, err)
	return g
}

// seconds creates a gauge for a duration.
func (b *observableBuilder) seconds(name, description string) metric.Float64ObservableGauge {
	g, err := b.meter.Float64ObservableGauge(name, metric.WithUnit("s"), metric.WithDescription(description))
	b.instruments, b.errs = append(b.instruments, g), append(b.errs, err)
	return g
}
