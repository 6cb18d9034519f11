package acceptance

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

const (
	defaultSeeds  = 50
	shortSeeds    = 8
	coverageSeeds = 300 // Enough to exercise everything from any first seed.

	nodeCount    = 3
	workloadTime = 6 * time.Second  // Fake time during which operations start.
	settleTime   = 40 * time.Second // Maximum fake time for the cluster to recover and drain.
	auditPeriod  = 50 * time.Millisecond
)

// TestRandomWorkload runs real nodes, Go clients and HTTP callers on fake time while the network
// and the nodes fail. It compares the clients' observations with the replicated log.
//
// A seed selects the mix of operations, options and faults. It does not fix the goroutine schedule,
// so a rare failure may need several runs to recur. LOCKD_SEED is the first seed and LOCKD_SEEDS is
// the number of seeds. The batch stops after LOCKD_FAILURES failed seeds, by default 3.
// LOCKD_TRACE=1 prints every seed's complete trace.
func TestRandomWorkload(t *testing.T) {
	seeds := defaultSeeds
	if testing.Short() {
		seeds = shortSeeds
	}
	first, seeds := testcluster.EnvInt(t, "LOCKD_SEED", 1), testcluster.EnvInt(t, "LOCKD_SEEDS", seeds)
	maxFailures := testcluster.EnvInt(t, "LOCKD_FAILURES", 3)
	// The live heap is small and allocation is fast, so the default would collect constantly.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	rules := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(rules, accessRules(), 0o600); err != nil {
		t.Fatal(err)
	}
	var total coverage
	var failed atomic.Int32
	t.Run("seed", func(t *testing.T) {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				if int(failed.Load()) >= maxFailures {
					t.Skip("enough seeds have failed")
				}
				t.Cleanup(func() {
					if t.Failed() {
						failed.Add(1)
						t.Logf("replay: make soak SUITE=random SEED=%d SEEDS=1", seed)
					}
				})
				synctest.Test(t, func(t *testing.T) { newWorkload(t, swarm(seed), rules, &total).run(t) })
			})
		}
	})
	total.check(t, first, seeds)
}

// workload is the state of one run: a cluster, its clients and the checks.
type workload struct {
	*recorder
	swarm   swarm
	cluster *testcluster.Cluster
	secured bool // Access rules are in effect.
	names   []string
	hosts   []*appHost
	oracle  *oracle

	// legacy keeps the cluster at the previous version, where the client emulates AtLeast.
	legacy bool

	// pinned runs a watcher that reaches only one node. That node is out of the cluster when the
	// workload ends.
	pinned *appHost
	// httpNodes are the nodes that the other hosts send HTTP requests to. They may exclude the
	// pinned node, whose API would otherwise write to the log as soon as the node is back.
	httpNodes []int

	offers     chan leaseOffer // Leases that their holders have passed on by reference.
	burstDone  atomic.Bool     // An actor has called burst.
	fillDone   atomic.Bool     // An actor has called fillSemaphore.
	background sync.WaitGroup  // Goroutines that end client network faults.
}

func newWorkload(t *testing.T, s swarm, rules string, total *coverage) *workload {
	t.Helper()
	r := s.stream("world")
	w := &workload{
		recorder: &recorder{start: time.Now(), coverage: total}, swarm: s, secured: r.IntN(3) > 0,
		names: s.lockNames(), offers: make(chan leaseOffer, 4),
		legacy: r.IntN(6) == 0,
	}
	w.oracle = newOracle(w)
	t.Cleanup(func() { w.report(t) })
	retention := oneOf(r, 4, 4, 4, 32, 0)
	options := []func(int, *lockd.Config){testcluster.BubbleHTTP, func(i int, c *lockd.Config) {
		c.Heartbeat, c.DrainTimeout, c.LogRetention = 200*time.Millisecond, 3*time.Second, retention
		c.Applied = func(e lockd.Entry) { w.oracle.applied(i, e) }
		if w.legacy {
			c.MaxClusterVersion = locktable.VersionAccounts
		}
	}}
	if w.secured {
		options = append(options, testcluster.BubbleAccess(t, rules))
	}
	w.cluster = testcluster.StartBubble(t, nodeCount, options...)
	w.trace("run: access rules %t, legacy version %t, log retention %d", w.secured, w.legacy, retention)
	for i := range 3 + r.IntN(2) {
		role := oneOf(r, roles...)
		if i == 0 {
			role = adminRole
		}
		w.hosts = append(w.hosts, w.newHost(t, fmt.Sprint(role.name, i), role, anyNode))
	}
	w.pinned = w.newHost(t, adminRole.name+"-watch", adminRole, r.IntN(nodeCount))
	for node := range nodeCount {
		if node != w.pinned.node || r.IntN(3) == 0 {
			w.httpNodes = append(w.httpNodes, node)
		}
	}
	return w
}

// run executes the workload, ends all faults and checks the final state.
func (w *workload) run(t *testing.T) {
	t.Helper()
	var observers, workers sync.WaitGroup
	defer observers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	observers.Go(func() {
		for pause(ctx, auditPeriod) {
			synctest.Wait()
			w.oracle.audit()
		}
	})
	watchers := w.startWatchers(ctx, &observers)

	end := time.Now().Add(workloadTime)
	for _, h := range w.hosts {
		for i := range 2 {
			a := &actor{workload: w, appHost: h, rand: w.swarm.stream(fmt.Sprint(h.host, "/", i))}
			workers.Go(func() { a.work(ctx, end) })
		}
	}
	recoverLast := w.injectFaults(ctx, end)
	workers.Wait()
	w.background.Wait()

	// One node stays out of the cluster until the log is idle, so that no later entry can hide a
	// stale watch.
	w.eventually(ctx, "leftover", w.oracle.describeLeftover)
	pause(ctx, time.Second)
	recoverLast()
	w.eventually(ctx, "leftover", w.oracle.describeLeftover)
	for _, watcher := range watchers {
		w.eventually(ctx, "watch behind", watcher.describeLag)
	}
	w.eventually(ctx, "leftover", func() string { return w.hosts[0].describeListedLeftover(ctx) })
	w.oracle.checkMinimumHolds()
}

// eventually fails the run unless problem returns the empty string within settleTime.
func (w *workload) eventually(ctx context.Context, kind string, problem func() string) {
	for deadline := time.Now().Add(settleTime); ; pause(ctx, 2*auditPeriod) {
		text := problem()
		if text == "" || w.hasFailed(kind) {
			return
		}
		if time.Now().After(deadline) {
			w.fail(kind, "", "%s", text)
			return
		}
	}
}

// pause waits for d of fake time. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
