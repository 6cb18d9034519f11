package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

func contendedLockName(i int) string { return fmt.Sprintf("contended/%d", i) }

// runHolders acquires one lock per client and holds the locks until the worker stops.
func runHolders(ctx context.Context, j job, ready func(stats) error, stop <-chan struct{}) (st stats, err error) {
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	for i, s := range sessions {
		if _, err := s.lock(ctx, contendedLockName(i), nil); err != nil {
			return st, fmt.Errorf("lock: %w", err)
		}
	}
	st.HeldLocks = len(sessions)
	if err := ready(st); err != nil {
		return st, err
	}
	<-stop
	runtime.KeepAlive(sessions) // as in runHold
	return st, nil
}

// runWaiters queues each client for one of the locks that runHolders holds, and records when the
// locks are granted.
func runWaiters(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (st stats, err error) {
	const enqueueDelay = 500 * time.Millisecond // enough time for all clients to enqueue
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	st.Attempts = make([]attempt, len(sessions))
	done := make(chan error, 1)
	go func() {
		done <- inParallel(ctx, len(sessions), len(sessions), func(ctx context.Context, i int) error {
			a := &st.Attempts[i]
			a.Start = time.Now()
			_, err := sessions[i].lock(ctx, contendedLockName(i), nil)
			a.GrantedAt = time.Now()
			return err
		})
	}()
	if err := rig.Sleep(ctx, enqueueDelay); err != nil {
		return st, err
	}
	if err := ready(stats{}); err != nil {
		return st, err
	}
	if err := <-done; err != nil {
		return st, err
	}
	return st, closeAll(ctx, sessions)
}

// runOpenLoop acquires and releases new locks at a fixed rate until it is stopped. It uses the
// clients in round-robin order and does not wait for earlier attempts. An attempt fails if the
// acquire or the release returns an error or times out.
func runOpenLoop(ctx context.Context, j job, ready func(stats) error, stop <-chan struct{}) (st stats, err error) {
	const interval, timeout = 10 * time.Millisecond, 10 * time.Second
	sessions, err := connectAll(ctx, j, false)
	if err != nil {
		return st, err
	}
	if err := ready(st); err != nil {
		return st, err
	}
	var wg sync.WaitGroup
	var mu sync.Mutex // guards st.Attempts
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for i := 0; ; i++ {
		select {
		case <-stop:
			wg.Wait()
			return st, nil
		case <-ctx.Done():
			return st, context.Cause(ctx)
		case <-ticker.C:
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeoutCause(ctx, timeout, errors.New("request timed out"))
			defer cancel()
			a := acquireRelease(ctx, sessions[i%len(sessions)], fmt.Sprintf("open-loop/%d", i))
			mu.Lock()
			defer mu.Unlock()
			st.Attempts = append(st.Attempts, a)
		})
	}
}

func acquireRelease(ctx context.Context, s session, name string) (a attempt) {
	a.Start = time.Now()
	unlock, err := s.lock(ctx, name, nil)
	if err != nil {
		a.Error = "lock: " + err.Error()
		return a
	}
	a.GrantedAt = time.Now()
	if err := unlock(ctx); err != nil {
		a.Error = "unlock: " + err.Error()
	}
	return a
}
