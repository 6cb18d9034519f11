//go:build unix

package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestBreakRejectsInvalidValues(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "a")
	for flag, want := range map[string]string{
		"--grace=-1s": "invalid --grace -1s: must be between 0s and 24h",
		"--grace=25h": "invalid --grace 25h: must be between 0s and 24h",
		"--token=abc": `invalid value "abc" for --token (use a whole number, e.g. 97123)`,
	} {
		if _, stderr, code := runAgainst(t, endpoint, "break", "a", flag); code != exit.Usage ||
			!strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", flag, code, stderr, exit.Usage, want)
		}
	}
}

func TestBreakOfFreeLockNamesJobsForget(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, stderr, code := runAgainst(t, clitest.StartServer(t), "break", "jobs/a")
	if want := "lockd jobs forget jobs/a"; code != exit.Failure || !strings.Contains(stderr, want) {
		t.Errorf("got exit code %d and %q, want %d and %q", code, stderr, exit.Failure, want)
	}
}

func TestHistoryKeepsFirstAndLastBreak(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, _ := clitest.StartServerAndClient(t)
	run := func(args string) string {
		t.Helper()
		stdout, stderr, code := runAgainst(t, endpoint, strings.Fields(args)...)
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
