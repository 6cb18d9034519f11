package acceptance

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/lockd/lockd/client/go"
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
			!strings.HasPrefix(i.Name, "lockd.job.")
	}
	w.metrics[node] = sdkmetric.NewManualReader()
	c.JobPrefixes = jobPrefixes
	c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(w.metrics[node]), sdkmetric.WithView(onlyJobs))
}

// recordJobRun records the end of a hold for one of its names.
func (o *oracle) recordJobRun(g *grant, name string) {
	hasPrefix := slices.ContainsFunc(jobPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	if !hasPrefix || o.w.useOldVersion {
		return
	}
	job, outcome := o.jobs[name], g.finalResult().Outcome
	if g.mode == client.ModeExclusive {
		wasLost := client.Result{}.After(g.endReason).Outcome.Unfinished()
		o.isPinned[name] = outcome.Unfinished() || wasLost
	} else if o.isPinned[name] {
		return
	}
	// A lock becomes a job with its first Acquire, so one that has only had keys may not be a job.
	o.isJob[name] = o.isJob[name] || !g.isKey
	job.outcome = outcome.String()
	if outcome == client.OutcomeSucceeded {
		job.lastSuccess = max(job.lastSuccess, g.receivedAt.UnixMilli())
	}
	o.jobs[name] = job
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
	for name, job := range got {
		if job != o.jobs[name] {
			return fmt.Sprintf("%s: n%d exports %+v for %s, want %+v", situation, node+1, job, name, o.jobs[name])
		}
		o.w.countIf(job.lastSuccess != 0, situation)
	}
	for name, want := range o.jobs {
		if _, ok := got[name]; !ok && o.isJob[name] {
			return fmt.Sprintf("%s: n%d exports nothing for %s, want %+v", situation, node+1, name, want)
		}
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
