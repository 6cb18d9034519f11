package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

const (
	shardsPerMember = 100
	defaultSettle   = 10 * time.Second
	checkpointDelay = 1500 * time.Millisecond // until the nodes have written their checkpoints
)

// shardSizes are the numbers of shards in shardTrials.
var shardSizes = [...]int{1000, 10_000}

// shardTrials run only if they are selected by name.
var shardTrials = []trial{shardTrial(shardSizes[0], defaultSettle), shardTrial(shardSizes[1], defaultSettle)}

func shardRows() (all []row) {
	for _, size := range shardSizes {
		for _, r := range []row{
			{"first-cpu", "server CPU for the first assignment, s", false, 2},
			{"first-time", "duration of the first assignment, s", false, 2},
			{"idle-entries", "log entries while idle", false, 0},
			{"idle-cpu", "idle server CPU / that of sessions with one lock", false, 2},
			{"join-moves", "shards that a join interrupts", false, 0},
			{"move-p99", "unowned time of a moved shard p99, ms", false, 2},
			{"handover-p99", "ordinary handover p99, ms", false, 2},
			{"move-ratio", "unowned time / ordinary handover, p99", false, 1},
			{"exit", "exit of a member → all shards owned, s", false, 3},
			{"kill", "kill of a member, TTL 15 s → all shards owned, s", false, 2},
			{"rollout-moves", "moves per shard in a surge rollout", false, 3},
			{"rollout-grant", "time to acquire another lock meanwhile, p99, ms", false, 1},
			{"recount", "change of the count → all shards owned, s", false, 2},
			{"recount-grant", "time to acquire another lock meanwhile, p99, ms", false, 1},
		} {
			r.key, r.label = fmt.Sprint(r.key, size), fmt.Sprintf("%d shards: %s", size, r.label)
			all = append(all, r)
		}
	}
	return all
}

// shardTrial measures the life of a pool with the given size and settle time. The members run in
// this process, each with its own client.
func shardTrial(size int, settle time.Duration) trial {
	run := func(ctx context.Context, _ *cluster, s scale, j job) (_ metrics, err error) {
		r := &shardRun{fleet: newFleet(ctx, j), scale: s, size: size, settle: settle, metrics: metrics{}}
		defer func() { err = errors.Join(err, r.close()) }()
		r.admin = r.connect().client
		if err := r.admin.SetPool(ctx, poolName, client.PoolConfig{Count: size, Settle: settle}); err != nil {
			return nil, err
		}
		for _, phase := range []func(context.Context) error{
			r.start, r.idle, r.grow, r.shrink, r.rollOut, r.recount,
		} {
			if err := phase(ctx); err != nil {
				return nil, err
			}
		}
		return r.metrics, nil
	}
	return trial{name: fmt.Sprint("shards", size), run: run, onlySystems: []string{lockd.name}}
}

// A shardRun is one run of a shardTrial. Its phases begin and end with a balanced pool.
type shardRun struct {
	*fleet
	scale   scale
	size    int
	settle  time.Duration
	admin   *client.Client
	metrics metrics

	referenceCPU float64 // of idle sessions with one lock each
}

func (r *shardRun) record(key string, value float64) { r.metrics[fmt.Sprint(key, r.size)] = value }

// start measures the idle reference, and then the first assignment.
func (r *shardRun) start(ctx context.Context) (err error) {
	members, locks := make([]*member, r.size/shardsPerMember), []*client.Lock{}
	for i := range members {
		members[i] = r.connect()
		l, err := members[i].client.Lock(ctx, heldName(i))
		if err != nil {
			return err
		}
		locks = append(locks, l)
	}
	if r.referenceCPU, err = r.idleCPU(ctx); err != nil {
		return err
	}
	for i, m := range members {
		if err := locks[i].Unlock(ctx); err != nil {
			return err
		}
		r.join(m)
	}
	settled := time.Now().Add(r.settle + checkpointDelay)
	var waitErr error
	st, err := measureUsage(ctx, r.job, time.Now(), time.Now(), func() {
		waitErr = r.await(ctx, func() bool { return r.starts > 0 })
		start := time.Now()
		waitErr = errors.Join(waitErr, r.awaitBalance(ctx, r.size))
		r.record("first-time", time.Since(start).Seconds())
		waitErr = errors.Join(waitErr, rig.Sleep(ctx, checkpointDelay))
	})
	r.record("first-cpu", st.ServerCPU.Seconds()-r.referenceCPU*st.Window.Seconds())
	return errors.Join(err, waitErr, rig.Sleep(ctx, time.Until(settled)))
}

// idleCPU returns the number of CPUs that the servers use.
func (r *shardRun) idleCPU(ctx context.Context) (float64, error) {
	from := time.Now().Add(r.scale.IdleWarmup)
	st, err := measureUsage(ctx, r.job, from, from.Add(r.scale.IdleWindow), func() {})
	return st.ServerCPU.Seconds() / st.Window.Seconds(), errors.Join(err, context.Cause(ctx))
}

func (r *shardRun) idle(ctx context.Context) error {
	before, err := r.admin.Get(ctx, poolName)
	if err != nil {
		return err
	}
	cpu, err := r.idleCPU(ctx)
	if err != nil {
		return err
	}
	after, err := r.admin.Get(ctx, poolName)
	r.record("idle-entries", float64(after.Index-before.Index))
	r.record("idle-cpu", cpu/max(r.referenceCPU, 1e-4))
	return err
}

// grow adds a member, and compares its moves with the handovers of an ordinary lock.
func (r *shardRun) grow(ctx context.Context) error {
	handover, err := r.handoverP99(ctx)
	if err != nil {
		return err
	}
	r.takeGaps()
	r.join(r.connect())
	if err := r.awaitBalance(ctx, r.size); err != nil {
		return err
	}
	var st stats
	gaps := r.takeGaps()
	st.setPercentiles(gaps)
	r.record("join-moves", float64(len(gaps)))
	r.record("move-p99", millis(st.P99))
	r.record("handover-p99", millis(handover))
	r.record("move-ratio", st.P99.Seconds()/handover.Seconds())
	return nil
}

// handoverP99 returns the time from the release of a lock until its only waiter has it.
func (r *shardRun) handoverP99(ctx context.Context) (time.Duration, error) {
	clients := [...]*client.Client{r.admin, r.connect().client}
	held, err := clients[1].Lock(ctx, "handover")
	var gaps []time.Duration
	for i := 0; i < shardsPerMember && err == nil; i++ {
		previous, released := held, time.Time{}
		var unlockErr error
		done := make(chan struct{})
		held, err = clients[i%2].Lock(ctx, "handover", client.OnQueued(func(client.QueueInfo) {
			released = time.Now()
			go func() {
				defer close(done)
				unlockErr = previous.Unlock(ctx)
			}()
		}))
		if err != nil {
			return 0, err
		}
		gaps = append(gaps, time.Since(released))
		<-done
		err = unlockErr
	}
	if err != nil {
		return 0, err
	}
	var st stats
	st.setPercentiles(gaps)
	return st.P99, nil
}

// shrink stops one member, and then replaces a killed one.
func (r *shardRun) shrink(ctx context.Context) error {
	for _, end := range []struct {
		key  string
		stop func(*member)
	}{{"exit", r.exit}, {"kill", r.kill}} {
		start := time.Now()
		end.stop(r.members[0])
		if err := r.awaitBalance(ctx, r.size); err != nil {
			return err
		}
		r.record(end.key, time.Since(start).Seconds())
	}
	r.join(r.connect())
	return r.awaitBalance(ctx, r.size)
}

// rollOut replaces every member. Each old member exits once its replacement has joined.
func (r *shardRun) rollOut(ctx context.Context) error {
	r.takeGaps()
	return r.probe(ctx, "rollout-grant", func() error {
		for _, old := range slices.Clone(r.members) {
			r.join(r.connect())
			for count := 0; count < len(r.members); {
				info, err := r.admin.Get(ctx, poolName, client.Limit(1))
				if err != nil {
					return err
				}
				count = info.Held
			}
			r.exit(old)
			if err := r.awaitBalance(ctx, r.size); err != nil {
				return err
			}
		}
		r.record("rollout-moves", float64(len(r.takeGaps()))/float64(r.size))
		return nil
	})
}

// recount changes the count, which restarts every shard.
func (r *shardRun) recount(ctx context.Context) error {
	return r.probe(ctx, "recount-grant", func() error {
		start, count := time.Now(), r.size+1
		if err := r.admin.SetPool(ctx, poolName, client.PoolConfig{Count: count, Settle: r.settle}); err != nil {
			return err
		}
		err := r.awaitBalance(ctx, count)
		r.record("recount", time.Since(start).Seconds())
		return err
	})
}

// probe calls work, and records how long another process takes to acquire locks meanwhile.
func (r *shardRun) probe(ctx context.Context, key string, work func() error) (err error) {
	j := r.job
	j.Workload, j.Clients = "open-loop", 8
	prober, _, err := startWorker(ctx, j)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, prober.kill()) }()
	if err := work(); err != nil {
		return err
	}
	st, err := prober.finish()
	var latencies []time.Duration
	for _, a := range st.Attempts {
		if a.Error != "" {
			return errors.New(a.Error)
		}
		latencies = append(latencies, a.GrantedAt.Sub(a.Start))
	}
	if len(latencies) == 0 {
		return errors.Join(err, errors.New("no other lock was granted"))
	}
	st.setPercentiles(latencies)
	r.record(key, millis(st.P99))
	return nil
}
