package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

const (
	// acquireTimeout is the deadline of each request of the spike workload.
	acquireTimeout = 2 * time.Second
	// maxLag is the delay after which the generator skips a request. Without that limit, a
	// generator that falls behind would continue a spike into the recovery period.
	maxLag = 250 * time.Millisecond
)

// arrivalSchedule describes arrivals that do not depend on the responses.
type arrivalSchedule struct {
	Step  time.Duration
	Rates []float64 // requests per second in each step
}

// timeline holds the measured rates per second in each step of a schedule.
type timeline struct{ Offered, Granted []float64 }

// runSpike acquires and releases new names according to j.Schedule. It measures resource usage
// during the job's window. The sessions stay open, because the cluster may still be overloaded.
func runSpike(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (st stats, err error) {
	// Each garbage collection scans the stacks of all pending requests, so the generator trades
	// memory for CPU time.
	const gcPercent, memoryLimit = 400, 2 << 30
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryLimit)
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	if err := ready(st); err != nil {
		return st, err
	}
	var wg sync.WaitGroup
	from := time.Now().Add(j.Warmup)
	wg.Go(func() { st, err = measureUsage(ctx, j, from, from.Add(j.Window), func() {}) })
	measured := j.Schedule.offer(ctx, sessions)
	wg.Wait()
	st.Timeline, st.LostSessions = measured, countLost(sessions)
	return st, errors.Join(err, context.Cause(ctx))
}

// offer starts a pair for each arrival, and cancels the unfinished pairs at the end of the
// schedule. A grant counts only if it arrives within acquireTimeout.
func (s arrivalSchedule) offer(ctx context.Context, sessions []session) timeline {
	ctx, cancel := context.WithCancel(ctx)
	t := timeline{Offered: make([]float64, len(s.Rates)), Granted: make([]float64, len(s.Rates))}
	start := time.Now()
	var mu sync.Mutex // guards t
	count := func(rates []float64) {
		mu.Lock()
		defer mu.Unlock()
		if step := int(time.Since(start) / s.Step); step < len(rates) {
			rates[step] += 1 / s.Step.Seconds()
		}
	}
	var wg sync.WaitGroup
	s.forEachArrival(ctx, start, func(i int) {
		wg.Go(func() {
			count(t.Offered)
			deadline := time.Now().Add(acquireTimeout)
			acquireCtx, cancel := context.WithDeadline(ctx, deadline)
			unlock, err := sessions[i%len(sessions)].lock(acquireCtx, fmt.Sprintf("spike/%010d", i), nil)
			cancel()
			if err != nil {
				return
			}
			if time.Now().Before(deadline) {
				count(t.Granted)
			}
			_ = unlock(ctx) // an overloaded system may reject it, and the name is not used again
		})
	})
	cancel()
	wg.Wait()
	return t
}

// forEachArrival calls arrive with consecutive numbers, at even intervals within each step. It
// returns at the end of the schedule, or when ctx is canceled.
func (s arrivalSchedule) forEachArrival(ctx context.Context, start time.Time, arrive func(i int)) {
	next := 0
	for _, rate := range s.Rates {
		n := int(rate * s.Step.Seconds())
		for i := range n {
			// The arrivals of one millisecond share a timer.
			offset := (s.Step * time.Duration(i) / time.Duration(n)).Truncate(time.Millisecond)
			lag := time.Since(start) - offset
			if lag > maxLag {
				continue
			}
			if lag < 0 {
				if err := rig.Sleep(ctx, -lag); err != nil {
					return
				}
			}
			arrive(next)
			next++
		}
		start = start.Add(s.Step)
	}
	_ = rig.Sleep(ctx, time.Until(start)) // the caller reports the context's cause
}
