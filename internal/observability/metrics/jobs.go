package metrics

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// jobInstruments reports the job table, whose capacity bounds the number of series.
type jobInstruments struct {
	lastSuccess, due, missed  metric.Float64ObservableGauge
	lastOutcome, status, free metric.Int64ObservableGauge
}

func (j *jobInstruments) create(b *observableBuilder) {
	j.lastSuccess = b.seconds("lockd.job.last_success.timestamp",
		"Unix time of a job's last success, or 0 if it has only failed. Same on every node.")
	j.due = b.seconds("lockd.job.due.timestamp",
		"Unix time after which a job is overdue, or hung if it is running.")
	j.missed = b.seconds("lockd.job.missed.timestamp",
		"Unix time at which a job's last period without a success ended.")
	j.lastOutcome = b.gauge("lockd.job.last_outcome", "", "1 for the outcome of a job's last run. Same on every node.")
	j.status = b.gauge("lockd.job.status", "", "1 for the status and the schedule of a job, as in lockd jobs.")
	j.free = b.gauge("lockd.job.table.free", "{job}", "Jobs that fit before the table is full. Same on every node.")
}

func (j *jobInstruments) observe(observer metric.Observer, jobs []wire.Job) {
	for i := range jobs {
		if jobs[i].Status != locktypes.JobUnmonitored {
			j.observeJob(observer, &jobs[i])
		}
	}
}

func (j *jobInstruments) observeJob(observer metric.Observer, job *wire.Job) {
	name := attribute.String("lockd.lock.name", job.Name)
	status := []attribute.KeyValue{name, attribute.String("lockd.status", job.Status.String())}
	if job.Schedule != "" { // a separate metric would add a series to every job
		status = append(status, attribute.String("lockd.schedule", job.Schedule))
	}
	observer.ObserveInt64(j.status, 1, withAttrs(status...))
	byName := withAttrs(name)
	if job.Due != 0 {
		observer.ObserveFloat64(j.due, float64(job.Due)/1000, byName)
	}
	if job.Missed != 0 {
		observer.ObserveFloat64(j.missed, float64(job.Missed)/1000, byName)
	}
	if job.Last.Token == 0 {
		return
	}
	outcome := job.Last.Result.Outcome
	// A lock whose holders report no outcomes must not look like a job that never succeeds.
	if job.LastSuccess != 0 || outcome.Unfinished() {
		observer.ObserveFloat64(j.lastSuccess, float64(job.LastSuccess)/1000, byName)
	}
	observer.ObserveInt64(j.lastOutcome, 1, withAttrs(name, attribute.String("lockd.outcome", outcome.String())))
}
