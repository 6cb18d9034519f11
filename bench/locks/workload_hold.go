package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// heldName returns the 16-byte name of held lock i.
func heldName(i int) string { return fmt.Sprintf("held/%011d", i) }

// runHold acquires j.Locks locks, reports the servers' memory growth, and holds the locks until it
// is stopped.
func runHold(ctx context.Context, j job, ready func(stats) error, stop <-chan struct{}) (st stats, err error) {
	const concurrency = 512
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	before, peakBefore, err := serverRSS(ctx, j)
	if err != nil {
		return st, err
	}
	err = inParallel(ctx, concurrency, j.Locks, func(ctx context.Context, i int) error {
		_, err := sessions[i%len(sessions)].lock(ctx, heldName(i), nil)
		return err
	})
	if err != nil {
		return st, fmt.Errorf("acquire %d locks: %w", j.Locks, err)
	}
	after, peakAfter, err := serverRSS(ctx, j)
	if err != nil {
		return st, err
	}
	if err := j.Profile.fetchHeaps(ctx, j.Pprof); err != nil {
		return st, err
	}
	st.HeldLocks, st.RSS = j.Locks, after
	for i := range after {
		st.RSSGrowth = append(st.RSSGrowth, after[i]-before[i])
		st.PeakRSSGrowth = append(st.PeakRSSGrowth, peakAfter[i]-peakBefore[i])
	}
	if err := ready(st); err != nil {
		return st, err
	}
	<-stop
	runtime.KeepAlive(sessions) // the garbage collector closes unreachable connections
	return st, nil
}

// serverRSS returns the current and the peak resident set size of each server in bytes. It first
// forces a garbage collection and waits for the runtime to release unused memory.
func serverRSS(ctx context.Context, j job) (current, peak []int64, err error) {
	for _, address := range j.Pprof {
		if err := download(ctx, "http://"+address+"/debug/pprof/heap?gc=1", ""); err != nil {
			return nil, nil, fmt.Errorf("force garbage collection: %w", err)
		}
	}
	if err := rig.Sleep(ctx, j.Warmup); err != nil {
		return nil, nil, err
	}
	for _, pid := range j.ServerPIDs {
		n, err := rig.RSS(pid)
		if err != nil {
			return nil, nil, err
		}
		highest, err := rig.PeakRSS(pid)
		if err != nil {
			return nil, nil, err
		}
		current, peak = append(current, n), append(peak, highest)
	}
	return current, peak, nil
}

// runProbe measures when the service becomes available by retrying with new clients until one
// acquires a lock. It then verifies that a sample of the locks acquired by runHold is still held.
func runProbe(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (st stats, err error) {
	const retryDelay, sampleSize = 10 * time.Millisecond, 100
	if err := ready(st); err != nil {
		return st, err
	}
	s, err := systemByName(j.System)
	if err != nil {
		return st, err
	}
	var c session
	for a := (attempt{Start: time.Now()}); len(st.Attempts) == 0; {
		if c, err = probeOnce(ctx, s, j); err != nil {
			a.Error = err.Error()
			if err := rig.Sleep(ctx, retryDelay); err != nil {
				return st, fmt.Errorf("%w; last error: %s", err, a.Error)
			}
			continue
		}
		a.GrantedAt = time.Now()
		st.Attempts = append(st.Attempts, a)
	}
	for i := range min(sampleSize, j.Locks) {
		free, err := c.isFree(ctx, heldName(i*j.Locks/sampleSize))
		if err != nil {
			return st, fmt.Errorf("check held lock: %w", err)
		}
		if free {
			return st, fmt.Errorf("lock %s is no longer held", heldName(i*j.Locks/sampleSize))
		}
		st.HeldLocks++
	}
	return st, c.Close(ctx)
}

// probeOnce opens a session and acquires and releases a lock, all within one second. It returns the
// session on success.
func probeOnce(ctx context.Context, s system, j job) (session, error) {
	const timeout = time.Second
	probeCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := s.connect(probeCtx, j.Endpoints, j.TTL)
	if err != nil {
		return nil, err
	}
	unlock, err := c.lock(probeCtx, "probe", nil)
	if err == nil {
		err = unlock(probeCtx)
	}
	if err != nil {
		_ = c.Close(probeCtx) // best effort; the session is discarded
		return nil, err
	}
	return c, nil
}
