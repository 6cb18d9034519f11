package lockcmd

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// detachedWorker is a script that starts a worker in a new session. The worker ignores termination
// signals and prints its PID to the pipe.
const detachedWorker = `setsid sh -c 'trap "" TERM HUP INT; echo $$ >&3; ` +
	`i=0; while [ $((i+=1)) -lt 2000 ]; do sleep 0.05; done' & wait`

// awaitListener is a script prefix that waits until the listener has joined the command's process
// group. The listener is the helper process that reports Ctrl-C to lockd; see package proctree.
const awaitListener = `until grep -qs "(lock-listener) . $PPID $$ " /proc/[0-9]*/stat; do sleep 0.01; done; `

// TestLockHolderKilledOrStopped checks that if lockd itself is killed or stopped, all processes of
// its command are dead before the lock is granted again.
func TestLockHolderKilledOrStopped(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			endpoint := clitest.StartServer(t)
			p := clitest.NewProcess(t, endpoint, "lock", "a", "--ttl", clitest.ShortTTL, "--", "sh", "-c",
				clitest.OpenPipe+detachedWorker)
			lines := p.WithPipe()
			p.Start()
			workerPID := pipetest.ReadLine(t, lines)
			p.Signal(sig)
			stdout, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "sh", "-c",
				"grep -qs '^State:.[^ZX]' /proc/"+workerPID+"/status && echo alive || echo dead")
			if code != 0 || stdout != "dead\n" {
				t.Errorf("worker state seen by the next holder = %q (exit code %d, stderr: %s), want dead",
					stdout, code, stderr)
			}
			pipetest.WaitClosed(t, lines)
		})
	}
}

// TestLockDeliversSignalOnce checks that the command receives a signal exactly once in each of
// three cases: the signal is sent only to lockd, to lockd and its process group, or to every
// process.
func TestLockDeliversSignalOnce(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for name, send := range map[string]func(lockdPID int, pids []int){
		"lockd only": func(lockdPID int, _ []int) { _ = syscall.Kill(lockdPID, syscall.SIGINT) },
		"process group, like timeout(1)": func(lockdPID int, _ []int) {
			_ = syscall.Kill(lockdPID, syscall.SIGINT)
			_ = syscall.Kill(-lockdPID, syscall.SIGINT)
		},
		"every process, like systemd": func(_ int, pids []int) {
			for _, pid := range pids {
				_ = syscall.Kill(pid, syscall.SIGINT)
			}
		},
	} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--", "sh", "-c",
			clitest.OpenPipe+`trap 'echo got >&3' INT; trap 'echo end >&3; exit 7' TERM; `+
				`echo $$ $PPID >&3; while :; do sleep 0.05; done`)
		p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		lines := p.WithPipe()
		p.Start()
		pids := []int{p.Process.Pid}
		for pid := range strings.FieldsSeq(pipetest.ReadLine(t, lines)) {
			n, err := strconv.Atoi(pid)
			if err != nil {
				t.Fatal(err)
			}
			pids = append(pids, n)
		}
		send(p.Process.Pid, pids)
		got := pipetest.ReadLine(t, lines)
		// SIGTERM ends the command. Any duplicate SIGINT would arrive first, and print a second
		// "got".
		p.Signal(syscall.SIGTERM)
		if end := pipetest.ReadLine(t, lines); got != "got" || end != "end" {
			t.Errorf("%s: command printed %q and %q, want \"got\" and \"end\"", name, got, end)
		}
		if code := p.ExitCode(); code != 7 {
			t.Errorf("%s: got exit code %d (want 7), stderr: %s", name, code, p.ErrBuf.String())
		}
	}
}

// TestLockSecondCtrlC checks that a second Ctrl-C kills a command that ignores the first, unless
// the command has disabled canonical mode, as an interactive shell does.
func TestLockSecondCtrlC(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, master, screen := clitest.StartOnTerminal(t, clitest.StartServer(t),
		`"$0" lock a -- sh -c '`+awaitListener+`trap "sleep 0.2; echo continuing" INT
		echo running; while :; do sleep 0.05; done'
		echo "code $?"; "$0" lock a -- sh -c '`+awaitListener+`trap "echo again" INT; stty -icanon
		echo editing; while :; do sleep 0.05; done'`)
	clitest.WaitForLine(t, screen, "running")
	fmt.Fprint(master, "\x03")
	clitest.WaitForLine(t, screen, "continuing")
	fmt.Fprint(master, "\x03")
	if line := clitest.WaitForLine(t, screen, "code"); !strings.HasSuffix(line, "code 137") {
		t.Errorf("got line %q, want exit code 137", line)
	}
	clitest.WaitForLine(t, screen, "editing")
	for range 3 {
		fmt.Fprint(master, "\x03")
		clitest.WaitForLine(t, screen, "again")
	}
}

// TestLockAsContainerInit checks that lockd reaps orphaned processes when it runs as PID 1. They
// would otherwise remain zombies.
func TestLockAsContainerInit(t *testing.T) {
	tier.System(t)
	t.Parallel()
	unshare, err := exec.LookPath("unshare")
	if err != nil || exec.CommandContext(t.Context(), unshare, "--pid", "--fork", "--mount-proc", "true").Run() != nil {
		t.Skip("cannot create a PID namespace")
	}
	const script = `while grep -qs "(sleep) [^Z]" /proc/[0-9]*/stat; do :; done; ` +
		`grep -s "(sleep) Z" /proc/[0-9]*/stat; exit 5`
	p := clitest.NewProcess(t, clitest.StartServer(t))
	p.Path, p.Args = unshare, []string{
		"unshare", "--pid", "--fork", "--mount-proc", "sh", "-c",
		`(sleep 0 &); (sleep 0.3 &); exec "$0" lock a -- sh -c '` + script + `'`, os.Args[0],
	}
	if code := p.Start().ExitCode(); code != 5 || p.OutBuf.String() != "" {
		t.Errorf("got exit code %d (want 5), output:\n%s%s", code, p.OutBuf.String(), p.ErrBuf.String())
	}
}
