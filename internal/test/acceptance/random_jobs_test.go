package acceptance

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/lockd"
)

var jobPrefixes = []string{"a/x", "b/"}

// jobState contains the metrics of one job.
type jobState struct {
	outcome     string
	lastSuccess int64 // Unix time in milliseconds, or 0.
}

// monitorJobs configures a node to export the job metrics. The node drops all other metrics, which
// would slow the test down.
func (w *workload) monitorJobs(node int, c *lockd.Config) {
	onlyJobs := func(i sdkmetric.Instrument) (sdkmetric.Stream, bool) {
		return sdkmetric.Stream{Name: i.Name, Aggregation: sdkmetric.AggregationDrop{}},
			!strings.HasPrefix(i.Name, "lockd.job.last_")
	}
	w.metrics[node] = sdkmetric.NewManualReader()
	c.JobPrefixes = jobPrefixes
	c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(w.metrics[node]), sdkmetric.WithView(onlyJobs))
}

// checkJobRun checks that an exclusive hold that has ended is the last run of its job, unless the
// same entry has ended a later one. Other holds can overlap; the reference model covers them.
func (o *oracle) checkJobRun(g *grant, name string) {
	hasPrefix := slices.ContainsFunc(jobPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	hasPrefix = hasPrefix && !strings.HasPrefix(name, poolName) // A request for a pool does not create a job.
	continues := g.endReason == client.EndHandedOver && g.result.Outcome == client.OutcomeUnknown
	j := o.job(name)
	if !hasPrefix || j.wasForgotten || j.hasLateReport || g.mode != client.ModeExclusive || continues {
		return
	}
	if j.hasRuns && (!g.run.hasPeriod() || g.finalResult().Outcome == client.OutcomeUnknown) {
		return // This may not be a run; the reference model covers the rule.
	}
	var job locktable.JobDetails
	for row := range o.table.JobTable() {
		if row.Name == name {
			job = row
		}
	}
	// Without a report, the outcome follows from the end of the work. A break or a release can give
	// a retained hold another end reason later.
	hasResult := job.Last.Result == g.finalResult()
	if g.endedRetained && g.result == (client.Result{}) {
		hasResult = job.Outcome == client.OutcomeUnknown || job.Outcome == client.OutcomeInterrupted
	}
	hasTime := job.Outcome != client.OutcomeSucceeded || job.LastSuccess.Equal(g.receivedAt)
	if job.Last.Token < g.token || (job.Last.Token == g.token && (!hasResult || !hasTime)) {
		o.w.fail("job table", name, "token %d ended with %+v, but the job is %+v", g.token, g.finalResult(), job)
	}
	if !job.LastSuccess.IsZero() && !o.hasSucceededAt(name, job.LastSuccess) {
		o.w.fail("job table", name, "no hold succeeded at the last success of %+v", job)
	}
}

// hasSucceededAt reports whether a node received a success for the named lock at the given time.
func (o *oracle) hasSucceededAt(name string, at time.Time) bool {
	for _, g := range o.grants {
		if g.result.Outcome == client.OutcomeSucceeded && g.receivedAt.Equal(at) && slices.Contains(g.names, name) {
			return true
		}
	}
	return false
}

// checkJobMetrics checks that every node exports the last run of each job. All holds must have
// ended.
func (w *workload) checkJobMetrics(ctx context.Context, situation string) {
	for node, reader := range w.metrics {
		w.eventually(ctx, "job metrics", func() string {
			got, err := collectJobs(ctx, reader)
			if err != nil {
				return err.Error()
			}
			return w.oracle.describeWrongJob(node, got, situation)
		})
	}
}

func (o *oracle) describeWrongJob(node int, got map[string]jobState, situation string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	want := map[string]jobState{}
	for job := range o.table.Jobs() {
		want[job.Name] = jobState{job.Outcome.String(), max(job.LastSuccess.UnixMilli(), 0)}
		o.w.countIf(!job.LastSuccess.IsZero(), situation)
	}
	if !maps.Equal(got, want) {
		return fmt.Sprintf("%s: n%d exports %+v, want %+v", situation, node+1, got, want)
	}
	return ""
}

func collectJobs(ctx context.Context, reader sdkmetric.Reader) (map[string]jobState, error) {
	var data metricdata.ResourceMetrics
	if err := reader.Collect(ctx, &data); err != nil {
		return nil, err
	}
	label := func(set attribute.Set, key attribute.Key) string {
		value, _ := set.Value(key)
		return value.AsString()
	}
	jobs := map[string]jobState{}
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			outcomes, _ := m.Data.(metricdata.Gauge[int64])
			for _, p := range outcomes.DataPoints {
				name := label(p.Attributes, "lockd.lock.name")
				// A second series for the same job makes the outcome invalid.
				jobs[name] = jobState{jobs[name].outcome + label(p.Attributes, "lockd.outcome"), jobs[name].lastSuccess}
			}
			successes, _ := m.Data.(metricdata.Gauge[float64])
			for _, p := range successes.DataPoints {
				name := label(p.Attributes, "lockd.lock.name")
				jobs[name] = jobState{jobs[name].outcome, int64(math.Round(p.Value * 1000))}
			}
		}
	}
	return jobs, nil
}
