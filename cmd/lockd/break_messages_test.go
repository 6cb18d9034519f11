//go:build unix

package main

import (
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestFormatEventShowsOriginAndOperator(t *testing.T) {
	e := client.Event{
		Kind: client.EventGranted, Name: "x", Identity: "job", Token: 7,
		Mode: client.ModeExclusive, Origin: client.Origin{Program: "sh", Account: "team"},
	}
	if got, want := formatEvent(e, nil), "x  granted to job, token 7; program sh; account team"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	e.Kind, e.How, e.By, e.ByAccount, e.Reason = client.EventEnded, client.EndBroken, "ann", "ops", "stuck"
	if got, want := formatEvent(e, nil), "; by ann (authenticated as ops): stuck"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}

func TestOperatorNameWithoutUserVariables(t *testing.T) {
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
