package operator

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/memnet"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	defaultSeeds  = 3
	shortSeeds    = 1
	coverageSeeds = 200 // Enough to run every procedure from any first seed.
	stepsPerSeed  = 8
)

// TestOperator applies random sequences of procedures to a cluster.
//
// LOCKD_SEED is the first seed and LOCKD_SEEDS is the number of seeds. A seed does not fix the
// goroutine schedule or the node IDs, so a rare failure may need several runs to recur. The batch
// stops after LOCKD_FAILURES failed seeds, by default 3. LOCKD_TRACE=1 prints the steps of every
// seed together with the logs of the nodes.
func TestOperator(t *testing.T) {
	seeds := defaultSeeds
	if testing.Short() {
		seeds = shortSeeds
	}
	first, seeds := testcluster.EnvInt(t, "LOCKD_SEED", 1), testcluster.EnvInt(t, "LOCKD_SEEDS", seeds)
	maxFailures := testcluster.EnvInt(t, "LOCKD_FAILURES", 3)
	// The live heap is small and allocation is fast, so the default would collect constantly.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var completed sync.Map // The names of the procedures that ran.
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
						t.Logf("replay: make soak SUITE=operator SEED=%d SEEDS=1", seed)
					}
				})
				runSeed(t, seed, &completed)
			})
		}
	})
	for _, p := range procedures() {
		if _, ok := completed.Load(p.name); !ok && seeds >= coverageSeeds && !t.Failed() {
			t.Errorf("procedure %q never ran in %d seeds", p.name, seeds)
		}
	}
}

func runSeed(t *testing.T, seed int, completed *sync.Map) {
	t.Helper()
	// Restore and Recover reject a clock that is behind the modification times of real files.
	start := time.Now().Add(24 * time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		w := &world{
			t: t, rand: rand.New(rand.NewPCG(uint64(seed), 0)), net: memnet.New(), root: t.TempDir(),
			report: &report{t: t, start: start, verbose: os.Getenv("LOCKD_TRACE") != "", failed: map[string]bool{}},
			failed: map[int]bool{}, removed: map[string]bool{}, lastHealthy: map[string]time.Time{},
		}
		defer w.print()
		defer time.Sleep(time.Minute) // Let memberlist's last probes time out.
		defer w.crashAll()
		w.deploy()
		defer w.startWorkers()()
		w.runSteps(completed)
	})
}

// world is the state of one seed. Only the goroutine of the test uses it, except for report and
// clients.
type world struct {
	*report
	deployment
	t       *testing.T
	rand    *rand.Rand
	net     *memnet.Network
	root    string // The parent of all data directories and backups.
	names   int    // The number of calls of newName.
	clients clients

	machines []*machine // Every machine that was ever used.
	oldDisks []*disk    // Data directories that were lost or moved aside.
	backups  []backup
	acked    []string // The leases that the cluster must contain.

	generation  int                  // The number of restores and recoveries so far.
	view        view                 // The latest configuration that a leader reported.
	removed     map[string]bool      // The IDs of the nodes that the operator removed.
	lastHealthy map[string]time.Time // When each node, by ID, last ran and was connected.

	// At most tolerance seats may fail between two calls of settle. They are always a minority, so
	// the cluster must serve however often and in whatever way they fail.
	tolerance int
	failed    map[int]bool
	settled   bool // No machine has changed since settle.
}

// procedure is one kind of step.
type procedure struct {
	name   string
	weight int
	run    func(*world) bool // It returns false if the procedure does not apply now.
}

func procedures() []procedure {
	return []procedure{
		{"restart", 2, (*world).restart},
		{"stop", 2, (*world).stopOne},
		{"isolate", 2, (*world).isolateOne},
		{"transfer leadership", 1, (*world).transfer},
		{"power outage", 1, (*world).powerOutage},
		{"lose a disk", 6, (*world).loseDisk},
		{"bring back an old directory", 4, (*world).bringBack},
		{"add", 2, (*world).add},
		{"remove", 3, (*world).remove},
		{"replace", 3, (*world).replace},
		{"move", 2, (*world).move},
		{"reuse retired machines", 6, (*world).reuseRetired},
		{"back up", 4, (*world).backUpAny},
		{"restore", 2, (*world).restore},
		{"recover", 2, (*world).recoverCluster},
		{"enable a gossip key", 1, (*world).enableGossipKey},
		{"enable TLS", 1, (*world).enableTLS},
	}
}

// runSteps runs random procedures. Each seed has its own weights, so some seeds repeat a few
// procedures many times.
func (w *world) runSteps(completed *sync.Map) {
	var choices []procedure
	for _, p := range procedures() {
		for range p.weight * oneOf(w.rand, 1, 1, 4) {
			choices = append(choices, p)
		}
	}
	for step := 1; step <= stepsPerSeed; {
		p := oneOf(w.rand, choices...)
		if !p.run(w) {
			continue
		}
		w.check()
		completed.Store(p.name, true)
		w.trace("-- step %d done: %s", step, p.name)
		step++
		if w.chance(4) {
			w.settle()
		} else {
			w.pause()
		}
	}
	w.settle()
	w.check()
}

// pause lets autopilot work for a random time. The durations cluster around its deadlines.
func (w *world) pause() {
	base := oneOf(w.rand, 0, 0, 2*time.Second, stableTime-time.Second, stableTime+2*time.Second, replaceAfter)
	w.sleep(base + w.upTo(2*time.Second))
}

// chance returns true once in n calls on average.
func (w *world) chance(n int) bool { return w.rand.IntN(n) == 0 }

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Millisecond + time.Duration(w.rand.Int64N(int64(d))).Truncate(time.Millisecond)
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// report collects the steps and the failures of one seed. It is safe for concurrent use.
type report struct {
	t       *testing.T
	start   time.Time
	verbose bool

	mu     sync.Mutex // Guards the fields below.
	lines  []string
	failed map[string]bool // The kinds of failure that were reported.
}

func (r *report) trace(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf("%8.3f ", time.Since(r.start).Seconds())+fmt.Sprintf(format, args...))
}

// Write adds a log line of a node to the trace.
func (r *report) Write(line []byte) (int, error) {
	r.trace("        %s", strings.TrimSpace(string(line)))
	return len(line), nil
}

// fail reports the first failure of each kind. The seed continues.
func (r *report) fail(kind, format string, args ...any) {
	r.mu.Lock()
	repeated := r.failed[kind]
	r.failed[kind] = true
	r.mu.Unlock()
	if !repeated {
		text := kind + ": " + fmt.Sprintf(format, args...)
		r.trace("FAILURE %s", text)
		r.t.Error(text)
	}
}

func (r *report) print() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.verbose || r.t.Failed() {
		r.t.Logf("steps:\n%s", strings.Join(r.lines, "\n"))
	}
}

// abort reports a failure after which the seed cannot continue. It probes the endpoints first,
// because a second cluster is a likely cause.
func (w *world) abort(kind, format string, args ...any) {
	w.fail(kind, format, args...)
	for _, m := range w.running() {
		s := m.status
		w.trace("%s: %s in cluster %.8s, leader %q, members %s %s", m, s.Role, s.Cluster, s.Leader, describe(s.Nodes), s.Waits)
	}
	w.probeEndpoints()
	w.t.FailNow()
}
