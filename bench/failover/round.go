package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

const (
	loadSessions = 4                      // sessions that generate load
	loadInterval = 5 * time.Millisecond   // pause between a session's attempts
	warmup       = 100 * time.Millisecond // minimum duration of load before the fault
	// jitter is the maximum random delay added to warmup. It spreads the faults over the heartbeat
	// interval.
	jitter = 60 * time.Millisecond
)

// result holds the measurements of one round. Grant latencies are measured from the fault.
type result struct {
	FirstGrant    time.Duration   // first grant to an attempt started after the fault; 0 if none
	SessionGrants []time.Duration // first such grant in each session that had one
	WaiterGrant   time.Duration   // grant to the queued waiter; 0 if none
	LostSessions  int             // sessions that ended unexpectedly
	Recovery      time.Duration   // time from the repair until all nodes caught up
}

// round injects one leader failure. Callers must call run and then finish, even if run fails.
type round struct {
	cluster *cluster
	fault   fault
	tracker *tracker
	prefix  string // lock name prefix, unique to this round

	sessions            []session // the load sessions, followed by a holder and a waiter
	load, probes, queue sync.WaitGroup

	faulted     chan struct{} // closed after the fault is injected
	stopped     chan struct{} // closed to stop new attempts
	markFaulted func()        // closes faulted; idempotent
	stop        func()        // closes stopped; idempotent

	faultTime   time.Time
	firstGrants []time.Time // first grant per load session; read after probes.Wait
	waiterGrant time.Time   // time of the waiter's grant; read after queue.Wait
	recovery    time.Duration
}

func newRound(c *cluster, f fault, tr *tracker, prefix string) *round {
	r := &round{
		cluster:     c,
		fault:       f,
		tracker:     tr,
		prefix:      prefix,
		firstGrants: make([]time.Time, loadSessions),
		faulted:     make(chan struct{}),
		stopped:     make(chan struct{}),
	}
	r.markFaulted, r.stop = sync.OnceFunc(func() { close(r.faulted) }), sync.OnceFunc(func() { close(r.stopped) })
	return r
}

// run injects the fault, repairs it, and waits until all nodes have caught up.
func (r *round) run(ctx context.Context) error {
	leader, oldTerm, err := r.cluster.waitStable(ctx)
	if err != nil {
		return err
	}
	if err := r.openSessions(ctx); err != nil {
		return err
	}
	if err := r.failLeader(ctx, leader); err != nil {
		return err
	}
	repairTime := time.Now()
	if err := r.fault.repair(ctx, r.cluster, leader); err != nil {
		return fmt.Errorf("repair fault: %w", err)
	}
	r.stop()
	_, newTerm, err := r.cluster.waitStable(ctx)
	if err == nil && newTerm <= oldTerm {
		err = fmt.Errorf("no election followed the failure of the leader of term %d", oldTerm)
	}
	r.recovery = time.Since(repairTime)
	return err
}

// finish waits for all attempts to complete, closes the sessions, and returns the result.
func (r *round) finish(ctx context.Context) (result, error) {
	r.stop()
	r.markFaulted()
	r.probes.Wait()
	r.queue.Wait()
	r.load.Wait()
	res := r.result()
	return res, r.closeSessions(ctx)
}

// openSessions opens the load sessions, the holder and the waiter.
func (r *round) openSessions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for range loadSessions + 2 {
		s, err := r.cluster.system.connect(ctx, r.cluster.dial(), r.cluster.endpoints())
		if err != nil {
			return fmt.Errorf("open session: %w", err)
		}
		r.sessions = append(r.sessions, s)
	}
	return nil
}

// closeSessions checks for leaked locks and closes the sessions.
func (r *round) closeSessions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var errs []error
	if len(r.sessions) > 0 {
		names, err := r.sessions[0].heldLocks(ctx, r.prefix)
		r.tracker.recordLeaked(names)
		errs = append(errs, err)
	}
	for _, s := range r.sessions {
		if err := s.Close(ctx); err != nil {
			errs = append(errs, fmt.Errorf("close session: %w", err))
		}
	}
	return errors.Join(errs...)
}

// failLeader starts the load and injects the fault. It returns when the sessions have received
// grants again or have timed out.
func (r *round) failLeader(ctx context.Context, leader *rig.Node) error {
	for i, s := range r.sessions[:loadSessions] {
		r.load.Go(func() { r.generateLoad(ctx, s, fmt.Sprintf("%s%d", r.prefix, i)) })
		r.probes.Go(func() { r.firstGrants[i] = r.probe(ctx, s, fmt.Sprintf("%sprobe-%d-", r.prefix, i)) })
	}
	if err := r.startWaiter(ctx, r.sessions[loadSessions], r.sessions[loadSessions+1]); err != nil {
		return err
	}
	if err := rig.Sleep(ctx, warmup+rand.N(jitter)); err != nil {
		return err
	}
	r.faultTime = time.Now()
	if err := r.fault.inject(r.cluster, leader); err != nil {
		return fmt.Errorf("inject fault: %w", err)
	}
	r.markFaulted()
	r.probes.Wait()
	r.waitForQueue()
	return context.Cause(ctx)
}

// waitForQueue waits briefly for the holder and the waiter to finish. The wait is bounded because a
// lost release blocks the waiter until it times out.
func (r *round) waitForQueue() {
	const maxWait = 1200 * time.Millisecond
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.queue.Wait()
	}()
	select {
	case <-done:
	case <-time.After(maxWait):
	}
}

// probe waits for the fault and then tries to acquire a new lock at fixed intervals, without
// waiting for earlier attempts. It returns the time of the first grant, or the zero time if there
// is none within requestTimeout.
func (r *round) probe(ctx context.Context, s session, prefix string) time.Time {
	const interval = 20 * time.Millisecond
	<-r.faulted
	granted := make(chan time.Time, 1)
	ticker, timeout := time.NewTicker(interval), time.After(requestTimeout)
	defer ticker.Stop()
	for i := 0; ; i++ {
		r.load.Go(func() {
			if grantedAt := r.tracker.acquireRelease(ctx, s.tryLock, fmt.Sprint(prefix, i), nil); !grantedAt.IsZero() {
				select {
				case granted <- grantedAt:
				default:
				}
			}
		})
		select {
		case grantedAt := <-granted:
			return grantedAt
		case <-ticker.C:
		case <-timeout:
			return time.Time{}
		case <-r.stopped:
			return time.Time{}
		case <-ctx.Done():
			return time.Time{}
		}
	}
}

// generateLoad repeatedly acquires and releases a lock until the round is stopped.
func (r *round) generateLoad(ctx context.Context, s session, name string) {
	for {
		r.tracker.acquireRelease(ctx, s.tryLock, name, nil)
		select {
		case <-r.stopped:
			return
		case <-ctx.Done():
			return
		case <-time.After(loadInterval):
		}
	}
}

// startWaiter makes holder acquire a lock and keep it until the fault is injected. It also queues
// waiter for the same lock.
func (r *round) startWaiter(ctx context.Context, holder, waiter session) error {
	name := r.prefix + "queue"
	held, failed := make(chan struct{}), make(chan struct{})
	r.queue.Go(func() {
		acquire := func(ctx context.Context, name string) (grant, error) {
			g, err := holder.lock(ctx, name)
			if err == nil {
				close(held)
			}
			return g, err
		}
		if r.tracker.acquireRelease(ctx, acquire, name, r.faulted).IsZero() {
			close(failed)
		}
	})
	select {
	case <-held:
	case <-failed:
		return errors.New("holder failed to acquire the contended lock")
	}
	r.queue.Go(func() { r.waiterGrant = r.tracker.acquireRelease(ctx, waiter.lock, name, nil) })
	return nil
}

// result computes the measurements of the round.
func (r *round) result() (res result) {
	res.Recovery = r.recovery
	for _, grantedAt := range r.firstGrants {
		if grantedAt.IsZero() {
			continue
		}
		latency := grantedAt.Sub(r.faultTime)
		res.SessionGrants = append(res.SessionGrants, latency)
		if res.FirstGrant == 0 || latency < res.FirstGrant {
			res.FirstGrant = latency
		}
	}
	if !r.waiterGrant.IsZero() {
		res.WaiterGrant = r.waiterGrant.Sub(r.faultTime)
	}
	for _, s := range r.sessions {
		if !s.Alive() {
			res.LostSessions++
		}
	}
	return res
}
