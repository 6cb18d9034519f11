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

	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/lockd/locktable"
)

// A binary is a release of lockd or the current build.
type binary struct {
	releases.Release
	path string
}

// A pairing selects the binaries of one run of a scenario.
type pairing struct{ cli, server binary }

func (p pairing) String() string { return "cli=" + p.cli.Version + ",server=" + p.server.Version }

// A scenario is a sequence of command lines. The behavior of the released binaries defines its
// expected results.
type scenario struct {
	name  string
	run   func(*shell)
	since string // first release that has these commands; empty for all
	idle  bool   // most of its time is spent waiting for timers

	// brokenIn maps a release to the reason why its behavior is wrong. Such a release is left out,
	// and the other releases define the results.
	brokenIn map[string]string
}

// A correction is an intended difference between the CLI of a release and the current one.
type correction struct {
	release     string
	step        string // regular expression; empty for every step
	field       string
	pattern     string // regular expression for the part of the value to replace
	replacement string
	reason      string
}

const zeroID = "00000000000000000000000000000000"

var corrections = []correction{
	{
		release: "0.2.0", field: "$LOCKD_SESSION", pattern: zeroID, replacement: ownSession,
		reason: "0.2.0 never set the session ID",
	},
	{
		release: "0.2.0", step: `^lockd session show \$SESSION$`, field: "exit",
		pattern: "exit status 1", replacement: "exit status 0", reason: "0.2.0 never set the session ID",
	},
	{
		release:     "0.1.0",
		step:        "^lockd lock a --ttl 1ms",
		field:       "exit",
		pattern:     "exit status 1",
		replacement: "exit status 2",
		reason:      "a TTL out of range is a usage error, as 0.2.0 already reports it",
	},
	{
		release: "0.2.0", step: `^lockd watch .* \| object( \(run 2\))?$`, field: "json0.revision",
		pattern: "[0-9a-f]{32}", replacement: zeroID,
		reason: "resuming from an event before \"current\" skipped the remaining state",
	},
	{
		release: "0.2.0", step: `^lockd watch .* \| line( \(run 2\))?$`, field: "stdout",
		pattern: "[0-9a-f]{32}-", replacement: zeroID + "-", reason: "LOCKD_EVENT_REVISION is the same revision",
	},
}

// corrected returns the transcript of a release with its corrections applied.
func applyCorrections(t *testing.T, release string, old transcript) transcript {
	t.Helper()
	old = slices.Clone(old)
	for _, c := range corrections {
		step, pattern := regexp.MustCompile(c.step), regexp.MustCompile(c.pattern)
		for i, r := range old {
			if c.release == release && r.field == c.field && step.MatchString(r.step) && pattern.MatchString(r.value) {
				old[i].value = pattern.ReplaceAllLiteralString(r.value, c.replacement)
				t.Logf("%s: %s must be %s: %s", r.step, r.field, old[i].value, c.reason)
			}
		}
	}
	return old
}

// TestReleasedCLI runs the same command lines with each release and with the current build, and
// compares exit codes, output for scripts and the environment of commands by value. It also runs
// each released CLI against the current server, and the current CLI against each released server.
func TestReleasedCLI(t *testing.T) {
	// Child processes inherit ignored signals, as under nohup, but not handlers.
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	var released []binary
	for _, r := range releases.All(t) {
		requireCommit(t, r.Commit)
		released = append(released, binary{r, binaryAt(t, r.Commit)})
	}
	// The pairings of one scenario saturate the CPUs, so only idle scenarios run concurrently.
	var busy sync.Mutex
	var group sync.WaitGroup
	baselines := make([]map[string]transcript, len(scenarios))
	for i, sc := range scenarios {
		group.Go(func() {
			if !sc.idle {
				busy.Lock()
				defer busy.Unlock()
			}
			t.Run(sc.name, func(t *testing.T) { baselines[i] = sc.compare(t, released) })
		})
	}
	group.Wait()
	if slices.ContainsFunc(baselines, func(b map[string]transcript) bool { return b == nil }) {
		return // a scenario has failed or was excluded by -run
	}
	for _, b := range released {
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

// compare runs the scenario in every pairing and reports differences from the releases. It returns
// the transcript of each release.
func (sc scenario) compare(t *testing.T, released []binary) map[string]transcript {
	current := binary{releases.Release{Version: "current", ClusterVersion: locktable.MaxVersion}, currentBinary}
	if sc.since != "" {
		released = released[slices.IndexFunc(released, func(b binary) bool { return b.Version == sc.since }):]
	}
	released = slices.DeleteFunc(slices.Clone(released), func(b binary) bool {
		reason, broken := sc.brokenIn[b.Version]
		if broken {
			t.Logf("not compared with %s: %s", b.Version, reason)
		}
		return broken
	})
	pairings := []pairing{{current, current}}
	for _, old := range released {
		pairings = append(pairings, pairing{old, old}, pairing{old, current}, pairing{current, old})
	}
	transcripts := sc.runAll(t, pairings)
	if len(transcripts) < len(pairings) {
		t.Fatal("not every pairing finished")
	}
	baselines := map[string]transcript{}
	for _, old := range released {
		baseline := transcripts[pairing{old, old}]
		baselines[old.Version] = baseline
		want := map[binary]transcript{old: baseline, current: applyCorrections(t, old.Version, baseline)}
		for _, p := range []pairing{{current, current}, {old, current}, {current, old}} {
			if found := transcripts[p].differences(want[p.cli]); len(found) > 0 {
				t.Errorf("%v differs from %s:\n%s", p, old.Version, strings.Join(found, "\n"))
			}
		}
	}
	return baselines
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

// checkCoverage verifies that steps contains every subcommand of a command of a release.
func checkCoverage(t *testing.T, b binary, command, steps string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), b.path, strings.Fields("help "+command)...).Output()
	if err != nil {
		t.Fatalf("%s: help %s: %v", b.Version, command, err)
	}
	subcommands := helpCommand.FindAllStringSubmatch(string(out), -1)
	if len(subcommands) == 0 && !strings.Contains(steps, "lockd "+command+" ") {
		t.Errorf("no scenario runs lockd %s of %s", command, b.Version)
	}
	for _, match := range subcommands {
		checkCoverage(t, b, strings.TrimSpace(command+" "+match[1]), steps)
	}
}
