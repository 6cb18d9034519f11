//go:build unix

package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// TestBreakNowKillsCommandThatIgnoresSIGTERM checks that after "break --now", a command that
// ignores SIGTERM is killed once --stop-time has passed. This holds even if an earlier break has
// given the command a long grace period.
func TestBreakNowKillsCommandThatIgnoresSIGTERM(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	for _, test := range []struct {
		args                 string
		breakGracefullyFirst bool
	}{
		{"lock a", false},
		{"lock b", true},
		{"elect c --once", false},
	} {
		args := strings.Fields(test.args)
		args = append(args, "--ttl", "10m", "--stop-time", "200ms", "-c", openPipe+`trap '' TERM; `+loopForever)
		p := newProcess(t, endpoint, args...)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		if test.breakGracefullyFirst {
			breakHolder(t, c, args[1], client.BreakOptions{Grace: time.Hour})
			waitFor(t, "lockd to start stopping the command",
				func() bool { return strings.Contains(p.stderr.String(), "stopping the command") })
		}
		breakHolder(t, c, args[1], client.BreakOptions{Now: true})
		if code := p.exitCode(); code != exit.LockLost || !strings.Contains(p.stderr.String(), "was killed") {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", test.args, code, exit.LockLost, p.stderr.String())
		}
		pipetest.WaitClosed(t, lines)
	}
}

// TestBreakAllowsCleanup checks that the command has time to clean up: --stop-time after an
// immediate break, and the whole grace period after a graceful break.
func TestBreakAllowsCleanup(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	for stopTime, o := range map[string]client.BreakOptions{"1m": {Now: true}, "1ms": {Grace: time.Hour}} {
		p := newProcess(t, endpoint, "lock", "a", "--ttl", "10m", "--stop-time", stopTime,
			"-c", openPipe+`trap 'sleep 0.2; echo clean >&3; exit' TERM; `+loopForever)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		breakHolder(t, c, "a", o)
		expectLine(t, lines, "clean")
		if code := p.exitCode(); code != exit.LockLost || strings.Contains(p.stderr.String(), "killed") {
			t.Errorf("%+v: got exit code %d (want %d), stderr: %s", o, code, exit.LockLost, p.stderr.String())
		}
	}
}

func TestBreakRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	mustLock(t, c, "a")
	for flag, want := range map[string]string{
		"--grace=-1s": "invalid --grace -1s: must be between 0s and 24h",
		"--grace=25h": "invalid --grace 25h: must be between 0s and 24h",
		"--token=abc": `invalid value "abc" for --token (use a whole number, e.g. 97123)`,
	} {
		if _, stderr, code := runSubprocess(t, endpoint, "break", "a", flag); code != exit.Usage ||
			!strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", flag, code, stderr, exit.Usage, want)
		}
	}
}

func TestHistoryKeepsFirstAndLastBreak(t *testing.T) {
	t.Parallel()
	endpoint, _ := startServerAndClient(t)
	run := func(args string) string {
		t.Helper()
		stdout, stderr, code := runSubprocess(t, endpoint, strings.Fields(args)...)
		if code != 0 {
			t.Fatalf("%s: exit code %d: %s", args, code, stderr)
		}
		return strings.Join(strings.Fields(stdout), " ")
	}
	expect := func(args, pattern string) {
		t.Helper()
		if got := run(args); !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("%s: got %s, want a match for %s", args, got, pattern)
		}
	}
	const first = `first break requested by "ann" at [^"]+: "test"; `
	run("lease acquire l")
	run("break l --grace 1h --no-wait --identity ann --reason test")
	expect("history l", `lease[^;]*; break requested by "ann" at [^"]+: "test" complete`)
	run("break l --grace 1m --no-wait --identity bob")
	expect("history l", first+`break requested by "bob"`)
	run("break l --now --identity eve")
	expect("history l", first+`broken by "eve"`)
	expect("history l -o json", `"break": ?{ ?"by": ?"eve".*"first_break": ?{ ?"by": ?"ann", ?"reason": ?"test"`)
}
