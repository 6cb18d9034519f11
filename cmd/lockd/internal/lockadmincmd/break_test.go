//go:build unix

package lockadmincmd

import (
	"regexp"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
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

func TestOperatorNameWithoutUserVariables(t *testing.T) {
	tier.System(t)
	for _, name := range []string{"SUDO_USER", "USER", "LOGNAME"} {
		t.Setenv(name, "")
	}
	if user, host, _ := strings.Cut(operatorName(), "@"); user == "" || host == "" {
		t.Errorf("operatorName() = %q, want USER@HOST", operatorName())
	}
}

// TestBreakOfLease checks the messages for the operator and the holder, and that text from clients
// is inert in them.
func TestBreakOfLease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l, err := c.AcquireLease(t.Context(), "x", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	options := client.BreakOptions{By: "ann\x1b[2J", Reason: "a\nb", Grace: 10 * time.Minute}
	clitest.BreakHolder(t, c, "x", options)
	check := func(wantCode int, want string, args ...string) {
		t.Helper()
		_, stderr, code := clitest.Run(t, endpoint, args...)
		if code != wantCode || !strings.Contains(stderr, want) || strings.Contains(stderr, "\x1b") {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", args[:2], code, stderr, wantCode, want)
		}
	}
	ref := l.Ref().String()
	check(0, `is being broken by ann [2J, reason "a\nb"; release it`, "lease", "renew", ref, "--ttl", "1m", "-q")
	check(exit.LockLost, `broken by "ann\x1b[2J" (reason: "a\nb")`, "lease", "renew", ref)

	p := clitest.NewProcess(t, endpoint, "break", "x", "--grace", "1h").Start()
	clitest.WaitFor(t, "the explanation", func() bool { return strings.Contains(p.ErrBuf.String(), "--now") })
	for _, want := range []string{"already being broken by ann [2J", "until the lease expires", "--no-wait"} {
		if !strings.Contains(p.ErrBuf.String(), want) {
			t.Errorf("break printed %q, want %q", p.ErrBuf.String(), want)
		}
	}
	check(0, "revoked", "break", "x", "--now", "--identity", "cleanup job", "--reason", "urgent")
	if code := p.ExitCode(); code != 0 {
		t.Errorf("the waiting break exited with %d: %s", code, p.ErrBuf.String())
	}
	check(exit.Failure, `broken by "cleanup job" (reason: "urgent")`, "lease", "renew", ref)
}
