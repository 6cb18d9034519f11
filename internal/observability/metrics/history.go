package metrics

import (
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/storage/historystore"
)

// historyInstruments reports the state of the durable history.
type historyInstruments struct {
	size                                metric.Int64ObservableGauge
	records, dropped, skipped, failures metric.Int64ObservableCounter
}

func (h *historyInstruments) create(b *observableBuilder) {
	h.size = b.gauge("lockd.history.size", "By", "Size of the lock history files (--history-max-size).")
	h.records = b.counter("lockd.history.records", "{record}", "Ended holds and failed waits added to the history.")
	h.dropped = b.counter("lockd.history.dropped", "{record}",
		"History records lost because the disk was slow, full or failing.")
	h.skipped = b.counter("lockd.history.skipped", "{record}",
		"History records omitted because the node was catching up and could not determine their time.")
	h.failures = b.counter("lockd.history.errors", "{error}", "Failed history writes and corrupt history files.")
}

func (h *historyInstruments) observe(observer metric.Observer, stats historystore.Stats) {
	observer.ObserveInt64(h.size, stats.Bytes)
	observer.ObserveInt64(h.records, int64(stats.Recorded))
	observer.ObserveInt64(h.dropped, int64(stats.Overflowed))
	observer.ObserveInt64(h.skipped, int64(stats.Untimed))
	observer.ObserveInt64(h.failures, int64(stats.Errors))
}
