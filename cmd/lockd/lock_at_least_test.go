//go:build unix

package main

import (
	"os"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// TestBreakEndsMinimumHold checks that both an immediate and a graceful break stop the command and
// free the lock, even though the --at-least period has not ended.
func TestBreakEndsMinimumHold(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	for name, o := range map[string]client.BreakOptions{"now": {Now: true}, "graceful": {Grace: testTimeout}} {
		p := newProcess(t, endpoint, "lock", name, "--at-least", "1h", "--ttl", "10m", "-c", openPipe+loopForever)
		lines := p.withPipe()
		p.start()
		expectLine(t, lines, "ready")
		breakHolder(t, c, name, o)
		if code := p.exitCode(); code != exit.LockLost {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", name, code, exit.LockLost, p.stderr.String())
		}
		mustLock(t, c, name)
	}
}

// TestMinimumHoldEndsAsRelease checks that if the command exits normally before the --at-least
// period ends, the hold is recorded as released, so that no lock-delay follows.
func TestMinimumHoldEndsAsRelease(t *testing.T) {
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	gate := pipetest.Mkfifo(t)
	script := openPipe + `echo ready >&3; read go <"` + gate + `"`
	p := newProcess(t, endpoint, "lock", "a", "--at-least", "2s", "--lock-delay", "1m", "-c", script)
	lines := p.withPipe()
	p.start()
	expectLine(t, lines, "ready")
	// Let the command exit only after this request is queued, because only a queued request is
	// notified that the previous hold was released.
	l, err := c.Lock(t.Context(), "a", client.MaxWait(testTimeout), client.OnQueued(func(client.QueueInfo) {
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
	if code := p.exitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, p.stderr.String())
	}
}

func TestInvalidTakeIsRejected(t *testing.T) {
	for _, args := range []string{"--take 2", "--slots 2 --take 3", "--slots 2 --take -1"} {
		_, stderr, code := runInProcess(t, append([]string{"lock", "a"}, strings.Fields(args)...)...)
		if code != exit.Usage || !strings.Contains(stderr, "--take") || !strings.Contains(stderr, "--slots") {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", args, code, exit.Usage, stderr)
		}
	}
}

// TestLockOncePerPeriod checks that with --at-least, a second host on the same schedule cannot
// acquire the lock even though the job has finished.
func TestLockOncePerPeriod(t *testing.T) {
	endpoint := startServer(t)
	for _, want := range []int{7, exit.NotAcquired} {
		_, stderr, code := runSubprocess(t, endpoint, "lock", "jobs/mail", "--at-least", "50s", "--try", "-c",
			`[ "$LOCKD_TOKEN" -gt 0 ] && exit 7`)
		if code != want {
			t.Errorf("got exit code %d, want %d; stderr: %s", code, want, stderr)
		}
	}
}
