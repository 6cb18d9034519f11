package nemesis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

const (
	poolName = "pool"
	// minShards and maxShards limit the count of the pool.
	minShards, maxShards = 10, 16
	poolSettle           = 100 * time.Millisecond

	// calmCommand is the line of input after which the members of a worker neither leave, fail nor
	// change the pool.
	calmCommand = "calm"
	// shardsPrefix starts a line of output with a shardReport.
	shardsPrefix = "shards "
)

// shardReport lists the running shards of each member of a worker.
type shardReport [][]runningShard

// runningShard is a call of the function of a shard.
type runningShard struct {
	Name  string
	Token uint64
	Count int
}

// shardTracker has the running shards of a worker. It is safe for concurrent use.
type shardTracker struct {
	mu      sync.Mutex // guards members
	members map[runningShard]int
}

func (t *shardTracker) add(s runningShard, member int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.members[s] = member
}

func (t *shardTracker) remove(s runningShard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.members, s)
}

func (t *shardTracker) report(members int) shardReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	report := make(shardReport, members)
	for _, s := range slices.SortedFunc(maps.Keys(t.members), compareTokens) {
		report[t.members[s]] = append(report[t.members[s]], s)
	}
	return report
}

func compareTokens(a, b runningShard) int { return cmp.Compare(a.Token, b.Token) }

// runMembers runs the members of the pool until the test asks the worker to finish. After the
// faults have ended, it periodically prints their shards.
func (w *worker) runMembers(ctx context.Context, out io.Writer) error {
	errs := make([]error, w.config.Members+1)
	joined, leave := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i := range w.config.Members {
		wg.Go(func() {
			errs[i] = w.withClient(ctx, fmt.Sprint("member", i), func(c *client.Client) error {
				return w.runMember(joined, c, i)
			})
		})
	}
	for ; w.config.Members > 0 && ctx.Err() == nil && !w.draining.Load(); sleep(ctx, poolSettle) {
		if w.isCalm.Load() {
			text, _ := json.Marshal(w.shards.report(w.config.Members)) // a report always marshals
			_, errs[w.config.Members] = fmt.Fprintf(out, "%s%s\n", shardsPrefix, text)
		}
	}
	leave()
	wg.Wait()
	return errors.Join(errs...)
}

// runMember runs shards until ctx ends. The first member of a worker never leaves by itself. The
// others often do, and sometimes change the count before they join again.
func (w *worker) runMember(ctx context.Context, c *client.Client, member int) error {
	rng := rand.New(rand.NewPCG(w.config.Seed, ^uint64(member)))
	for needsPool := false; ctx.Err() == nil; {
		if needsPool {
			callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
			config := client.PoolConfig{Count: minShards + rng.IntN(maxShards-minShards+1), Settle: poolSettle}
			_ = c.SetPool(callCtx, poolName, config) // RunShards reports a missing pool
			cancel()
		}
		joined, leave := context.WithCancel(ctx)
		timer := time.AfterFunc(time.Second+time.Duration(rng.Int64N(int64(4*time.Second))), func() {
			if member > 0 && !w.isCalm.Load() {
				leave()
			}
		})
		err := c.RunShards(joined, poolName, func(ctx context.Context, l *client.Lock) error {
			return w.runShard(ctx, l, member)
		})
		timer.Stop()
		leave()
		if err != nil && !errors.Is(err, client.ErrNoPool) {
			return fmt.Errorf("run shards: %w", err)
		}
		sleep(ctx, time.Duration(rng.Int64N(int64(time.Second))))
		needsPool = err != nil || (rng.IntN(3) == 0 && !w.isCalm.Load())
	}
	return nil
}

// runShard increments the counter of a shard until ctx ends, and then takes some time to stop.
// Until the faults end, some calls fail instead.
func (w *worker) runShard(ctx context.Context, l *client.Lock, member int) (err error) {
	a := &actor{
		worker: w, register: registerClient{address: w.config.Register},
		rng: rand.New(rand.NewPCG(w.config.Seed, l.Token())),
	}
	defer a.register.close()
	h := &hold{Hold: l, keys: []string{l.Name()}, token: l.Token(), floor: l.Floor(), ctx: ctx}
	pending := a.recordShard(l, h)
	if pending == nil {
		return l.Err()
	}
	defer pending.Done(nil)
	defer w.holds.Delete(h)
	shard := runningShard{l.Name(), l.Token(), l.PoolCount()}
	w.shards.add(shard, member)
	for mayFail := a.rng.IntN(8) == 0; err == nil; err = ctx.Err() {
		a.increment(context.WithoutCancel(ctx), h, l.Name())
		sleep(ctx, time.Duration(a.rng.Int64N(int64(time.Second))))
		if mayFail && !w.isCalm.Load() {
			err = errors.New("injected failure")
			break
		}
	}
	w.shards.remove(shard)
	a.stopSlowly(l, h)
	return err
}

// recordShard records the start of a function. It returns nil if the shard is already lost, which a
// pause or a clock jump can cause.
func (a *actor) recordShard(l *client.Lock, h *hold) *checker.Pending {
	a.clockMu.RLock()
	defer a.clockMu.RUnlock()
	if errors.Is(l.Err(), client.ErrLockLost) {
		return nil
	}
	a.holds.Store(h, nil)
	op := h.operation(checker.Shard)
	op.Pool, op.PoolCount = poolName, l.PoolCount()
	return a.recorder.Begin(op)
}

// stopSlowly delays the return of a function, for which the shard must remain held unless it is
// lost.
func (a *actor) stopSlowly(l *client.Lock, h *hold) {
	timer := time.NewTimer(time.Duration(a.rng.Int64N(int64(400 * time.Millisecond))))
	defer timer.Stop()
	select {
	case <-timer.C:
		return
	case <-l.Context().Done():
	}
	if errors.Is(l.Err(), client.ErrLockLost) {
		a.recorder.Note(h.operation(checker.Lost))
	}
	<-timer.C
}
