package metrics

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// jobInstruments reports the last run of each monitored lock. The lock table bounds their number.
type jobInstruments struct {
	lastSuccess metric.Float64ObservableGauge
	lastOutcome metric.Int64ObservableGauge
}

func (j *jobInstruments) create(b *observableBuilder) {
	j.lastSuccess = b.seconds("lockd.job.last_success.timestamp",
		"Unix time of a job's last success, or 0 if it has only failed (--job-prefixes). Same on every node.")
	j.lastOutcome = b.gauge("lockd.job.last_outcome", "",
		"1 for the outcome of a job's last run (--job-prefixes). Same on every node.")
}

func (j *jobInstruments) observe(observer metric.Observer, jobs []wire.Job) {
	for _, job := range jobs {
		if job.Status == locktypes.JobUnmonitored || job.Last.Token == 0 {
			continue
		}
		outcome := job.Last.Result.Outcome
		name := attribute.String("lockd.lock.name", job.Name)
		// A lock whose holders report no outcomes must not look like a job that never succeeds.
		if job.LastSuccess != 0 {
			seconds := float64(job.LastSuccess) / 1000
			observer.ObserveFloat64(j.lastSuccess, seconds, metric.WithAttributes(name))
		} else if outcome.Unfinished() {
			observer.ObserveFloat64(j.lastSuccess, 0, metric.WithAttributes(name))
		}
		observer.ObserveInt64(j.lastOutcome, 1,
			metric.WithAttributes(name, attribute.String("lockd.outcome", outcome.String())))
	}
}
