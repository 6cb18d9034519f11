package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// connectAll opens the job's sessions, rotating the endpoint list for each session. If pinned is
// set, each session is configured with only its first endpoint. A lockd client still moves to the
// leader, whereas an etcd client stays on its node.
func connectAll(ctx context.Context, j job, pinned bool) ([]session, error) {
	const concurrency = 32
	s, err := systemByName(j.System)
	if err != nil {
		return nil, err
	}
	if j.OverHTTP {
		s.connect = s.connectHTTP
	}
	sessions := make([]session, j.Clients)
	err = inParallel(ctx, concurrency, len(sessions), func(ctx context.Context, i int) (err error) {
		first := i % len(j.Endpoints)
		endpoints := slices.Concat(j.Endpoints[first:], j.Endpoints[:first])
		if pinned {
			endpoints = endpoints[:1]
		}
		sessions[i], err = s.connect(ctx, endpoints, j.TTL)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	return sessions, nil
}

// inParallel calls f for each i in [0, n), with at most concurrency calls in flight. It stops at
// the first error.
func inParallel(ctx context.Context, concurrency, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	var next atomic.Int64
	for range min(concurrency, n) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(ctx, i); err != nil {
					cancel(fmt.Errorf("item %d: %w", i, err))
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// closeAll closes the sessions, with a timeout in case the cluster has been killed.
func closeAll(ctx context.Context, sessions []session) error {
	const concurrency, timeout = 64, 20 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return inParallel(ctx, concurrency, len(sessions),
		func(ctx context.Context, i int) error { return sessions[i].Close(ctx) })
}

// runPairs measures the rate at which clients acquire and release uncontended locks.
func runPairs(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (stats, error) {
	names := make([]string, j.Clients*max(1, j.Goroutines))
	for i := range names {
		names[i] = fmt.Sprintf("pairs/%010d", i)
	}
	return closedLoop(ctx, j, ready, func(i int) string { return names[i] }, func() error { return nil })
}

// runQueue measures the handover rate of a single contended lock and verifies mutual exclusion.
func runQueue(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (stats, error) {
	var holders atomic.Int32
	return closedLoop(ctx, j, ready, func(int) string { return "queue/one" }, func() error {
		defer holders.Add(-1)
		if n := holders.Add(1); n != 1 {
			return fmt.Errorf("%d clients hold the lock concurrently", n)
		}
		return nil
	})
}

// loop runs clients that acquire and release locks in a closed loop.
type loop struct {
	sessions  []session
	value     []byte
	name      func(client int) string // called for each pair
	whileHeld func() error            // called while a lock is held

	start                  time.Time
	windowStart, windowEnd time.Duration     // measurement window, relative to start
	latencies              [][]time.Duration // one slice per goroutine
	missingPairs           atomic.Int64      // pairs that must still complete before the window can end
}

func closedLoop(
	ctx context.Context, j job, ready func(stats) error, name func(int) string, whileHeld func() error,
) (st stats, err error) {
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	l := &loop{
		sessions:    sessions,
		value:       make([]byte, j.ValueSize),
		name:        name,
		whileHeld:   whileHeld,
		windowStart: j.Warmup,
		windowEnd:   j.Warmup + j.Window,
		latencies:   make([][]time.Duration, len(sessions)*max(1, j.Goroutines)),
	}
	if err := ready(st); err != nil {
		return st, err
	}
	if st, err = l.run(ctx, j); err != nil {
		return st, err
	}
	return st, closeAll(ctx, sessions)
}

// run runs all clients until the measurement window ends.
func (l *loop) run(ctx context.Context, j job) (st stats, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	l.missingPairs.Store(int64(j.MinPairs))
	l.start = time.Now()
	for i := range l.latencies {
		wg.Go(func() {
			if err := l.runClient(ctx, i); err != nil {
				cancel(fmt.Errorf("client %d: %w", i, err))
			}
		})
	}
	st, err = measureUsage(ctx, j, l.start.Add(l.windowStart), l.start.Add(l.windowEnd), func() {
		if l.missingPairs.Load() > 0 {
			wg.Wait()
		}
	})
	wg.Wait()
	if err = errors.Join(err, context.Cause(ctx)); err != nil {
		return st, err
	}
	var all []time.Duration
	for _, latencies := range l.latencies {
		st.Grants = append(st.Grants, uint64(len(latencies)))
		all = append(all, latencies...)
	}
	if len(all) == 0 {
		return st, errors.New("no acquire-release pair completed during the window")
	}
	st.setPercentiles(all)
	return st, nil
}

// setPercentiles sorts latencies, which must not be empty, and sets P50 and P99.
func (st *stats) setPercentiles(latencies []time.Duration) {
	slices.Sort(latencies)
	st.P50, st.P99 = latencies[len(latencies)/2], latencies[len(latencies)*99/100]
}

func (l *loop) runClient(ctx context.Context, i int) error {
	for {
		name := l.name(i)
		start := time.Since(l.start)
		unlock, err := l.sessions[i%len(l.sessions)].lock(ctx, name, l.value)
		if err != nil {
			return fmt.Errorf("lock: %w", err)
		}
		err = l.whileHeld()
		if e := unlock(ctx); e != nil {
			err = errors.Join(err, fmt.Errorf("unlock: %w", e))
		}
		if err != nil {
			return err
		}
		end := time.Since(l.start)
		if end >= l.windowEnd && l.missingPairs.Load() <= 0 {
			return nil
		}
		if end >= l.windowStart {
			l.latencies[i] = append(l.latencies[i], end-start)
			if l.missingPairs.Load() > 0 { // avoids contended writes in a benchmark
				l.missingPairs.Add(-1)
			}
		}
	}
}

// measureUsage measures resource usage between from and to, and records any requested profiles.
// The window continues after to for as long as extend blocks.
func measureUsage(ctx context.Context, j job, from, to time.Time, extend func()) (st stats, err error) {
	if err := rig.Sleep(ctx, time.Until(from)); err != nil {
		return st, nil // the caller reports the context's cause
	}
	wait := j.Profile.record(ctx, j.Pprof, j.Window)
	defer func() { err = errors.Join(err, wait()) }()
	before, err := readUsage(j.ServerPIDs)
	if err != nil {
		return st, err
	}
	start := time.Now()
	if err := rig.Sleep(ctx, time.Until(to)); err != nil {
		return st, nil
	}
	extend()
	st.Window = time.Since(start)
	after, err := readUsage(j.ServerPIDs)
	st.ContextSwitches = after.switches - before.switches
	st.ServerCPU = after.servers - before.servers
	st.ClientCPU = after.clients - before.clients
	st.OtherCPU = max(0, after.others-before.others)
	return st, err
}

// usage holds cumulative CPU times and context switches.
type usage struct {
	servers, clients, others time.Duration // CPU time of each group of processes
	switches                 int64         // context switches in the servers
}

// readUsage returns the cumulative usage of the servers, of this process, and of the rest of the
// machine.
func readUsage(servers []int) (u usage, err error) {
	if u.servers, err = rig.ProcessTime(servers...); err != nil {
		return u, err
	}
	if u.clients, err = rig.ProcessTime(os.Getpid()); err != nil {
		return u, err
	}
	if u.switches, err = rig.ContextSwitches(servers...); err != nil {
		return u, err
	}
	all, err := rig.MachineTime()
	u.others = all - u.clients - u.servers
	return u, err
}

// runIdle measures the servers' CPU usage for idle sessions and counts the sessions that are lost.
// If j.ThenHold is set, each session then acquires one lock, and the measurement is repeated. The
// sessions stay open, so they end when the worker exits.
func runIdle(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (st stats, err error) {
	const concurrency = 32
	sessions, err := connectAll(ctx, j, true)
	if err != nil {
		return st, err
	}
	if err := ready(st); err != nil {
		return st, err
	}
	st, err = measureIdle(ctx, j, sessions)
	if err != nil || !j.ThenHold {
		return st, err
	}
	// Lost sessions cannot acquire locks. They are counted again in the second window.
	err = inParallel(ctx, concurrency, len(sessions), func(ctx context.Context, i int) error {
		if _, err := sessions[i].lock(ctx, heldName(i), nil); err != nil && sessions[i].Alive() {
			return err
		}
		return nil
	})
	if err != nil {
		return st, fmt.Errorf("acquire one lock per session: %w", err)
	}
	j.Profile.Name += "-holding"
	holding, err := measureIdle(ctx, j, sessions)
	st.Holding = &holding
	return st, err
}

// measureIdle waits for the warmup, measures one window, and counts the sessions that have ended.
func measureIdle(ctx context.Context, j job, sessions []session) (stats, error) {
	s, err := systemByName(j.System)
	if err != nil {
		return stats{}, err
	}
	j.Window = s.idleWindow(j.Window, j.TTL)
	from := time.Now().Add(j.Warmup)
	st, err := measureUsage(ctx, j, from, from.Add(j.Window), func() {})
	st.LostSessions = countLost(sessions)
	return st, errors.Join(err, context.Cause(ctx))
}

func countLost(sessions []session) (n int) {
	for _, s := range sessions {
		if !s.Alive() {
			n++
		}
	}
	return n
}
