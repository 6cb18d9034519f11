package acceptance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const (
	defaultSeeds  = 50
	shortSeeds    = 8
	coverageSeeds = 300 // Enough to exercise everything from any first seed.

	nodeCount     = 3
	workloadTime  = 6 * time.Second  // Fake time during which operations start.
	settleTime    = 40 * time.Second // Maximum fake time for the cluster to recover and drain.
	checkInterval = 50 * time.Millisecond
)

// TestRandomWorkload runs real nodes, Go clients, HTTP callers and gateways on fake time while the
// network and the nodes fail. It compares the clients' observations with the replicated log.
//
// A busy run has many operations and short faults. A slow run has few operations, long stalls and
// restores. A progress run has faults that never end.
//
// A seed selects the mix of operations, options and faults. It does not determine the goroutine
// schedule, so a rare failure may need several runs to recur. LOCKD_TRACE=1 prints every seed's
// complete trace.
func TestRandomWorkload(t *testing.T) {
	// The live heap is small and allocation is fast, so with the default setting the garbage
	// collector would run constantly.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	rules := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(rules, accessRules(), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("busy", func(t *testing.T) {
		var total coverage
		count := seeds.Count(t, defaultSeeds, shortSeeds)
		seeds.Run(t, count, func(t *testing.T, seed uint64) {
			synctest.Test(t, func(t *testing.T) { newBusyWorkload(t, runSeed(seed), rules, &total).runBusy(t) })
		})
		total.check(t, count, busySituations())
	})
	t.Run("slow", func(t *testing.T) {
		var total coverage
		count := seeds.Count(t, defaultSeeds/4, shortSeeds/4)
		seeds.Run(t, count, func(t *testing.T, seed uint64) {
			synctest.Test(t, func(t *testing.T) { newSlowWorkload(t, runSeed(seed), rules, &total).runSlow(t) })
		})
		total.check(t, count, slowSituations())
	})
	t.Run("progress", func(t *testing.T) {
		var total coverage
		count := seeds.Count(t, defaultSeeds/2, shortSeeds/2)
		seeds.Run(t, count, func(t *testing.T, seed uint64) {
			synctest.Test(t, func(t *testing.T) { newProgressRun(t, runSeed(seed), &total).run(t.Context()) })
		})
		total.check(t, count, progressSituations())
	})
}

// workload is the state of one run: a cluster, its clients and the checks.
type workload struct {
	*recorder
	seed           runSeed
	cluster        *testcluster.Cluster
	hasAccessRules bool // Access rules are in effect.
	names          []string
	hosts          []*appHost
	oracle         *oracle
	metrics        [nodeCount]sdkmetric.Reader

	// gatewayNet connects Redis and Kubernetes clients to the gateways. It has no latency and no
	// faults, because the guarantees start at the gateway's end of a connection.
	gatewayNet     *fakenet.Network
	gatewayTimeout time.Duration
	minGrace       time.Duration // Lower bound of a disconnect grace period.
	maxKeyTTL      time.Duration // Longest time for which those clients rely on a reply.

	isSlow          bool
	dir             string      // Directory for a backup and the restored node.
	overloadStarted atomic.Bool // An actor has called overload.
	disks           [nodeCount]atomic.Pointer[lockd.MemoryDisk]
	blockedNode     atomic.Pointer[int] // The node that cannot connect to client ports, or nil.

	// pinnedHost runs a watcher that can reach only one node. That node is unavailable when the
	// workload ends. A slow run has no such host.
	pinnedHost *appHost
	// httpNodes are the nodes to which all hosts except pinnedHost send HTTP requests. The list may
	// exclude the node of pinnedHost, because that node's HTTP API would write to the log as soon
	// as the node rejoins.
	httpNodes []int

	offers       chan leaseOffer // Leases that their holders have passed on by reference.
	burstStarted atomic.Bool     // An actor has called burst.
	queueStarted atomic.Bool     // An actor has called queueInOneSession.
	fillStarted  atomic.Bool     // An actor has called fillSemaphore.
	background   sync.WaitGroup  // Goroutines that end client network faults.
	ownNames     atomic.Int32    // Number of locks that lockRepeatedly has used.
	releases     releaseTracker
}

func newBusyWorkload(t *testing.T, s runSeed, rules string, total *coverage) *workload {
	t.Helper()
	r := s.newRand("world")
	w := &workload{
		recorder: &recorder{start: time.Now(), coverage: total}, seed: s, hasAccessRules: r.IntN(3) > 0,
		names: s.lockNames(), offers: make(chan leaseOffer, 4),
		gatewayTimeout: 5 * time.Second, maxKeyTTL: maxLeaseTTL,
	}
	w.startCluster(t, r, rules)
	for i := range 3 + r.IntN(2) {
		role := oneOf(r, roles...)
		if i == 0 {
			role = adminRole
		}
		w.hosts = append(w.hosts, w.newHost(t, fmt.Sprint(role.name, i), role, anyNode))
	}
	w.pinnedHost = w.newHost(t, adminRole.name+"-watch", adminRole, r.IntN(nodeCount))
	for node := range nodeCount {
		if node != w.pinnedHost.node || r.IntN(3) == 0 {
			w.httpNodes = append(w.httpNodes, node)
		}
	}
	return w
}

func (w *workload) startCluster(t *testing.T, r *rand.Rand, rules string, extra ...func(int, *lockd.Config)) {
	t.Helper()
	w.oracle, w.gatewayNet = newOracle(w), fakenet.New()
	t.Cleanup(func() { w.report(t) })
	retention := oneOf(r, 4, 4, 4, 32, 0)
	options := []func(int, *lockd.Config){testcluster.BubbleHTTP, w.addFaultHooks, func(i int, c *lockd.Config) {
		c.Heartbeat, c.DrainTimeout, c.LogRetention = 200*time.Millisecond, 3*time.Second, retention
		c.Applied = func(e lockd.Entry) { w.oracle.onApplied(i, e) }
	}}
	options = append(options, w.monitorJobs)
	if w.hasAccessRules {
		options = append(options, testcluster.BubbleAccess(t, rules))
	}
	w.cluster = testcluster.StartBubble(t, nodeCount, append(options, extra...)...)
	w.trace("run: access rules %t, log retention %d", w.hasAccessRules, retention)
}

// runBusy executes the workload, ends all faults and checks the final state.
func (w *workload) runBusy(t *testing.T) {
	t.Helper()
	var observers, workers sync.WaitGroup
	defer observers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w.startObservers(ctx, &observers)
	watchers := w.startWatchers(ctx, &observers)

	end := time.Now().Add(workloadTime)
	for _, a := range w.newActors() {
		workers.Go(func() { a.work(ctx, end, 150*time.Millisecond, operations()) })
	}
	// These operations take long, so in the mix above they would make all others rare.
	libraryUser := oneOf(w.seed.newRand("library user"), w.newActors()...).fork()
	workers.Go(func() { libraryUser.work(ctx, end, time.Second, libraryOperations()) })
	finishPool := w.startPool(ctx, &workers, 0, end)
	restoreNode := w.injectFaults(ctx, end)
	workers.Wait()
	w.background.Wait()
	finishPool()

	// Keep one node unavailable until no more entries are written. If a watch on that node fails to
	// catch up, a later entry could wake the watch and hide the bug.
	w.eventually(ctx, "leftover", w.oracle.describeLeftover)
	pause(ctx, time.Second)
	restoreNode()
	w.eventually(ctx, "leftover", w.oracle.describeLeftover)
	for _, watcher := range watchers {
		w.eventually(ctx, "watch behind", watcher.describeLag)
	}
	w.eventually(ctx, "leftover", func() string { return w.hosts[0].describeListedLeftover(ctx) })
	w.oracle.checkMinimumHolds()
	w.oracle.checkDelayedReleases()
	w.checkHealthyClient(ctx)
	w.oracle.checkForecasts()
	w.checkJobMetrics(ctx, "job metrics")
	w.checkFinalHistory(ctx, client.Period{From: end.Add(-workloadTime), To: end})
}

// startObservers starts the periodic checks and the operator, which run until ctx ends.
func (w *workload) startObservers(ctx context.Context, observers *sync.WaitGroup) {
	observers.Go(func() {
		for pause(ctx, checkInterval) {
			synctest.Wait()
			w.oracle.checkAll()
		}
	})
	observers.Go(func() { w.newAdmin("operator").breakOrphanedKeys(ctx) })
}

// newActors returns two actors for each host.
func (w *workload) newActors() (actors []*actor) {
	for _, h := range w.hosts {
		for i := range 2 {
			r := w.seed.newRand(fmt.Sprint(h.host, "/", i))
			actors = append(actors, &actor{
				workload: w, appHost: h, rand: r, number: i, lastElectors: map[string]*elector{},
			})
		}
	}
	return actors
}

// newAdmin returns an actor on the first host, which has all permissions.
func (w *workload) newAdmin(label string) *actor {
	return &actor{workload: w, appHost: w.hosts[0], rand: w.seed.newRand(label)}
}

// eventually fails the run unless problem returns the empty string within settleTime.
func (w *workload) eventually(ctx context.Context, kind string, problem func() string) {
	for deadline := time.Now().Add(settleTime); ; pause(ctx, 2*checkInterval) {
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
