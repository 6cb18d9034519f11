package rolling

import (
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// A pairing is the CLI binary and the server binary that one run of a scenario uses.
type pairing struct{ cli, server binary }

func (p pairing) String() string { return "cli=" + p.cli.version + ",server=" + p.server.version }

// A scenario is a sequence of command lines. It has no fixed expected results. Instead, its results
// with the released binary are the reference for the current build.
type scenario struct {
	name string
	run  func(*shell)
	// mostlyIdle is true if the scenario spends most of its time waiting for timers.
	mostlyIdle bool
}

// restoreSignals gives child processes the default behavior for SIGINT and SIGHUP. If this process
// ignores a signal, as it does under nohup, its children ignore the signal too unless this process
// installs a handler.
func restoreSignals() {
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
}

// TestCLIScenarios runs the scenarios with the current build only. It has no reference results, so
// it checks what a scenario requires in order to finish: locks are granted and queued, commands
// receive the token of their hold, signals end processes, and JSON output is valid.
func TestCLIScenarios(t *testing.T) {
	tier.System(t)
	t.Parallel()
	restoreSignals()
	current := currentBuild(t)
	runScenarios(t, func(t *testing.T, i int) { scenarios[i].run(newShell(t, pairing{current, current})) })
}

// runScenarios calls test in a subtest for each index of scenarios. The mostly idle scenarios run
// concurrently. The others keep the CPUs busy, so they run one at a time.
func runScenarios(t *testing.T, test func(t *testing.T, i int)) {
	var cpuMu sync.Mutex
	var group sync.WaitGroup
	for i, sc := range scenarios {
		group.Go(func() {
			if !sc.mostlyIdle {
				cpuMu.Lock()
				defer cpuMu.Unlock()
			}
			t.Run(sc.name, func(t *testing.T) { test(t, i) })
		})
	}
	group.Wait()
}

// TestReleasedCLI checks that the current build is compatible with the version that LOCKD_OLD
// selects. It runs the same command lines with both, and compares the exit codes, the
// machine-readable output and the environment variables that child commands receive. It also runs
// the old CLI against the current server, and the current CLI against the old server.
func TestReleasedCLI(t *testing.T) {
	tier.System(t)
	t.Parallel()
	restoreSignals()
	old := oldBuild(t)
	baselines := make([]transcript, len(scenarios))
	runScenarios(t, func(t *testing.T, i int) { baselines[i] = scenarios[i].compare(t, old) })
	if slices.ContainsFunc(baselines, func(b transcript) bool { return b == nil }) {
		return // a scenario has failed or was excluded by -run
	}
	var steps strings.Builder
	for _, r := range slices.Concat(baselines...) {
		if r.field == "exit" {
			steps.WriteString(r.step + " \n")
		}
	}
	checkCoverage(t, old, "", steps.String())
}

// compare runs the scenario with every pairing, and fails the test if the results differ from those
// of the old version. It returns the transcript of that version.
func (sc scenario) compare(t *testing.T, old binary) transcript {
	current := currentBuild(t)
	pairings := []pairing{{old, old}, {current, current}, {old, current}, {current, old}}
	transcripts := sc.runAll(t, pairings)
	if len(transcripts) < len(pairings) {
		t.Fatal("the scenario did not finish with every pairing")
	}
	baseline := transcripts[pairings[0]]
	for _, p := range pairings[1:] {
		if diffs := transcripts[p].differences(baseline); len(diffs) > 0 {
			t.Errorf("results of %v differ from those of version %s:\n%s", p, old.version, strings.Join(diffs, "\n"))
		}
	}
	return baseline
}

// runAll runs the scenario in all pairings concurrently, each with its own nodes.
func (sc scenario) runAll(t *testing.T, pairings []pairing) map[pairing]transcript {
	var group sync.WaitGroup
	var mu sync.Mutex
	transcripts := map[pairing]transcript{}
	for _, p := range pairings {
		group.Go(func() {
			t.Run(p.String(), func(t *testing.T) {
				s := newShell(t, p)
				sc.run(s)
				mu.Lock()
				defer mu.Unlock()
				transcripts[p] = s.results
			})
		})
	}
	group.Wait()
	return transcripts
}

// helpCommand matches a line of a help text that lists a subcommand.
var helpCommand = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*)   *[a-zA-Z]`)

// checkCoverage verifies that the scenarios ran every subcommand of command that b's help text
// lists. The steps argument contains all command lines that they ran. If command is empty, the
// top-level commands are checked.
func checkCoverage(t *testing.T, b binary, command, steps string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), b.path, strings.Fields("help "+command)...).Output()
	if err != nil {
		t.Fatalf("%s: help %s: %v", b.version, command, err)
	}
	subcommands := helpCommand.FindAllStringSubmatch(string(out), -1)
	if len(subcommands) == 0 && !strings.Contains(steps, "lockd "+command+" ") {
		t.Errorf("no scenario runs \"lockd %s\", which exists in version %s", command, b.version)
	}
	for _, match := range subcommands {
		checkCoverage(t, b, strings.TrimSpace(command+" "+match[1]), steps)
	}
}
