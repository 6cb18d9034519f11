package cron_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// The skew is the most that the documentation allows for this minimum hold time.
const (
	tickInterval = 10 * time.Second
	tickMinHold  = 6 * time.Second
	maxSkew      = tickMinHold / 2
	replicaTTL   = 4 * time.Second
	attemptLimit = 300 * time.Millisecond
)

// The schedule has three phases: faults, recovery, and ticks that must all run.
const (
	faultyTicks   = 20
	recoveryTicks = 3
	totalTicks    = faultyTicks + recoveryTicks + 2
)

// TestRandomFaults runs a Locker's job and an Elector's job on three replicas with skewed clocks,
// while replicas and nodes are partitioned and restarted. No tick may run twice, no two holders may
// overlap, and every tick must run once the faults have ended.
//
// A third job has standbys, and up to two of its attempts in a tick fail or hang. The same rules
// apply to its confirmed successes.
func TestRandomFaults(t *testing.T) {
	seeds.Run(t, seeds.EnvInt(t, "LOCKD_RUNS", 2), func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			cluster := testcluster.StartBubble(t, 3)
			s := &simulation{
				t: t, cluster: cluster, endpoints: cluster.Endpoints(), start: time.Now(),
				sleep: func(d time.Duration) { time.Sleep(d) },
			}
			s.run(seed)
		})
	})
}

// A simulation is a cluster with replicas that schedule jobs.
type simulation struct {
	t         *testing.T
	cluster   *testcluster.Cluster
	endpoints []string
	start     time.Time           // time of tick 0
	sleep     func(time.Duration) // waits on the bubble's clock
	wg        sync.WaitGroup

	locked, elected jobHistory
	attempted       jobHistory // all runs of the job with standbys
	succeeded       jobHistory // only the counts of its confirmed successes
}

func (s *simulation) run(seed uint64) {
	hosts := []string{"a", "b", "c"}
	for i, host := range hosts {
		s.wg.Go(func() { s.runReplica(host, rand.New(rand.NewPCG(seed, uint64(i+1)))) })
	}
	s.injectFaults(hosts, rand.New(rand.NewPCG(seed, 0)))
	s.wg.Wait()
	jobs := map[string]*jobHistory{"Locker": &s.locked, "Elector": &s.elected, "RetryFailed": &s.succeeded}
	for name, job := range jobs {
		for tick, runs := range job.runsPerTick {
			if runs > 1 || runs == 0 && tick >= faultyTicks+recoveryTicks {
				s.t.Errorf("%s: tick %d ran %d times", name, tick, runs)
			}
		}
	}
}

// A process is one instance of a replica, from its start to its exit.
type process struct {
	client  *client.Client
	locker  *cron.Locker[cron.Lock]
	standby *cron.Locker[cron.Lock]
	elector *cron.Elector

	isStopped atomic.Bool
}

func (s *simulation) startProcess(host string) *process {
	discard := slog.New(slog.DiscardHandler)
	c := must(client.New(client.Config{
		Endpoints: s.endpoints, Dial: s.cluster.Net.Host(host).Dial, TTL: replicaTTL, Logger: discard,
	}))
	return &process{
		client: c,
		locker: must(cron.NewLocker[cron.Lock](c, "jobs/", tickMinHold, cron.Logger(discard))),
		standby: must(cron.NewLocker[cron.Lock](c, "retried/", tickMinHold, cron.Logger(discard),
			cron.RetryFailed(), cron.Wait(tickMinHold-maxSkew), cron.AtMost(attemptLimit))),
		elector: must(cron.NewElector(c, "scheduler", tickMinHold, cron.Logger(discard))),
	}
}

// stopProcess closes the client. On a partitioned host, that has the same effect as a crash.
func (s *simulation) stopProcess(p *process) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	p.isStopped.Store(true)
	_ = p.client.Close(ctx)
}

// runReplica starts the jobs at each tick, as gocron does.
func (s *simulation) runReplica(host string, rng *rand.Rand) {
	p := s.startProcess(host)
	for tick := range totalTicks {
		s.sleep(time.Until(s.start.Add(time.Duration(tick)*tickInterval + randomDuration(rng, maxSkew))))
		var length time.Duration
		if tick < faultyTicks && rng.IntN(3) == 0 {
			length = randomDuration(rng, 2*tickInterval)
		}
		s.startJobs(p, tick, length)
		if tick < faultyTicks && rng.IntN(4) == 0 {
			s.sleep(randomDuration(rng, time.Second))
			s.stopProcess(p)
			p = s.startProcess(host)
		}
	}
	s.sleep(tickInterval)
	s.stopProcess(p)
}

func (s *simulation) startJobs(p *process, tick int, length time.Duration) {
	job := s.t.Context()
	s.wg.Go(func() { s.attempt(p, tick) })
	s.wg.Go(func() {
		if l, err := p.locker.Lock(job, "report"); err == nil {
			ctx, cancel := p.locker.Context(job)
			s.locked.record(ctx, s.t, tick)
			s.sleep(length)
			cancel()
			_ = l.Unlock(job) // fails after a loss
		}
	})
	s.wg.Go(func() {
		if p.elector.IsLeader(job) == nil {
			ctx, cancel := p.elector.Context(job)
			defer cancel()
			s.elected.record(ctx, s.t, tick)
			s.sleep(length)
		}
	})
}

// attempt runs the job with standbys on one replica.
func (s *simulation) attempt(p *process, tick int) {
	err := runTask(s.t.Context(), p.standby, func(ctx context.Context) error {
		switch n := s.attempted.record(ctx, s.t, tick); {
		case n > tick%3:
			s.sleep(attemptLimit / 2)
		case (n+tick)%2 == 0:
			return errJobFailed
		default:
			s.sleep(replicaTTL) // ignores the time limit
		}
		return ctx.Err()
	})
	if err == nil && !p.isStopped.Load() { // Unlock confirms nothing after Close
		s.succeeded.mu.Lock()
		defer s.succeeded.mu.Unlock()
		s.succeeded.runsPerTick[tick]++
	}
}

// injectFaults applies one fault at a time until the first phase ends.
func (s *simulation) injectFaults(hosts []string, rng *rand.Rand) {
	nodes := []string{s.cluster.Name(0), s.cluster.Name(1), s.cluster.Name(2)}
	for time.Since(s.start) < (faultyTicks-1)*tickInterval {
		node, host := rng.IntN(len(nodes)), hosts[rng.IntN(len(hosts))]
		length := randomDuration(rng, tickInterval)
		network := s.cluster.Net
		switch rng.IntN(5) {
		case 0:
			s.cluster.Crash(node)
			s.sleep(length)
			s.cluster.Run(node)
		case 1:
			s.partition(nodes[node], nodes, length, network.Cut)
		case 2:
			s.partition(host, nodes, length, network.Cut)
		case 3: // requests arrive, but responses do not
			s.partition(host, nodes, length, func(host, node string) { network.CutOneWay(node, host) })
		case 4:
			network.Reset(host)
		}
		s.sleep(randomDuration(rng, time.Second))
	}
}

func (s *simulation) partition(host string, nodes []string, length time.Duration, cut func(host, node string)) {
	for _, node := range nodes {
		if node != host {
			cut(host, node)
			defer s.cluster.Net.Heal(host, node)
		}
	}
	s.sleep(length)
}

// A jobHistory records the runs of one job on all replicas.
type jobHistory struct {
	mu          sync.Mutex
	runsPerTick [totalTicks]int
	contexts    []context.Context // of every run so far; canceled when the run ends or loses its lock
}

// record adds a run, and checks that any other valid run has the same hold. Only the runs of a
// leader can share one. It returns the number of runs in the tick.
func (h *jobHistory) record(ctx context.Context, t *testing.T, tick int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runsPerTick[tick]++
	token, _ := client.TokenFrom(ctx)
	for _, earlier := range h.contexts {
		other, _ := client.TokenFrom(earlier)
		if (other > token || other != token && earlier.Err() == nil) && ctx.Err() == nil {
			t.Errorf("tick %d started with token %d after a run with token %d (error: %v)",
				tick, token, other, earlier.Err())
		}
	}
	h.contexts = append(h.contexts, ctx)
	return h.runsPerTick[tick]
}

func randomDuration(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
