//go:build unix

package lockcmd

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestBreakNowKillsCommandThatIgnoresSIGTERM checks that after "break --now", a command that
// ignores SIGTERM is killed once --stop-time has passed. This holds even if an earlier break has
// given the command a long grace period.
func TestBreakNowKillsCommandThatIgnoresSIGTERM(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	for _, test := range []struct {
		args                 string
		breakGracefullyFirst bool
	}{
		{"lock a", false},
		{"lock b", true},
		{"elect c --once", false},
	} {
		args := strings.Fields(test.args)
		args = append(args, "--ttl", "10m", "--stop-time", "200ms", "-c",
			clitest.OpenPipe+`trap '' TERM; `+clitest.LoopForever)
		p := clitest.NewProcess(t, endpoint, args...)
		lines := p.WithPipe()
		p.Start()
		clitest.ExpectLine(t, lines, "ready")
		if test.breakGracefullyFirst {
			clitest.BreakHolder(t, c, args[1], client.BreakOptions{Grace: time.Hour})
			clitest.WaitFor(t, "lockd to start stopping the command",
				func() bool { return strings.Contains(p.ErrBuf.String(), "stopping the command") })
		}
		clitest.BreakHolder(t, c, args[1], client.BreakOptions{Now: true})
		if code := p.ExitCode(); code != exit.LockLost || !strings.Contains(p.ErrBuf.String(), "was killed") {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", test.args, code, exit.LockLost, p.ErrBuf.String())
		}
		pipetest.WaitClosed(t, lines)
	}
}

// TestBreakAllowsCleanup checks that the command has time to clean up: --stop-time after an
// immediate break, and the whole grace period after a graceful break.
func TestBreakAllowsCleanup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	for stopTime, o := range map[string]client.BreakOptions{"1m": {Now: true}, "1ms": {Grace: time.Hour}} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--ttl", "10m", "--stop-time", stopTime,
			"-c", clitest.OpenPipe+`trap 'sleep 0.2; echo clean >&3; exit' TERM; `+clitest.LoopForever)
		lines := p.WithPipe()
		p.Start()
		clitest.ExpectLine(t, lines, "ready")
		clitest.BreakHolder(t, c, "a", o)
		clitest.ExpectLine(t, lines, "clean")
		if code := p.ExitCode(); code != exit.LockLost || strings.Contains(p.ErrBuf.String(), "killed") {
			t.Errorf("%+v: got exit code %d (want %d), stderr: %s", o, code, exit.LockLost, p.ErrBuf.String())
		}
	}
}

// TestNextHolderSeesBreak checks a holder that arrives after the victim has released the lock
// within the grace period, and a nested command that holds another lock.
func TestNextHolderSeesBreak(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l := clitest.MustLock(t, c, "x")
	clitest.BreakHolder(t, c, "x", client.BreakOptions{Grace: time.Hour})
	_ = l.Unlock(t.Context()) // reports the break
	const report = `echo "$LOCKD_PREVIOUS $LOCKD_PREVIOUS_TOKEN"`
	stdout, stderr, _ := clitest.Run(t, endpoint, "lock", "x", "--", "sh", "-c",
		report+"; "+clitest.EnvRunMain+`=1 "$0" lock y -c '`+report+`'`, os.Args[0])
	if want := fmt.Sprintf("broken %d\nunknown 0\n", l.Token()); stdout != want {
		t.Errorf("got %q, want %q", stdout, want)
	}
	if stderr != "" {
		t.Errorf("got %q on standard error, which cron would email", stderr)
	}
}
