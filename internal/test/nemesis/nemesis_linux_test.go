package nemesis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/clockskew"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

// totals accumulates the statistics of all scenarios.
type totals struct {
	scenarios       int64
	operations      int64
	grants          int64
	unknownOutcomes int64
	affectedByKind  map[faultKind]int64
}

// requireNemesis skips the test unless LOCKD_NEMESIS is set. It fails the test if the binary cannot
// skew clocks.
func requireNemesis(t *testing.T) {
	t.Helper()
	if os.Getenv("LOCKD_NEMESIS") == "" {
		t.Skip("LOCKD_NEMESIS is not set: run make soak SUITE=nemesis")
	}
	netlab.RequireRoot(t)
	if !clockskew.Enabled {
		t.Fatal("clock faults need the clockskew tag and overlay: run make soak SUITE=nemesis")
	}
}

// settingsFromEnv returns the total run time and the first seed.
func settingsFromEnv(t *testing.T) (length time.Duration, seed uint64) {
	t.Helper()
	length = scenarioLength
	var err error
	if text := os.Getenv("LOCKD_NEMESIS"); text != "" {
		if length, err = time.ParseDuration(text); err != nil || length < 10*time.Second {
			t.Fatalf("invalid LOCKD_NEMESIS=%q: want a duration of at least 10s", text)
		}
	}
	return length, seeds.First(t)
}

// TestNemesis runs scenarios with consecutive seeds for the duration in LOCKD_NEMESIS. If that is
// less than scenarioLength, it runs one shortened scenario.
func TestNemesis(t *testing.T) {
	tier.Full(t)
	requireNemesis(t)
	length, firstSeed := settingsFromEnv(t)
	total := totals{affectedByKind: map[faultKind]int64{}}
	start := time.Now()
	for seed := firstSeed; !t.Failed() && (seed == firstSeed || time.Since(start)+scenarioLength <= length); seed++ {
		p := newPlan(seed, min(length, scenarioLength))
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runScenario(t, p, &total) })
		if err := errors.Join(checkNoChildren(), checkNoNamespaces()); err != nil {
			t.Error(err)
		}
	}
	if total.scenarios >= 2*scenariosPerBlock-1 ||
		total.scenarios == scenariosPerBlock && firstSeed%scenariosPerBlock == 1 {
		for _, k := range allKinds() {
			if total.affectedByKind[k.kind] == 0 {
				t.Errorf("fault kind %q had no effect in any scenario", k.kind)
			}
		}
	}
	t.Logf("%d scenarios, %d operations (%d with unknown outcome), %d grants; affected by faults: %v",
		total.scenarios, total.operations, total.unknownOutcomes, total.grants, total.affectedByKind)
}

// artifactDir returns a temporary directory that is kept if the test fails.
func artifactDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "lockd-nemesis-") //nolint:usetesting // must outlive a failed test
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("artifacts kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// runScenario runs one plan on a new cluster and checks the result.
func runScenario(t *testing.T, p plan, total *totals) {
	dir := artifactDir(t)
	var tb *testbed
	t.Cleanup(func() { // runs after the testbed's cleanups
		if t.Failed() {
			t.Logf("replay: make soak SUITE=nemesis TIME=%v SEED=%d\n%s", p.length, p.seed, p)
		}
		if tb != nil {
			if err := checkUnmounted(tb.disks); err != nil {
				t.Error(err)
			}
		}
	})
	if err := os.WriteFile(filepath.Join(dir, "plan"), []byte(p.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	tb = newTestbed(t, dir, p.seed, true, addMembers)
	tb.logEvent("begin")
	run := tb.runPlan(p)
	recoveryErr := tb.checkRecovery()
	if err := errors.Join(recoveryErr, tb.checkLogs()); err != nil {
		t.Error(err)
	}
	// One fault can mask another. For example, an isolated node writes nothing to its hung disk. A
	// scenario may therefore contain some faults without effect. TestNemesis checks separately that
	// each fault kind has an effect at least once in scenariosPerBlock scenarios.
	for _, f := range run.ineffectiveFaults {
		t.Logf("fault had no effect: %s", f)
	}
	if len(run.ineffectiveFaults) > len(p.faults)/3 {
		t.Errorf("%d of %d faults had no effect, want at most a third", len(run.ineffectiveFaults), len(p.faults))
	}
	if recoveryErr != nil {
		return // the histories are incomplete
	}
	result, err := checkScenario(dir, p, run.affectedByKind)
	if err != nil {
		t.Fatal(err)
	}
	if err := result.Err(); err != nil {
		t.Error(err)
	}
	tb.report(result, run, total)
}

// TestNemesisRecheck runs the checker again on the artifacts in LOCKD_NEMESIS_DIR. LOCKD_SEED must
// be the scenario's seed.
func TestNemesisRecheck(t *testing.T) {
	tier.Full(t)
	dir := os.Getenv("LOCKD_NEMESIS_DIR")
	if dir == "" {
		t.Skip("LOCKD_NEMESIS_DIR is not set")
	}
	length, seed := settingsFromEnv(t)
	p := newPlan(seed, min(length, scenarioLength))
	affectedByKind := map[faultKind]int64{}
	for k := range p.counts() {
		affectedByKind[k] = 1 // the real counts are not recorded
	}
	result, err := checkScenario(dir, p, affectedByKind)
	if err != nil {
		t.Fatal(err)
	}
	if err := result.Err(); err != nil {
		t.Error(err)
	}
}

// report checks for lost updates, logs the scenario's statistics and adds them to the totals.
func (tb *testbed) report(result *checker.Result, run *planRunner, total *totals) {
	tb.t.Helper()
	writes, lost, stale := tb.registers.stats()
	if lost != 0 {
		tb.t.Errorf("lost %d of %d counter writes, want 0", lost, writes)
	}
	total.scenarios++
	total.operations += result.Operations
	total.grants += result.Grants
	total.unknownOutcomes += result.UnknownOutcomes
	for k, n := range run.affectedByKind {
		total.affectedByKind[k] += n
	}
	tb.t.Logf("%v: %d operations, %d unknown (%d applied), %d grants, %d writes, %d stale requests rejected; "+
		"%d entries, %d responses compared, %d expiries, %d locks searched, %d locks skipped; affected by faults: %v",
		time.Since(tb.startTime).Round(time.Second), result.Operations, result.UnknownOutcomes,
		result.UnackedApplied, result.Grants, writes, stale, result.Entries, result.Responses, result.Expiries,
		result.SearchedLocks, result.SkippedLocks, run.affectedByKind)
}
