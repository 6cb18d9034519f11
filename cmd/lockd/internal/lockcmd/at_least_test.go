//go:build unix

package lockcmd

import (
	"os"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestBreakEndsMinimumHold checks that both an immediate and a graceful break stop the command and
// free the lock, even though the --at-least period has not ended.
func TestBreakEndsMinimumHold(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	for name, o := range map[string]client.BreakOptions{"now": {Now: true}, "graceful": {Grace: clitest.Timeout}} {
		p := clitest.NewProcess(t, endpoint, "lock", name, "--at-least", "1h", "--ttl", "10m", "-c",
			clitest.OpenPipe+clitest.LoopForever)
		lines := p.WithPipe()
		p.Start()
		clitest.ExpectLine(t, lines, "ready")
		clitest.BreakHolder(t, c, name, o)
		if code := p.ExitCode(); code != exit.LockLost {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", name, code, exit.LockLost, p.ErrBuf.String())
		}
		clitest.MustLock(t, c, name)
	}
}

// TestMinimumHoldEndsAsRelease checks that if the command exits normally before the --at-least
// period ends, the hold is recorded as released, so that no lock-delay follows.
func TestMinimumHoldEndsAsRelease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	gate := pipetest.Mkfifo(t)
	script := clitest.OpenPipe + `echo ready >&3; read go <"` + gate + `"`
	p := clitest.NewProcess(t, endpoint, "lock", "a", "--at-least", "2s", "--lock-delay", "1m", "-c", script)
	lines := p.WithPipe()
	p.Start()
	clitest.ExpectLine(t, lines, "ready")
	// Let the command exit only after this request is queued, because only a queued request is
	// notified that the previous hold was released.
	l, err := c.Lock(t.Context(), "a", client.MaxWait(clitest.Timeout), client.OnQueued(func(client.QueueInfo) {
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Error(err)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	if endReason := l.Previous().How; endReason != client.EndReleased {
		t.Errorf("got end reason %v for the previous hold, want released", endReason)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, p.ErrBuf.String())
	}
}

func TestInvalidTakeIsRejected(t *testing.T) {
	tier.System(t)
	for _, args := range []string{"--take 2", "--slots 2 --take 3"} {
		_, stderr, code := clitest.RunInProcess(t, commands, append([]string{"lock", "a"}, strings.Fields(args)...)...)
		if code != exit.Usage || !strings.Contains(stderr, "--take") || !strings.Contains(stderr, "--slots") {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", args, code, exit.Usage, stderr)
		}
	}
}

// TestLockOncePerPeriod checks that with --at-least, a second host on the same schedule cannot
// acquire the lock even though the job has finished.
func TestLockOncePerPeriod(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, want := range []int{7, exit.NotAcquired} {
		_, stderr, code := clitest.Run(t, endpoint, "lock", "jobs/mail", "--at-least", "50s", "--try", "-c",
			`[ "$LOCKD_TOKEN" -gt 0 ] && exit 7`)
		if code != want {
			t.Errorf("got exit code %d, want %d; stderr: %s", code, want, stderr)
		}
	}
}
