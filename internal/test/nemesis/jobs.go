package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

const (
	// keysPerJobType is the number of lock names that each job type uses in one worker group and
	// epoch. An epoch is the period after which clients switch to new names.
	keysPerJobType = 3
	slotLimit      = 3
)

// actor is one client of a worker. It is used by a single goroutine.
type actor struct {
	*worker
	client   *client.Client
	register registerClient
	rng      *rand.Rand
}

// job is one type of client activity. Jobs are chosen at random in proportion to their weights.
type job struct {
	name   string
	weight int
	run    func(*actor, context.Context)
}

func jobs() []job {
	return []job{
		{"lock", 5, (*actor).lock},
		{"try", 3, (*actor).tryLock},
		{"shared", 4, (*actor).lockShared},
		{"slots", 3, (*actor).lockSlot},
		{"multi", 3, (*actor).lockMultiple},
		{"lease", 4, (*actor).useLease},
		{"election", 3, (*actor).runElection},
		{"counter", 5, (*actor).incrementCounter},
		{"schedule", 2, (*actor).runScheduled},
		{"query", 2, (*actor).query},
	}
}

// longHoldJob is the name of the job that holds locks for a long time. It runs only if
// workerConfig.OnlyJob selects it.
const longHoldJob = "longhold"

// enabledJobs returns the jobs that the worker is configured to run.
func (a *actor) enabledJobs() []job {
	all := jobs()
	if a.config.OnlyJob == "" {
		return all
	}
	all = append(all, job{longHoldJob, 1, (*actor).holdLong})
	return slices.DeleteFunc(all, func(j job) bool { return j.name != a.config.OnlyJob })
}

// step runs one random job and then sleeps briefly.
func (a *actor) step(ctx context.Context) {
	all := a.enabledJobs()
	totalWeight := 0
	for _, j := range all {
		totalWeight += j.weight
	}
	n := a.rng.IntN(totalWeight)
	i := slices.IndexFunc(all, func(j job) bool {
		n -= j.weight
		return n < 0
	})
	all[i].run(a, ctx)
	sleep(ctx, time.Duration(a.rng.ExpFloat64()*float64(4*time.Millisecond)))
}

// acquireFinalLock acquires and releases one more lock. It must succeed, because all faults have
// been healed.
func (a *actor) acquireFinalLock(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, finalLockTimeout,
		errors.New("lock not granted after all faults were healed"))
	defer cancel()
	key := fmt.Sprintf("last/g%d", a.config.Group)
	h, err := a.acquire(ctx, checker.Operation{Keys: []string{key}, Mode: checker.Exclusive}, a.client.Lock)
	if err != nil {
		return fmt.Errorf("acquire final lock: %w", err)
	}
	return a.release(ctx, h)
}

// randomKey returns a random lock name of the current epoch.
func (a *actor) randomKey(jobType string) string {
	return a.keyName(jobType, a.rng.IntN(keysPerJobType))
}

func (a *actor) keyName(jobType string, n int) string {
	return fmt.Sprintf("e%d/g%d/%s/%d",
		(checker.Now()-a.config.Start)/int64(a.config.Epoch), a.config.Group, jobType, n)
}

// randomTimeout returns how long a job waits for its lock. Some timeouts are short, to exercise
// cancellation.
func (a *actor) randomTimeout() time.Duration {
	if a.rng.IntN(5) == 0 {
		return time.Duration(a.rng.Int64N(int64(100 * time.Millisecond)))
	}
	return 2*time.Second + time.Duration(a.rng.Int64N(int64(6*time.Second)))
}

// randomHoldTime returns how long to hold a lock: usually a few milliseconds, occasionally up to
// two seconds.
func (a *actor) randomHoldTime() time.Duration {
	if a.rng.IntN(60) == 0 {
		return time.Duration(a.rng.Int64N(int64(2 * time.Second)))
	}
	return time.Duration(a.rng.ExpFloat64() * float64(3*time.Millisecond))
}

func (a *actor) lock(ctx context.Context) {
	a.holdBriefly(ctx, checker.Operation{Keys: []string{a.randomKey("lock")}, Mode: checker.Exclusive}, a.client.Lock)
}

func (a *actor) tryLock(ctx context.Context) {
	a.holdBriefly(ctx, checker.Operation{Keys: []string{a.randomKey("lock")}, Mode: checker.Exclusive, Try: true},
		a.client.TryLock)
}

func (a *actor) lockShared(ctx context.Context) {
	if keys := []string{a.randomKey("shared")}; a.rng.IntN(3) == 0 {
		a.holdBriefly(ctx, checker.Operation{Keys: keys, Mode: checker.Exclusive}, a.client.Lock)
	} else {
		a.holdBriefly(ctx, checker.Operation{Keys: keys, Mode: checker.Shared}, a.client.Lock, client.Shared())
	}
}

func (a *actor) lockSlot(ctx context.Context) {
	a.holdBriefly(ctx, checker.Operation{Keys: []string{a.randomKey("slots")}, Mode: checker.Slot, Limit: slotLimit},
		a.client.Lock, client.Slots(slotLimit))
}

// lockMultiple acquires one or two locks from a small set, so that single-lock and multi-lock
// requests conflict.
func (a *actor) lockMultiple(ctx context.Context) {
	if a.rng.IntN(3) == 0 {
		a.holdBriefly(ctx, checker.Operation{Keys: []string{a.randomKey("multi")}, Mode: checker.Exclusive},
			a.client.Lock)
		return
	}
	var keys []string
	for _, n := range a.rng.Perm(keysPerJobType)[:2] {
		keys = append(keys, a.keyName("multi", n))
	}
	a.holdBriefly(ctx, checker.Operation{Keys: keys, Mode: checker.Exclusive},
		func(ctx context.Context, _ string, opts ...client.Option) (*client.Lock, error) {
			return a.client.LockAll(ctx, keys, opts...)
		})
}

// holdBriefly acquires a lock, holds it for a random time and releases it.
func (a *actor) holdBriefly(ctx context.Context, op checker.Operation, acquire acquireFunc, opts ...client.Option) {
	waitCtx, cancel := context.WithTimeout(ctx, a.randomTimeout())
	defer cancel()
	h, err := a.acquire(waitCtx, op, acquire, opts...)
	if err != nil {
		return // the recorded history includes the error
	}
	a.holdFor(ctx, h, a.randomHoldTime())
	_ = a.release(ctx, h) // the recorded history includes the error
}

func (a *actor) query(ctx context.Context) {
	key := a.randomKey([]string{"lock", "shared", "multi", "election"}[a.rng.IntN(4)])
	ctx, cancel := context.WithTimeout(ctx, a.randomTimeout())
	defer cancel()
	pending := a.recorder.Begin(checker.Operation{Kind: checker.Query, Keys: []string{key}})
	info, err := a.client.Get(ctx, key, client.Limit(1000))
	switch {
	case errors.Is(err, client.ErrNotFound):
		pending.End(checker.OK, "", nil)
	case err != nil:
		pending.Done(err)
	default:
		pending.End(checker.OK, "", func(op *checker.Operation) {
			op.Index = info.Index
			for _, h := range info.Holders {
				if h.Ended == client.EndUnknown {
					op.Token = max(op.Token, h.Token)
				}
			}
		})
	}
}

// incrementCounter increments a register under a lock, using the lock's fencing token.
func (a *actor) incrementCounter(ctx context.Context) {
	key := a.randomKey("counter")
	waitCtx, cancel := context.WithTimeout(ctx, a.randomTimeout())
	defer cancel()
	h, err := a.acquire(waitCtx, checker.Operation{Keys: []string{key}, Mode: checker.Exclusive}, a.client.Lock)
	if err != nil {
		return
	}
	a.increment(ctx, h, key)
	_ = a.release(ctx, h) // the recorded history includes the error
}

// longHoldKeys is the number of lock names that holdLong chooses from.
const longHoldKeys = 6

// holdLong acquires a lock and increments its counter. After a long time it increments the counter
// again, even if the lock has been lost.
func (a *actor) holdLong(ctx context.Context) {
	maxHold := a.config.MaxHold
	key := a.keyName(longHoldJob, a.rng.IntN(longHoldKeys))
	waitCtx, cancel := context.WithTimeout(ctx, maxHold+time.Duration(a.rng.Int64N(int64(maxHold))))
	defer cancel()
	h, err := a.acquire(waitCtx, checker.Operation{Keys: []string{key}, Mode: checker.Exclusive}, a.client.Lock)
	if err != nil {
		return // the recorded history includes the error
	}
	a.increment(ctx, h, key)
	a.holdFor(ctx, h, time.Duration(a.rng.Int64N(int64(maxHold))))
	a.increment(ctx, h, key)
	_ = a.release(ctx, h) // the recorded history includes the error
}

// increment reads a register, sleeps, and writes the value plus one. It never retries a write whose
// outcome is unknown.
func (a *actor) increment(ctx context.Context, h *hold, key string) {
	req := registerRequest{Name: key, Floor: h.floor, Token: h.token}
	pending := a.recorder.Begin(checker.Operation{Kind: checker.Write, Keys: []string{key}, Token: h.token})
	readResp, err := a.register.do(ctx, req)
	if err != nil || readResp.Stale {
		pending.End(checker.Rejected, fmt.Sprintf("read failed: %v, stale %t", err, readResp.Stale), nil)
		return
	}
	thinkTime := a.config.ThinkTime
	if a.rng.IntN(10) == 0 {
		thinkTime *= 20
	}
	sleep(ctx, thinkTime)
	if skipCheck := a.config.SkipLockCheck || a.rng.IntN(2) == 0; !skipCheck && h.ctx.Err() != nil {
		pending.End(checker.Rejected, "lock lost", nil)
		return
	}
	req.Write, req.Value = true, readResp.Value+1
	writeResp, err := a.register.do(ctx, req)
	outcome, reason := checker.OK, ""
	switch {
	case err != nil:
		outcome, reason = checker.Unknown, err.Error()
	case writeResp.Stale:
		outcome, reason = checker.Rejected, "stale"
	}
	pending.End(outcome, reason,
		func(op *checker.Operation) { op.Previous, op.WriteSeq = readResp.Value, writeResp.Order })
}

// sleep waits for d or until ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
