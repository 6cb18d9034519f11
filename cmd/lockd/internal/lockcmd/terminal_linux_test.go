package lockcmd

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLockCommandOwnsTerminal checks that the command runs in the foreground, where it reads input
// and receives Ctrl-C, and that the shell regains the terminal afterward.
func TestLockCommandOwnsTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, master, screen := clitest.StartOnTerminal(t, clitest.StartServer(t), `"$0" lock a -- sh -c '
		echo prompt; read line; echo "read <$line>"
		trap "echo interrupted; exit 3" INT; echo waiting; while :; do sleep 0.05; done'
		echo "code $?"; read line; echo "shell read <$line>"`)
	clitest.WaitForLine(t, screen, "prompt")
	fmt.Fprintln(master, "typed")
	clitest.WaitForLine(t, screen, "read <typed>")
	clitest.WaitForLine(t, screen, "waiting")
	fmt.Fprint(master, "\x03")
	clitest.WaitForLine(t, screen, "interrupted")
	clitest.WaitForLine(t, screen, "code 3")
	fmt.Fprintln(master, "more")
	clitest.WaitForLine(t, screen, "shell read <more>")
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

// TestLockSuspendAndResume checks that Ctrl-Z stops both the command and lockd, so that the shell
// continues, and that fg resumes both.
func TestLockSuspendAndResume(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, master, screen := clitest.StartOnTerminal(t, clitest.StartServer(t), `set -m
		"$0" lock a --ttl 5m -- sh -c 'echo running; read line; echo "read <$line>"; exit 4'
		echo "suspended $?"; fg >/dev/null; echo "code $?"`)
	clitest.WaitForLine(t, screen, "running")
	fmt.Fprint(master, "\x1a")
	if line := clitest.WaitForLine(t, screen, "suspended "); !strings.HasSuffix(line,
		"suspended 147") { // 128 + SIGSTOP
		t.Errorf("got line %q, want \"suspended 147\"", line)
	}
	fmt.Fprintln(master, "typed")
	clitest.WaitForLine(t, screen, "read <typed>")
	clitest.WaitForLine(t, screen, "code 4")
}

// TestLockLostWhileSuspended checks that if the lock expires while the command is suspended, the
// command is killed without being resumed.
func TestLockLostWhileSuspended(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	_, master, screen := clitest.StartOnTerminal(t, endpoint, `set -m
		"$0" lock a --ttl `+clitest.ShortTTL+` -- sh -c 'echo running; read line
			echo "code of a command that must not run"; exit 4'
		echo "suspended $?"; "$0" lock a -- echo next holder; fg >/dev/null; echo "code $?"`)
	clitest.WaitForLine(t, screen, "running")
	fmt.Fprint(master, "\x1a")
	clitest.WaitForLine(t, screen, "suspended 147")
	clitest.WaitForLine(t, screen, "next holder")
	fmt.Fprintln(master, "typed")
	// If the command had been resumed, its output would be the next line that contains "code".
	if line := clitest.WaitForLine(t, screen, "code"); line != "code 76" {
		t.Errorf("got line %q, want \"code 76\"", line)
	}
}

// TestLockCommandReadsDevTTY checks that a command with redirected standard input, such as a pager,
// can read from the terminal.
func TestLockCommandReadsDevTTY(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, master, screen := clitest.StartOnTerminal(t, clitest.StartServer(t),
		`echo text | "$0" lock a -- sh -c 'read line; echo "read <$line>"; read key </dev/tty; echo "typed <$key>"'`)
	clitest.WaitForLine(t, screen, "read <text>")
	fmt.Fprintln(master, "q")
	clitest.WaitForLine(t, screen, "typed <q>")
}

// TestLockProgressOnTerminal checks that the progress line names the holder.
func TestLockProgressOnTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "taken")
	p, _, screen := clitest.StartOnTerminal(t, endpoint, `exec "$0" lock taken -- true`)
	for range 2 { // the line is redrawn
		clitest.WaitForLine(t, screen, `waiting:  "taken" is held by the-test for `)
	}
	p.Signal(syscall.SIGTERM)
}

func TestStandbyReportsOutageOnTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, master, screen := clitest.StartOnTerminal(t, clitest.ClosedAddress(t),
		`exec "$0" lock a --timeout 1h --every '`+distantSchedule()+`' -- true`)
	clitest.WaitForLine(t, screen, "connection refused")
	fmt.Fprint(master, "\x03")
	clitest.WaitForLine(t, screen, "a signal ended the wait")
	clitest.WaitForLine(t, screen, "connection refused")
}
