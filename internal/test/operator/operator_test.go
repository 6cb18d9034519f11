package operator

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	defaultSeeds  = 3
	shortSeeds    = 1
	coverageSeeds = 300 // Enough to run every procedure from any first seed.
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
				runSeed(t, uint64(seed), &completed)
			})
		}
	})
	for _, p := range procedures() {
		if _, ok := completed.Load(p.name); !ok && seeds >= coverageSeeds && !t.Failed() {
			t.Errorf("procedure %q never ran in %d seeds", p.name, seeds)
		}
	}
}

func runSeed(t *testing.T, seed uint64, completed *sync.Map) {
	t.Helper()
	// Restore and Recover reject a clock that is behind the modification times of real files.
	start := time.Now().Add(24 * time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		w := &world{
			t: t, rand: rand.New(rand.NewPCG(seed, 0)), net: fakenet.New(), root: t.TempDir(),
			report: &report{t: t, start: start, verbose: os.Getenv("LOCKD_TRACE") != "", failed: map[string]bool{}},
			failed: map[int]bool{}, removed: map[string]bool{}, lastHealthy: map[string]time.Time{},
		}
		defer w.print()
		defer time.Sleep(time.Minute) // Let memberlist's last probes time out.
		defer w.crashAll()
		w.deploy()
		defer w.startWorkers()()
		w.runSteps(seed, completed)
	})
}

// world is the state of one seed. Only the goroutine of the test uses it, except for report and
// clients.
type world struct {
	*report
	deployment
	t       *testing.T
	rand    *rand.Rand
	net     *fakenet.Network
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
	returned    string               // The ID of the last member that came back during its replacement.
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
	next   []string          // Procedures that are risky after this one, and so follow it more often.
}

func procedures() []procedure {
	const loseDisk, bringBack = "lose a disk", "bring back an old directory"
	const reuse, backUp = "reuse retired machines", "back up"
	return []procedure{
		{"restart", 2, (*world).restart, nil},
		{"stop", 2, (*world).stopOne, nil},
		{"isolate", 2, (*world).isolateOne, []string{backUp}},
		{"transfer leadership", 1, (*world).transfer, nil},
		{"power outage", 2, (*world).powerOutage, nil},
		{loseDisk, 4, (*world).loseDisk, []string{loseDisk, bringBack}},
		{bringBack, 3, (*world).bringBack, nil},
		{"add", 2, (*world).add, nil},
		{"remove", 3, (*world).remove, []string{backUp}},
		{"replace", 3, (*world).replace, []string{loseDisk, bringBack}},
		{"move", 2, (*world).move, []string{reuse}},
		{reuse, 2, (*world).reuseRetired, nil},
		{backUp, 3, (*world).backUpAny, nil},
		{"restore", 2, (*world).restore, []string{bringBack}},
		{"recover", 2, (*world).recoverCluster, []string{loseDisk}},
		{"enable a gossip key", 1, (*world).enableGossipKey, nil},
		{"enable TLS", 1, (*world).enableTLS, nil},
	}
}

// runSteps runs random procedures. Each seed has its own weights, so some seeds repeat a few
// procedures many times.
func (w *world) runSteps(seed uint64, completed *sync.Map) {
	var choices []procedure
	for _, p := range procedures() {
		for range p.weight * oneOf(w.rand, 1, 1, 4) {
			choices = append(choices, p)
		}
	}
	var p procedure
	for step := range uint64(stepsPerSeed) {
		// Retries depend on the schedule. A stream per step keeps them from changing later steps.
		w.rand = rand.New(rand.NewPCG(seed, step+1))
		p = w.runStep(choices, p.next)
		w.check()
		completed.Store(p.name, true)
		w.trace("-- step %d done: %s", step+1, p.name)
		if w.chance(4) {
			w.settle()
		} else {
			w.pause()
		}
	}
	w.settle()
	w.check()
}

// runStep runs one procedure that applies now. It often selects one of the preferred ones.
func (w *world) runStep(choices []procedure, preferred []string) procedure {
	p := oneOf(w.rand, choices...)
	if len(preferred) > 0 && w.chance(2) {
		name := oneOf(w.rand, preferred...)
		p = choices[slices.IndexFunc(choices, func(p procedure) bool { return p.name == name })]
	}
	for !p.run(w) {
		p = oneOf(w.rand, choices...)
	}
	return p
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
		w.trace("%s: %s in cluster %.8s, leader %q, members %s %s",
			m, s.Role, s.Cluster, s.Leader, describe(s.Nodes), s.Waits)
	}
	w.probeEndpoints()
	w.t.FailNow()
}
