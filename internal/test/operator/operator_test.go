//go:build unix

package operator

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	defaultSeeds  = 3
	shortSeeds    = 1
	coverageSeeds = 300 // Enough to run every procedure from any first seed.
	stepsPerSeed  = 8
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// TestOperator applies random sequences of procedures to a cluster.
//
// A seed does not determine the goroutine schedule or the node IDs, so a rare failure may need
// several runs to recur. LOCKD_TRACE=1 prints the steps of every seed together with the logs of the
// nodes.
func TestOperator(t *testing.T) {
	// The live heap is small and allocation is fast, so with the default setting the garbage
	// collector would run constantly.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var completed sync.Map // The names of the procedures that ran.
	count := seeds.Count(t, defaultSeeds, shortSeeds)
	seeds.Run(t, count, func(t *testing.T, seed uint64) { runSeed(t, seed, &completed) })
	for _, p := range procedures() {
		if _, ok := completed.Load(p.name); !ok && count >= coverageSeeds && !t.Failed() {
			t.Errorf("procedure %q never ran in %d seeds", p.name, count)
		}
	}
}

func runSeed(t *testing.T, seed uint64, completed *sync.Map) {
	t.Helper()
	// Restore and Recover reject a clock that is behind the modification times of real files.
	start := time.Now().Add(24 * time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		h := &harness{
			t:    t,
			rand: rand.New(rand.NewPCG(seed, 0)),
			net:  fakenet.New(),
			root: t.TempDir(),
			report: &report{
				t:            t,
				start:        start,
				verbose:      os.Getenv("LOCKD_TRACE") != "",
				failureKinds: map[string]bool{},
			},
			failedVoterSlots: map[int]bool{},
			removedIDs:       map[string]bool{},
			lastHealthy:      map[string]time.Time{},
		}
		defer h.print()
		defer time.Sleep(time.Minute) // Let memberlist's last probes time out.
		defer h.crashAll()
		h.deploy()
		defer h.startWorkers()()
		h.runSteps(seed, completed)
	})
}

// harness is the state of one run. Only the test's goroutine uses it, except for the fields report
// and clients.
type harness struct {
	*report
	deployment
	t         *testing.T
	rand      *rand.Rand
	net       *fakenet.Network
	root      string // The parent of all data directories and backups.
	nameCount int    // The number of calls of newName.
	clients   clients

	machines    []*machine // Every machine that was ever used.
	oldDisks    []*disk    // Data directories that were replaced by wipe.
	backups     []backup
	caDir       string   // The directory of the current CA, or empty before TLS is enabled.
	ackedLeases []string // The leases that the cluster must contain.

	generation int             // The number of restores and recoveries so far.
	view       clusterView     // The latest configuration that a leader reported.
	removedIDs map[string]bool // The IDs of the nodes that the operator removed.
	// restartedOldMemberID is the ID of the last member that was restarted while it was being
	// replaced.
	restartedOldMemberID string
	lastHealthy          map[string]time.Time // The last time each node ID was running and connected.

	// maxFailedVoterSlots is the maximum number of machines that may fail between two calls of
	// settle. A machine and its replacements share a position and count as one. The limit is always
	// a minority of the voters, so the cluster must keep serving requests however often those
	// machines fail.
	maxFailedVoterSlots int
	failedVoterSlots    map[int]bool
	// settled is true if no machine has changed since the last call of settle.
	settled bool
}

// procedure is one kind of step.
type procedure struct {
	name      string
	weight    int
	run       func(*harness) bool // It returns false if the procedure does not apply now.
	followUps []string            // Risky follow-up procedures, which are chosen more often.
}

const recoverName, replaceCAName = "recover", "replace the CA"

func procedures() []procedure {
	const loseDisk, startOldDisk = "lose a disk", "start an old directory"
	const reuse, backUp = "reuse retired machines", "back up"
	return []procedure{
		{"restart", 2, (*harness).restart, nil},
		{"stop", 2, (*harness).stopOne, nil},
		{"isolate", 2, (*harness).isolateOne, []string{backUp}},
		{"transfer leadership", 1, (*harness).transferLeadership, nil},
		{"power outage", 2, (*harness).powerOutage, nil},
		{loseDisk, 4, (*harness).loseDisk, []string{loseDisk, startOldDisk}},
		{startOldDisk, 3, (*harness).startOldDisk, nil},
		{"add", 2, (*harness).addNode, []string{"restore"}},
		{"remove", 3, (*harness).removeNode, []string{backUp}},
		{"replace", 3, (*harness).replaceNode, []string{loseDisk, startOldDisk}},
		{"move", 2, (*harness).moveCluster, []string{reuse}},
		{reuse, 2, (*harness).reuseMachines, nil},
		{backUp, 3, (*harness).backUpAny, nil},
		{"restore", 3, (*harness).restore, []string{startOldDisk}},
		{recoverName, 3, (*harness).recoverCluster, []string{loseDisk}},
		{"unstable period", 4, (*harness).unstablePeriod, []string{recoverName}},
		{"revert the cluster", 1, (*harness).revertSettledCluster, nil},
		{"remove the bootstrap settings", 1, (*harness).removeBootstrapSettings, []string{"restore"}},
		{"enable a gossip key", 1, (*harness).enableGossipKey, nil},
		{"enable TLS", 1, (*harness).enableTLS, []string{replaceCAName}},
		{replaceCAName, 2, (*harness).replaceCA, nil},
	}
}

// runSteps runs random procedures. The weights of the procedures depend on the seed, so some runs
// repeat a few procedures many times.
func (h *harness) runSteps(seed uint64, completed *sync.Map) {
	var choices []procedure
	for _, p := range procedures() {
		for range p.weight * oneOf(h.rand, 1, 1, 4) {
			choices = append(choices, p)
		}
	}
	var p procedure
	// Start with the procedures that only a few deployments allow.
	if h.realDisks {
		p.followUps = append(p.followUps, recoverName)
	}
	if h.tls == tlsRequire {
		p.followUps = append(p.followUps, replaceCAName)
	}
	for step := range uint64(stepsPerSeed) {
		// The number of retries depends on the goroutine schedule. Each step has its own random
		// source, so that retries do not change later steps.
		h.rand = rand.New(rand.NewPCG(seed, step+1))
		p = h.runStep(choices, p.followUps)
		h.check()
		h.checkVerification()
		completed.Store(p.name, true)
		h.trace("-- step %d done: %s", step+1, p.name)
		if h.oneIn(4) {
			h.settle()
		} else {
			h.pause()
		}
	}
	if h.oneIn(2) {
		h.swapAddresses()
	}
	h.settle()
	h.check()
	h.checkLeases()
	h.checkHistory()
	h.waitUntil(h.leaderPlacementProblem)
}

// runStep runs one procedure that applies now. It often selects one of the preferred ones.
func (h *harness) runStep(choices []procedure, preferred []string) procedure {
	p := oneOf(h.rand, choices...)
	if len(preferred) > 0 && h.oneIn(2) {
		name := oneOf(h.rand, preferred...)
		p = choices[slices.IndexFunc(choices, func(p procedure) bool { return p.name == name })]
	}
	for !p.run(h) {
		p = oneOf(h.rand, choices...)
	}
	return p
}

// pause lets autopilot work for a random time. The durations are concentrated near its deadlines.
func (h *harness) pause() {
	base := oneOf(h.rand, 0, 0, 2*time.Second, stableTime-time.Second, stableTime+2*time.Second, replaceAfter)
	h.sleep(base + h.randomDuration(2*time.Second))
}

// oneIn returns true once in n calls on average.
func (h *harness) oneIn(n int) bool { return h.rand.IntN(n) == 0 }

func (h *harness) randomDuration(d time.Duration) time.Duration {
	return time.Millisecond + time.Duration(h.rand.Int64N(int64(d))).Truncate(time.Millisecond)
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// report collects the steps and the failures of one run. It is safe for concurrent use.
type report struct {
	t       *testing.T
	start   time.Time
	verbose bool

	mu           sync.Mutex // Guards the fields below.
	lines        []string
	failureKinds map[string]bool // The kinds of failure that were reported.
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

// fail reports the first failure of each kind. The run continues.
func (r *report) fail(kind, format string, args ...any) {
	r.mu.Lock()
	repeated := r.failureKinds[kind]
	r.failureKinds[kind] = true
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

// abort reports a failure and ends the run. It probes the endpoints first, because a likely cause
// is that the nodes have split into two clusters.
func (h *harness) abort(kind, format string, args ...any) {
	h.fail(kind, format, args...)
	for _, m := range h.running() {
		s := m.status
		h.trace("%s: %s in cluster %.8s, leader %q, members %s %s",
			m, s.Role, s.Cluster, s.Leader, describe(s.Nodes), s.Waits)
	}
	h.probeEndpoints()
	h.t.FailNow()
}
