package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// sharedGoroutines is the number of goroutines in sharedTrial.
const sharedGoroutines = 256

// sharedTrial measures many goroutines that share one client. A lockd or etcd client has one
// session. A Redlock client has up to one connection per goroutine to each server.
func sharedTrial(ctx context.Context, _ *cluster, _ scale, j job) (metrics, error) {
	j.Clients, j.Goroutines = 1, sharedGoroutines
	m, err := measurePairs(ctx, j)
	return metrics{
		"shared-rate": m["rate"], "shared-p99": m["p99"], "shared-cpu": m["cpu"], "shared-clients": m["own"],
	}, err
}

// lightTrial measures the latency of a light client, first on an idle cluster and then while
// heavy clients keep many requests in flight. The light client has its own process. Otherwise its
// latency would include the time that it waits behind the heavy clients in the Go scheduler.
func lightTrial(ctx context.Context, _ *cluster, s scale, j job) (_ metrics, err error) {
	// The heavy clients continue for longer, so that the last samples are also taken under load.
	const overlap = 500 * time.Millisecond
	const minWarmup = time.Second // time for the queues to fill
	heavyJob := j
	heavyJob.Workload = "pairs"
	heavyJob.Clients = 10
	heavyJob.Goroutines = s.Pipeline
	heavyJob.Warmup, heavyJob.Window = max(j.Warmup, minWarmup), j.Window+overlap
	j.Clients, j.Profile = 1, profile{}

	// The idle latency is that of back-to-back pairs. With pauses between the pairs, the CPUs would
	// enter idle states, and the time to wake them would inflate the baseline.
	j.Workload = "pairs"
	idle, err := runJob(ctx, j)
	if err != nil {
		return nil, fmt.Errorf("measure idle latency: %w", err)
	}
	j.Workload, j.Warmup = "light", heavyJob.Warmup
	light, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, light.kill()) }()
	heavy, _, err := startWorker(ctx, heavyJob)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, heavy.kill()) }()
	loaded, err := light.finish()
	if err != nil {
		return nil, fmt.Errorf("light client: %w", err)
	}
	load, err := heavy.next()
	if err != nil {
		return nil, fmt.Errorf("heavy clients: %w", err)
	}
	return metrics{
		"light-idle":  millis(idle.P50),
		"light-p50":   millis(loaded.P50),
		"light-p99":   millis(loaded.P99),
		"light-ratio": float64(loaded.P50) / float64(idle.P50),
		"heavy-rate":  total(load.Grants) / load.Window.Seconds(),
	}, nil
}

// runLight opens a session, and measures its latency once stop is closed.
func runLight(ctx context.Context, j job, ready func(stats) error, stop <-chan struct{}) (st stats, err error) {
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	if err := ready(st); err != nil {
		return st, err
	}
	<-stop
	if st, err = sampleLatency(ctx, sessions[0], j); err != nil {
		return st, err
	}
	return st, closeAll(ctx, sessions)
}

// sampleLatency starts a pair at a fixed interval, even if earlier pairs are still in flight. A
// closed loop would take most of its samples during brief gaps in the load, which hides the
// queueing delay from the median (coordinated omission).
func sampleLatency(ctx context.Context, s session, j job) (st stats, err error) {
	const interval = 10 * time.Millisecond
	n := int((j.Warmup + j.Window) / interval)
	latencies, errs := make([]time.Duration, n), make([]error, n)
	var wg sync.WaitGroup
	start := time.Now()
	for i := range n {
		if err = rig.Sleep(ctx, time.Until(start.Add(time.Duration(i)*interval))); err != nil {
			break
		}
		wg.Go(func() {
			a := acquireRelease(ctx, s, fmt.Sprintf("light/%010d", i))
			latencies[i] = time.Since(a.Start)
			if a.Error != "" {
				errs[i] = errors.New(a.Error)
			}
		})
	}
	wg.Wait()
	st.setPercentiles(latencies[j.Warmup/interval:])
	return st, cmp.Or(err, cmp.Or(errs...))
}
