package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// scale holds the durations and sizes of the trials.
type scale struct {
	Warmup     time.Duration
	Window     time.Duration // measurement window under load
	JITWarmup  time.Duration // Warmup for TypeScript clients and for the tracing trials
	JVMWarmup  time.Duration // Warmup for Java clients and for ZooKeeper
	GCWait     time.Duration `json:"Settle"` // wait after a forced garbage collection
	IdleWarmup time.Duration // wait for the work caused by connecting idle sessions to finish
	IdleWindow time.Duration `json:"Idle"` // measurement window for idle sessions
	Recovery   time.Duration // time from a leader kill to the restart of that node
	Sessions   int           // number of idle sessions
	Locks      int           // number of held locks
	Pipeline   int           // requests that each heavy client keeps in flight
	Kills      int           // leader kills per trial
	Holders    int           // holders killed simultaneously per trial
	Repeats    int           // windows per operation and state in the breadth benchmark

	// MinPairs extends the window until this many pairs have completed. Tests set it, so that their
	// short windows do not depend on the speed of the machine.
	MinPairs int `json:"-"`
}

// metrics holds the results of a trial, keyed by row.key.
type metrics map[string]float64

// trialFunc runs a trial on a cluster that is ready.
type trialFunc func(ctx context.Context, c *cluster, s scale, j job) (metrics, error)

// trial measures a group of metrics on a new cluster.
type trial struct {
	name        string
	run         trialFunc
	size        int           // number of nodes; 0 means defaultClusterSize
	delay       time.Duration // delay of every link in each direction
	language    *language     // language of the clients; nil means Go
	onlySystems []string      // if set, the only systems that the trial applies to
	maxRounds   int           // 0 means no limit
	chartRounds int           // default of maxRounds with -chart
}

// trials lists the trials in the order in which each round runs them.
var trials = []trial{
	{name: "pairs1", run: pairsTrial(1)},
	{name: "pairs64", run: pairsTrial(64)},
	{name: "shared256", run: sharedTrial},
	{name: "light", run: lightTrial, chartRounds: 3},
	{name: "queue16", run: queueTrial(16)},
	{name: "queue100", run: queueTrial(100)},
	{name: "idle", run: idleThenHoldTrial, chartRounds: 2},
	{name: "learners", run: learnersTrial, size: defaultClusterSize + numLearners, onlySystems: []string{lockd.name}},
	{name: "connections", run: connectionsTrial, onlySystems: []string{lockdViaGateway.name}},
	{name: "held", run: heldTrial, chartRounds: 2},
	{name: "leader", run: leaderTrial},
	{name: "holder", run: holderTrial},
}

// optionalTrials run only if they are selected by name or needed for a comparison.
var optionalTrials = slices.Concat(languageTrials, networkTrials, historyTrials, shardTrials, httpTrials, tracingTrials)

func pairsTrial(clients int) trialFunc {
	return func(ctx context.Context, _ *cluster, _ scale, j job) (metrics, error) {
		j.Clients = clients
		m, err := measurePairs(ctx, j)
		key := func(name string) string { return fmt.Sprint(name, clients) }
		return metrics{
			key("rate"): m["rate"], key("p50-"): m["p50"], key("p99-"): m["p99"],
			key("cpu"): m["cpu"], key("clients"): m["own"], key("others"): m["others"], key("switches"): m["switches"],
		}, err
	}
}

// measurePairs measures clients that acquire and release uncontended locks in a closed loop.
func measurePairs(ctx context.Context, j job) (metrics, error) {
	j.Workload = cmp.Or(j.Workload, "pairs")
	st, err := runJob(ctx, j)
	if err != nil {
		return nil, err
	}
	pairs := total(st.Grants)
	return metrics{
		"rate":     pairs / st.Window.Seconds(),
		"mean":     millis(st.Window) / pairs * float64(j.Clients*max(1, j.Goroutines)),
		"p50":      millis(st.P50),
		"p99":      millis(st.P99),
		"cpu":      st.ServerCPU.Seconds() / pairs * 1000,
		"own":      st.ClientCPU.Seconds() / pairs * 1000,
		"others":   st.OtherCPU.Seconds() / st.Window.Seconds(),
		"switches": float64(st.ContextSwitches) / pairs,
	}, nil
}

func queueTrial(clients int) trialFunc {
	return func(ctx context.Context, _ *cluster, s scale, j job) (metrics, error) {
		j.Workload, j.Clients = "queue", clients
		st, err := runJob(ctx, j)
		if err != nil {
			return nil, err
		}
		return metrics{
			fmt.Sprint("hand-overs", clients): total(st.Grants) / st.Window.Seconds(),
			fmt.Sprint("fairness", clients):   fairness(st.Grants),
		}, nil
	}
}

// fairness returns the ratio of the highest to the lowest number of grants per client. Even with
// strict round-robin grants, some clients can be one grant ahead when the measurement ends, so one
// grant is subtracted from the highest count.
func fairness(grants []uint64) float64 {
	highest, lowest := float64(slices.Max(grants)), float64(slices.Min(grants))
	return max(1, (highest-1)/max(lowest, 1))
}

const idleTTL = 10 * time.Second

// idleThenHoldTrial measures sessions without locks, and then the same sessions with one lock each.
// A lockd session skips keepalives only while it has no locks.
func idleThenHoldTrial(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
	j.ThenHold = true
	return idleTrial(ctx, c, s, j)
}

func idleTrial(ctx context.Context, _ *cluster, s scale, j job) (metrics, error) {
	j.Workload = "idle"
	j.Clients = s.Sessions
	j.TTL = idleTTL
	j.Warmup, j.Window = s.IdleWarmup, s.IdleWindow
	st, err := runJob(ctx, j)
	if err != nil {
		return nil, err
	}
	percent := func(st stats) float64 { return st.ServerCPU.Seconds() / st.Window.Seconds() * 100 }
	m := metrics{"idle": percent(st), "idle-lost": float64(st.LostSessions)}
	if st.Holding != nil {
		m["idle-holding"], m["idle-lost"] = percent(*st.Holding), float64(st.Holding.LostSessions)
	}
	return m, nil
}

func holdJob(s scale, j job) job {
	j.Workload = "hold"
	j.Clients = 64
	j.Locks = s.Locks
	j.TTL = 5 * time.Minute
	j.Warmup = s.GCWait
	return j
}

// memoryMetrics returns the median over the nodes of the memory growth per lock, and of the total
// memory. The total reveals memory that a system allocates in advance. The growth of the peak
// includes memory that a system has since returned to the operating system.
func memoryMetrics(st stats) metrics {
	median := func(bytes []int64) float64 {
		var values []float64
		for _, n := range bytes {
			values = append(values, float64(n))
		}
		return rig.Median(values)
	}
	m := metrics{"bytes": median(st.RSSGrowth) / float64(st.HeldLocks)}
	if st.RSS != nil {
		m["rss"] = median(st.RSS) / (1 << 20)
	}
	if st.PeakRSSGrowth != nil {
		m["peak-bytes"] = median(st.PeakRSSGrowth) / float64(st.HeldLocks)
	}
	return m
}

// heldTrial measures the memory used per held lock, and then the time to restart the cluster after
// all nodes are killed.
func heldTrial(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
	return measureHeld(ctx, c, s, j, func(metrics) error { return nil })
}

// measureHeld implements heldTrial. It calls beforeRestart while the locks are held, so that the
// caller can add metrics.
func measureHeld(
	ctx context.Context,
	c *cluster,
	s scale,
	j job,
	beforeRestart func(metrics) error,
) (_ metrics, err error) {
	j = holdJob(s, j)
	holders, st, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, holders.kill()) }()
	m := memoryMetrics(st)
	if err := beforeRestart(m); err != nil {
		return nil, err
	}
	if err := rig.Kill(c.members...); err != nil {
		return nil, err
	}
	start := time.Now()
	j.Workload, j.TTL = "probe", 15*time.Second
	prober, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, prober.kill()) }()
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	if st, err = prober.next(); err != nil {
		return nil, err
	}
	m["restart"] = st.Attempts[0].GrantedAt.Sub(start).Seconds()
	return m, nil
}

// leaderTrial repeatedly kills the leader while clients acquire locks at a fixed rate.
func leaderTrial(ctx context.Context, c *cluster, s scale, j job) (_ metrics, err error) {
	const killDelay = 700 * time.Millisecond
	j.Workload, j.Clients = "open-loop", 8
	clients, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, clients.kill()) }()
	var kills []time.Time
	for range s.Kills {
		leader, err := c.waitLeader(ctx)
		if err != nil {
			return nil, err
		}
		if err := rig.Sleep(ctx, killDelay+rand.N(killDelay)); err != nil {
			return nil, err
		}
		kills = append(kills, time.Now())
		if err := rig.Kill(leader); err != nil {
			return nil, err
		}
		if err := rig.Sleep(ctx, s.Recovery); err != nil {
			return nil, err
		}
		if err := c.start(ctx); err != nil {
			return nil, err
		}
	}
	st, err := clients.finish()
	if err != nil {
		return nil, err
	}
	return failoverMetrics(kills, st.Attempts)
}

// failoverMetrics computes the time from each kill to the first grant of an attempt that started
// after the kill. It also counts failed attempts, in total and by error.
func failoverMetrics(kills []time.Time, attempts []attempt) (metrics, error) {
	var waits []float64
	for _, killed := range kills {
		var first time.Time
		for _, a := range attempts {
			if a.Start.After(killed) && !a.GrantedAt.IsZero() && (first.IsZero() || a.GrantedAt.Before(first)) {
				first = a.GrantedAt
			}
		}
		if first.IsZero() {
			return nil, errors.New("no lock was granted after a leader kill")
		}
		waits = append(waits, millis(first.Sub(killed)))
	}
	m := metrics{"leader": rig.Median(waits), "leader-worst": slices.Max(waits), "lost": 0}
	for _, a := range attempts {
		if a.Error != "" {
			m["lost"]++
			m["lost: "+a.Error]++
		}
	}
	return m, nil
}

// holderTrial kills clients that hold contended locks and measures the time until the waiters are
// granted the locks.
func holderTrial(ctx context.Context, _ *cluster, s scale, j job) (_ metrics, err error) {
	j.Clients, j.TTL = s.Holders, 5*time.Second
	j.Workload = "holders"
	holders, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, holders.kill()) }()
	j.Workload, j.TTL = "waiters", 15*time.Second
	waiters, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, waiters.kill()) }()
	if err := rig.Sleep(ctx, rand.N(2*time.Second)); err != nil { // random point between renewals
		return nil, err
	}
	killed := time.Now()
	if err := holders.kill(); err != nil {
		return nil, err
	}
	st, err := waiters.next()
	if err != nil {
		return nil, err
	}
	var waits []float64
	for _, a := range st.Attempts {
		if a.GrantedAt.Before(killed) {
			return nil, errors.New("lock was granted while its holder was still alive")
		}
		waits = append(waits, millis(a.GrantedAt.Sub(killed)))
	}
	return metrics{"holder": rig.Median(waits), "holder-worst": slices.Max(waits)}, nil
}

func total(counts []uint64) (sum float64) {
	for _, n := range counts {
		sum += float64(n)
	}
	return sum
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
