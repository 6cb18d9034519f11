package rolling

import (
	"cmp"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/internal/test/tier"
)

// A pairing is the CLI binary and the server binary that one run of a scenario uses.
type pairing struct{ cli, server binary }

func (p pairing) String() string { return "cli=" + p.cli.Version + ",server=" + p.server.Version }

// A scenario is a sequence of command lines. It has no fixed expected results. Instead, its results
// with the released binaries are the reference for the current build.
type scenario struct {
	name string
	run  func(*shell)
	// minVersion is the first version that has the scenario's commands. If it is empty, all
	// versions have them.
	minVersion string
	// mostlyIdle is true if the scenario spends most of its time waiting for timers.
	mostlyIdle bool

	// knownBugs maps a version to a description of a bug that the scenario triggers in it. The
	// current build is not compared with those versions.
	knownBugs map[string]string
}

// A correction is an intentional difference between the CLI of a released version and the current
// CLI. It rewrites one recorded result of that version to the value that is expected now.
type correction struct {
	version  string // empty for all versions
	scenario string // empty for all scenarios
	// stepPattern is a regular expression that selects the steps to correct. If it is empty, it
	// selects every step.
	stepPattern string
	field       string
	// valuePattern is a regular expression that matches the part of the value to replace.
	valuePattern string
	replacement  string
	reason       string
	// By default, a correction applies to the current CLI with any server.
	needsCurrentServer, anyCLI bool
}

// zeroID is the text form of an all-zero 16-byte ID.
const zeroID = "00000000000000000000000000000000"

var corrections = []correction{
	{
		version: "0.2.0", field: "$LOCKD_SESSION", valuePattern: zeroID, replacement: ownSession,
		reason: "0.2.0 always set LOCKD_SESSION to the zero ID",
	},
	{
		version:      "0.2.0",
		stepPattern:  `^lockd session show \$SESSION$`,
		field:        "exit",
		valuePattern: "exit status 1",
		replacement:  "exit status 0",
		reason:       "0.2.0 always set LOCKD_SESSION to the zero ID, so the session was not found",
	},
	{
		version:      "0.1.0",
		stepPattern:  "^lockd lock a --ttl 1ms",
		field:        "exit",
		valuePattern: "exit status 1",
		replacement:  "exit status 2",
		reason:       "an out-of-range TTL is a usage error (exit status 2) since 0.2.0",
	},
	{
		version: "0.2.0", stepPattern: `^lockd watch .* \| object( \(run 2\))?$`, field: "json0.revision",
		valuePattern: "[0-9a-f]{32}", replacement: zeroID,
		reason: "events that describe the initial state now have a zero revision, " +
			"because resuming from one of them skipped the rest of that state",
	},
	{
		version:      "0.2.0",
		stepPattern:  `^lockd watch .* \| line( \(run 2\))?$`,
		field:        "stdout",
		valuePattern: "[0-9a-f]{32}-",
		replacement:  zeroID + "-",
		reason:       "LOCKD_EVENT_REVISION is also zero for events that describe the initial state",
	},
	{
		version: "0.3.0", stepPattern: `^lockd setup --dir setup n1=.* -o json$`, field: "json0",
		valuePattern: "16", replacement: "17", reason: "setup also writes admin.credential, which it lists last",
	},
	{
		version: "0.3.0", stepPattern: `^ls tls setup$`, field: "stdout",
		valuePattern: `admin\.env`, replacement: `admin.credential\nadmin.env`,
		reason: "setup also writes admin.credential",
	},
	{
		version: "0.3.0", stepPattern: `^tar -tf setup/n1.tar$`, field: "stdout",
		valuePattern: `gossip\.key`, replacement: `gossip.key\nbackup.env\nbootstrap.json`,
		reason: "the archive also has the settings of the backup timer and the bootstrap file",
	},
	{
		stepPattern: `^lockd top --once -o json$`, field: "json0.locks[0].granted",
		needsCurrentServer: true, anyCLI: true,
		valuePattern: "^0$", replacement: "1", reason: "top did not count the grant before the first wait",
	},
	{
		scenario: "signals", stepPattern: `^lockd lock job -c "\$HOLD"$`, needsCurrentServer: true,
		field: "$LOCKD_PREVIOUS_TOKEN", valuePattern: "^0$", replacement: anyIdentifier,
		reason: "the token of an interrupted run was not recorded",
	},
	{
		scenario: "elect", stepPattern: `^lockd elect scheduler --value one:80 `, needsCurrentServer: true,
		field: "$LOCKD_PREVIOUS_TOKEN", valuePattern: "^0$", replacement: anyIdentifier,
		reason: "the token of a failed run was not recorded",
	},
}

// applyCorrections returns a copy of a version's transcript with the corrections that apply to a
// pairing.
func (sc scenario) applyCorrections(t *testing.T, version string, p pairing, results transcript) transcript {
	t.Helper()
	results = slices.Clone(results)
	for _, c := range corrections {
		if cmp.Or(c.version, version) != version || cmp.Or(c.scenario, sc.name) != sc.name ||
			(p.cli != currentBuild(t) && !c.anyCLI) || (p.server != currentBuild(t) && c.needsCurrentServer) {
			continue
		}
		step, pattern := regexp.MustCompile(c.stepPattern), regexp.MustCompile(c.valuePattern)
		for i, r := range results {
			if r.field == c.field && step.MatchString(r.step) && pattern.MatchString(r.value) {
				results[i].value = pattern.ReplaceAllLiteralString(r.value, c.replacement)
				t.Logf("%s: expecting %s to be %s, because %s", r.step, r.field, results[i].value, c.reason)
			}
		}
	}
	return results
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

// TestReleasedCLI checks that the current build is compatible with the releases that LOCKD_OLD
// selects. It runs the same command lines with both, and compares the exit codes, the
// machine-readable output and the environment variables that child commands receive. It also runs
// each released CLI against the current server, and the current CLI against each released server.
func TestReleasedCLI(t *testing.T) {
	tier.System(t)
	t.Parallel()
	restoreSignals()
	var releasedBinaries []binary
	for _, r := range oldVersions(t) {
		if !slices.Contains(releases.All(t), r) {
			t.Skip("the scenarios and corrections describe only releases; set LOCKD_OLD to latest or releases")
		}
		releasedBinaries = append(releasedBinaries, buildOld(t, r))
	}
	baselines := make([]map[string]transcript, len(scenarios))
	runScenarios(t, func(t *testing.T, i int) { baselines[i] = scenarios[i].compare(t, releasedBinaries) })
	if slices.ContainsFunc(baselines, func(b map[string]transcript) bool { return b == nil }) {
		return // a scenario has failed or was excluded by -run
	}
	for _, b := range releasedBinaries {
		var steps strings.Builder
		for _, baseline := range baselines {
			for _, r := range baseline[b.Version] {
				if r.field == "exit" {
					steps.WriteString(r.step + " \n")
				}
			}
		}
		checkCoverage(t, b, "", steps.String())
	}
}

// compare runs the scenario with every pairing, and fails the test if the results differ from those
// of a released version. It returns the transcript of each released version.
func (sc scenario) compare(t *testing.T, releasedBinaries []binary) map[string]transcript {
	current := currentBuild(t)
	releasedBinaries = slices.DeleteFunc(slices.Clone(releasedBinaries), func(b binary) bool {
		reason, hasBug := sc.knownBugs[b.Version]
		if hasBug {
			t.Logf("skipping the comparison with %s, which has a known bug: %s", b.Version, reason)
		}
		return hasBug || !sc.appliesTo(t, b)
	})
	pairings := []pairing{{current, current}}
	for _, oldBinary := range releasedBinaries {
		pairings = append(pairings, pairing{oldBinary, oldBinary}, pairing{oldBinary, current},
			pairing{current, oldBinary})
	}
	transcripts := sc.runAll(t, pairings)
	if len(transcripts) < len(pairings) {
		t.Fatal("the scenario did not finish with every pairing")
	}
	baselines := map[string]transcript{}
	for _, oldBinary := range releasedBinaries {
		baseline := transcripts[pairing{oldBinary, oldBinary}]
		baselines[oldBinary.Version] = baseline
		for _, p := range []pairing{{current, current}, {oldBinary, current}, {current, oldBinary}} {
			want := sc.applyCorrections(t, oldBinary.Version, p, baseline)
			if diffs := transcripts[p].differences(want); len(diffs) > 0 {
				t.Errorf("results of %v differ from those of version %s:\n%s",
					p, oldBinary.Version, strings.Join(diffs, "\n"))
			}
		}
	}
	return baselines
}

// appliesTo reports whether the release of b has the scenario's commands.
func (sc scenario) appliesTo(t *testing.T, b binary) bool {
	all := releases.All(t)
	upToB := all[:slices.Index(all, b.Release)+1]
	isFirst := func(r releases.Release) bool { return r.Version == sc.minVersion }
	return sc.minVersion == "" || slices.ContainsFunc(upToB, isFirst)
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
		t.Fatalf("%s: help %s: %v", b.Version, command, err)
	}
	subcommands := helpCommand.FindAllStringSubmatch(string(out), -1)
	if len(subcommands) == 0 && !strings.Contains(steps, "lockd "+command+" ") {
		t.Errorf("no scenario runs \"lockd %s\", which exists in version %s", command, b.Version)
	}
	for _, match := range subcommands {
		checkCoverage(t, b, strings.TrimSpace(command+" "+match[1]), steps)
	}
}
