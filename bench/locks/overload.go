package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// A spike trial has three periods, whose lengths are counted in steps.
const (
	warmupSteps   = 2
	spikeSteps    = 10
	recoverySteps = 10

	spikeEnd = warmupSteps + spikeSteps
	// spikeMiddle starts the measurement window. Before it, queues still absorb the excess.
	spikeMiddle = warmupSteps + spikeSteps/2
)

const (
	overloadClients    = 20
	capacityGoroutines = 16  // closed loops per client while the capacity is measured
	normalLoad         = 0.5 // load before and after a spike, as a multiple of the capacity
	timelineLoad       = 2   // the spike that the chart shows over time
)

// overloadBenchmark measures the capacity of each system, and then offers it multiples of that
// rate.
type overloadBenchmark struct {
	step  time.Duration
	loads []float64 // heights of the spikes, as multiples of the capacity
	// serverCPUs is the CPU limit of a whole cluster. A request costs the generator about as much
	// as it costs three lockd nodes. Without a limit, a higher load would take CPU time from the
	// nodes, and the generator would fall behind before they do.
	serverCPUs float64

	capacities map[string]float64 // pairs per second, by system
	spikes     map[string][]spike // by system, in the order of loads
}

func newOverloadBenchmark(quick bool) *overloadBenchmark {
	b := &overloadBenchmark{
		step:       time.Second,
		loads:      []float64{normalLoad, 1, 1.5, timelineLoad, 4},
		serverCPUs: 0.25,
		capacities: map[string]float64{},
		spikes:     map[string][]spike{},
	}
	if quick {
		b.step, b.loads = time.Second/2, []float64{normalLoad, timelineLoad}
	}
	return b
}

// run measures the systems of p. It writes a table to out and a chart to file.
func (b *overloadBenchmark) run(ctx context.Context, p plan, file string, out, progress io.Writer) error {
	p.rounds = 1
	p.timeout = trialTimeout
	p.isolate = true
	p.trials = []trial{{name: "capacity", run: b.throttled(b.capacityTrial)}}
	for _, load := range b.loads {
		p.trials = append(p.trials, trial{name: fmt.Sprint("spike-", load), run: b.throttled(b.spikeTrial(load))})
	}
	host := rig.ThisHost(comparedModules...)
	all, err := p.run(ctx, progress)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%v; spikes of %v; %g CPUs per cluster\n", host, spikeSteps*b.step, b.serverCPUs)
	b.print(out, p.systems)
	report{Measurements: all}.printFailures(out)
	if slices.ContainsFunc(all, func(m measurement) bool { return m.Metrics == nil }) {
		return errFailed
	}
	if err := b.picture(p.systems).WriteFile(file); err != nil {
		return fmt.Errorf("write chart %s: %w", file, err)
	}
	return nil
}

// throttled returns a trial that calls run while the cluster's CPU time is limited.
func (b *overloadBenchmark) throttled(run trialFunc) trialFunc {
	return func(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
		ctx, cancel := context.WithCancel(ctx)
		done := make(chan error, 1)
		go func() { done <- c.Throttle(ctx, b.serverCPUs) }()
		m, err := run(ctx, c, s, j)
		cancel()
		return m, errors.Join(err, <-done)
	}
}

func (b *overloadBenchmark) capacityTrial(ctx context.Context, _ *cluster, _ scale, j job) (metrics, error) {
	j.Workload = "names"
	j.Clients = overloadClients
	j.Goroutines = capacityGoroutines
	j.Warmup = warmupSteps * b.step
	j.Window = spikeSteps * b.step
	j.MinPairs = 1
	m, err := measurePairs(ctx, j)
	b.capacities[j.System] = m["rate"]
	return m, err
}

func (b *overloadBenchmark) spikeTrial(load float64) trialFunc {
	return func(ctx context.Context, c *cluster, _ scale, j job) (metrics, error) {
		capacity := b.capacities[j.System]
		if capacity == 0 {
			return nil, errors.New("capacity was not measured")
		}
		j.Workload, j.Clients = "spike", overloadClients
		j.Warmup, j.Window = spikeMiddle*b.step, (spikeEnd-spikeMiddle)*b.step
		j.Schedule = arrivalSchedule{Step: b.step, Rates: slices.Concat(
			slices.Repeat([]float64{normalLoad * capacity}, warmupSteps),
			slices.Repeat([]float64{load * capacity}, spikeSteps),
			slices.Repeat([]float64{normalLoad * capacity}, recoverySteps))}
		st, err := runJob(ctx, j)
		if err := errors.Join(err, c.CheckAlive()); err != nil {
			return nil, err
		}
		s := spike{stats: st, load: load, capacity: capacity}
		b.spikes[j.System] = append(b.spikes[j.System], s)
		return metrics{
			"offered": s.offered(), "granted": s.granted(),
			"server-cpus": st.ServerCPU.Seconds() / st.Window.Seconds(),
			"client-cpus": st.ClientCPU.Seconds() / st.Window.Seconds(),
		}, nil
	}
}

// spike is the result of one spike trial.
type spike struct {
	stats
	load     float64 // scheduled rate, as a multiple of capacity
	capacity float64 // pairs per second
}

func (s spike) offered() float64 { return mean(s.Timeline.Offered[spikeMiddle:spikeEnd]) }
func (s spike) granted() float64 { return mean(s.Timeline.Granted[spikeMiddle:spikeEnd]) }

// recovery returns the number of steps from the end of the spike until three consecutive steps each
// grant 90% of the normal load. It returns false if there are no such steps.
func (s spike) recovery() (steps int, ok bool) {
	const stableSteps, minShare = 3, 0.9
	after := s.Timeline.Granted[spikeEnd:]
	for i := range len(after) - stableSteps + 1 {
		if slices.Min(after[i:i+stableSteps]) >= minShare*normalLoad*s.capacity {
			return i, true
		}
	}
	return 0, false
}

func mean(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
