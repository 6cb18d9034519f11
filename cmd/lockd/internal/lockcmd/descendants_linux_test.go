package lockcmd

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// slowWorker is a script that prints its PID, reports each termination signal, and exits only after
// the first one, when the gate $GO opens.
const slowWorker = `trap 'echo TERM >&3; stop=1' TERM; trap 'echo INT >&3; stop=1' INT; trap : HUP; echo $$ >&3
	until [ "$stop" ]; do sleep 0.05; done; read go <"$GO"; echo finished >&3`

// startWrapper runs lockd with a script in which $WORKER is slowWorker. It also returns the lines
// of the pipe and the gate.
func startWrapper(t *testing.T, endpoint string, args ...string) (*clitest.Process, <-chan string, string) {
	t.Helper()
	gate := pipetest.Mkfifo(t)
	args[len(args)-1] = clitest.OpenPipe + args[len(args)-1]
	p := clitest.NewProcess(t, endpoint, args...)
	p.Env = append(p.Env, "GO="+gate, "WORKER="+slowWorker)
	lines := p.WithPipe()
	return p.Start(), lines, gate
}

// TestLockOutlastsWorkerOfTerminatedScript checks that the lock stays held while the worker of a
// terminated script finishes, and that the worker receives exactly one termination signal.
func TestLockOutlastsWorkerOfTerminatedScript(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	const worker = `sh -c "$WORKER"; :`
	const term, interrupt = syscall.SIGTERM, syscall.SIGINT
	for name, test := range map[string]struct {
		command, script string
		signal          syscall.Signal
		targets         string
		want            string
		wantCode        int
	}{
		"elect":          {"elect", worker, term, "lockd", "TERM", 143},
		"lock":           {"lock", worker, term, "lockd", "TERM", 143},
		"handled":        {"lock", `trap "exit 0" TERM; sh -c "$WORKER" & wait`, term, "lockd", "TERM", 0},
		"interrupt":      {"lock", `env --default-signal sh -c "$WORKER" & wait`, interrupt, "lockd", "INT", 130},
		"ignores SIGINT": {"lock", `env --default-signal=QUIT sh -c "$WORKER" & wait`, interrupt, "lockd", "TERM", 130},
		"background":     {"lock", `sh -c "$WORKER" & wait`, interrupt, "lockd", "TERM", 130},
		"session":        {"elect", "setsid " + worker, term, "lockd", "TERM", 143},
		"two sessions":   {"elect", `setsid sh -c 'setsid ` + worker + `'; :`, term, "lockd", "TERM", 143},
		"control group":  {"elect", "setsid " + worker, term, "lockd guardian worker script", "TERM", 143},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, lines, gate := startWrapper(t, endpoint, test.command, name, "--ttl", "10m", "--stop-time", "50ms",
				"-c", `echo $PPID $$ >&3; `+test.script)
			var guardian, script, worker int
			if _, err := fmt.Sscan(pipetest.ReadLine(t, lines)+" "+pipetest.ReadLine(t, lines),
				&guardian, &script, &worker); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if t.Failed() { // a surviving worker would keep lockd's output open
					_ = syscall.Kill(worker, syscall.SIGKILL)
				}
			})
			pids := map[string]int{"lockd": p.Process.Pid, "guardian": guardian, "script": script, "worker": worker}
			for target := range strings.FieldsSeq(test.targets) {
				if err := syscall.Kill(pids[target], test.signal); err != nil {
					t.Fatal(err)
				}
			}
			p.WaitForLog("holding the lock until these processes exit")
			if _, holders := clitest.LockCounts(t, c, name); holders != 1 {
				t.Fatalf("the lock was released under the worker: %s", p.ErrBuf.String())
			}
			clitest.ExpectLine(t, lines, test.want)
			clitest.OpenGate(t, gate)
			clitest.ExpectLine(t, lines, "finished")
			if code := p.ExitCode(); code != test.wantCode {
				t.Errorf("got exit code %d (want %d), stderr: %s", code, test.wantCode, p.ErrBuf.String())
			}
		})
	}
}

// TestWorkerOfCrashedScriptCanShutDown checks that the worker receives SIGTERM, and that the lock
// stays held while it finishes.
func TestWorkerOfCrashedScriptCanShutDown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	p, lines, gate := startWrapper(t, endpoint, "elect", "a", "--ttl", "10m", "--stop-time", "5m",
		"-c", `setsid sh -c "$WORKER" & read go <"$GO"; kill -KILL $$`)
	pipetest.ReadLine(t, lines)
	clitest.OpenGate(t, gate)
	clitest.ExpectLine(t, lines, "TERM")
	if _, holders := clitest.LockCounts(t, c, "a"); holders != 1 {
		t.Errorf("the lock was released under the worker: %s", p.ErrBuf.String())
	}
	clitest.OpenGate(t, gate)
	clitest.ExpectLine(t, lines, "finished")
	expectExit(t, p, 137, "stopping the processes that the command left behind: sh (")
}

// TestLockLetsCleanupFinish checks that processes that may be cleaning up get --stop-time before
// they receive SIGTERM.
func TestLockLetsCleanupFinish(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	const cleanup = `read go <"$GO"; echo finished >&3`
	for name, script := range map[string]string{
		"ignores SIGINT":    `env --default-signal=QUIT sh -c 'echo ready >&3; ` + cleanup + `' & wait`,
		"started by a trap": `trap '(` + cleanup + `) & exit 1' INT; ` + clitest.LoopForever,
	} {
		p, lines, gate := startWrapper(t, endpoint, "lock", name, "--ttl", "10m", "--stop-time", "5m", "-c", script)
		clitest.ExpectLine(t, lines, "ready")
		p.Signal(syscall.SIGINT)
		p.WaitForLog("holding the lock until these processes exit")
		clitest.OpenGate(t, gate)
		clitest.ExpectLine(t, lines, "finished")
		p.ExitCode()
	}
}

// TestInnerLockOutlastsWorkerOfTerminatedScript checks that the background process of --for does
// not take the SIGTERM of an enclosing lockd for a request to release its lock.
func TestInnerLockOutlastsWorkerOfTerminatedScript(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	p, lines, gate := startWrapper(t, endpoint, "lock", "outer", "-c",
		`LOCKD_TOKEN=$(`+clitest.EnvRunMain+`=1 '`+os.Args[0]+`' lock inner --for $$) || exit
		export LOCKD_TOKEN; sh -c "$WORKER"; :`)
	pipetest.ReadLine(t, lines)
	p.Signal(syscall.SIGTERM)
	clitest.ExpectLine(t, lines, "TERM")
	p.WaitForLog("holding the lock until these processes exit")
	_, stderr, code := clitest.Run(t, endpoint, "lock", "inner", "--wait", "2s", "--", "true")
	if code != exit.NotAcquired {
		t.Errorf("got exit code %d (want %d), stderr: %s%s", code, exit.NotAcquired, stderr, p.ErrBuf.String())
	}
	clitest.OpenGate(t, gate)
	clitest.ExpectLine(t, lines, "finished")
	p.ExitCode()
}

// TestCtrlCStopsBackgroundJobs checks that a background job, which ignores SIGINT, does not make
// lockd wait after Ctrl-C. A Ctrl-C that only discards a line of input stops nothing.
func TestCtrlCStopsBackgroundJobs(t *testing.T) {
	tier.System(t)
	t.Parallel()
	// Each job announces itself, because it starts to ignore SIGINT only some time after the fork.
	_, master, screen := clitest.StartOnTerminal(t, clitest.StartServer(t),
		`"$0" lock a -- sh -c '`+awaitListener+`(echo running; exec sleep 1000) & wait'
		echo "code $?"; "$0" lock a -- sh -c '`+awaitListener+`trap "sleep 0.2; exit 0" INT; stty -icanon
		(echo editing; while [ -t 1 ]; do sleep 0.05; done) & wait'`)
	clitest.WaitForLine(t, screen, "running")
	fmt.Fprint(master, "\x03")
	if line := clitest.WaitForLine(t, screen, "code"); !strings.HasSuffix(line, "code 130") {
		t.Errorf("got line %q, want exit code 130", line)
	}
	clitest.WaitForLine(t, screen, "editing")
	fmt.Fprint(master, "\x03")
	clitest.WaitForLine(t, screen, "to leave a service running")
}
