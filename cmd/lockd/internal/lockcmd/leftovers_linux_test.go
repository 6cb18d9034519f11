package lockcmd

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

// gatedWorker is a script that prints its PID, and exits when the gate $GO opens.
const gatedWorker = `echo $$ >&3; touch "$GO.started"; read go <"$GO"; echo finished >&3`

// A leftoverRun is a lockd whose script has started gatedWorker.
type leftoverRun struct {
	*clitest.Process
	lines  <-chan string
	gate   string
	worker int
}

// startLeftover runs a bash script that starts $WORKER, and then runs the statement last.
func startLeftover(t *testing.T, endpoint, args, start, last string) leftoverRun {
	t.Helper()
	prereq.Programs(t, "bash")
	script := clitest.OpenPipe + "exec >/dev/null 2>&1\n" + start + "\n" +
		`until [ -e "$GO.started" ]; do sleep 0.01; done; ` + last
	r := leftoverRun{gate: pipetest.Mkfifo(t)}
	args, isUnderNohup := strings.CutPrefix(args, "nohup ")
	r.Process = clitest.NewProcess(t, endpoint, append(strings.Fields(args), "--", "bash", "-c", script)...)
	if isUnderNohup {
		r.Path, r.Args = "/usr/bin/env", append([]string{"env", "_=nohup", "nohup", r.Path}, r.Args[1:]...)
	}
	r.Env = append(r.Env, "GO="+r.gate, "WORKER="+gatedWorker)
	r.lines = r.WithPipe()
	r.Start()
	var err error
	if r.worker, err = strconv.Atoi(pipetest.ReadLine(t, r.lines)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			_ = syscall.Kill(r.worker, syscall.SIGKILL)
		}
	})
	return r
}

// expectOutcome acquires the lock "a", and checks the outcome of the previous hold.
func expectOutcome(t *testing.T, c *client.Client, want client.Outcome) {
	t.Helper()
	if got := awaitGrant(t, c).PreviousResult(); got.Outcome != want {
		t.Errorf("got result %+v, want the outcome %v", got, want)
	}
}

func TestSuccessWaitsForBackgroundWork(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, test := range map[string]struct{ args, start string }{
		"lock":            {"lock a", `sh -c "$WORKER" &`},
		"elect":           {"elect a", `sh -c "$WORKER" &`},
		"beside a daemon": {"lock a", `nohup tail --pid $PPID -f /dev/null & sh -c "$WORKER" &`},
		"pipeline":        {"lock a", `true | sh -c "$WORKER" &`},
		"shared input":    {"lock a", `exec < <(:); nohup tail --pid $PPID -f /dev/null <&0 & sh -c "$WORKER" <&0 &`},
		"until-last":      {"lock a --until-last", `setsid sh -c "$WORKER" &`},
		"SIGHUP ignored":  {"lock a", `trap '' HUP; sh -c "$WORKER" &`},
		"under nohup":     {"lock a", `exec env _=nohup nohup sh -c 'sh -c "$WORKER" &'`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			r := startLeftover(t, endpoint, "-q "+test.args+" --ttl 10m --stop-time 10ms", test.start, "exit 0")
			r.WaitForLog(fmt.Sprintf(`holding the lock until these processes exit: sh \(%d\)`, r.worker))
			if _, holders := clitest.LockCounts(t, c, "a"); holders != 1 {
				t.Fatalf("the lock was released under the worker: %s", r.ErrBuf.String())
			}
			clitest.OpenGate(t, r.gate)
			clitest.ExpectLine(t, r.lines, "finished")
			expectExit(t, r.Process, 0, "holding")
			expectOutcome(t, c, client.OutcomeSucceeded)
		})
	}
}

func TestSuccessLeavesDaemons(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, start := range map[string]string{
		"setsid":               `setsid sh -c "$WORKER" &`,
		"nohup":                `nohup sh -c "$WORKER" &`,
		"SIGHUP ignored":       `trap '' HUP; setsid sh -c "$WORKER" &`,
		"handles SIGHUP":       `nohup env --default-signal=HUP sh -c "$WORKER" &`,
		"in a subshell":        `{ cd / && nohup sh -c "$WORKER"; :; } &`,
		"with a logger":        `nohup sh -c "$WORKER" | cat | cat &`,
		"process substitution": `exec > >(tee /dev/null); setsid sh -c "$WORKER" &`,
		"detaches late":        `(touch "$GO.started"; sleep 0.3; exec setsid sh -c "$WORKER") &`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			r := startLeftover(t, endpoint, "lock a", start, "exit 0")
			if code := r.ExitCode(); code != 0 {
				t.Errorf("got exit code %d (want 0), stderr: %s", code, r.ErrBuf.String())
			}
			expectOutcome(t, c, client.OutcomeSucceeded)
			clitest.OpenGate(t, r.gate)
			clitest.ExpectLine(t, r.lines, "finished")
		})
	}
}

// A CI agent that was started with nohup passes the ignored SIGHUP to lockd and to every process.
func TestNohupOfLockdIsNotThatOfADaemon(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, _ := clitest.StartServerAndClient(t)
	r := startLeftover(t, endpoint, "nohup lock a --at-most 20s", `nohup sh -c "$WORKER" &`, "exit 0")
	if code := r.ExitCode(); code != 0 {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, r.ErrBuf.String())
	}
	clitest.OpenGate(t, r.gate)
	clitest.ExpectLine(t, r.lines, "finished")

	r = startLeftover(t, endpoint, "nohup lock a", `sh -c "$WORKER" &`, "exit 0")
	r.WaitForLog("holding the lock until these processes exit")
	clitest.OpenGate(t, r.gate)
	expectExit(t, r.Process, 0, "holding")
}

func TestNothingOutlivesUnsuccessfulCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const (
		quick, slow         = " --ttl 10m --stop-time 50ms", " --ttl 10m --stop-time 5m"
		background, daemon  = `sh -c "$WORKER" &`, `setsid sh -c "$WORKER" &`
		ignoring            = `(trap '' TERM; exec sh -c "$WORKER") &`
		handling            = `sh -c "trap : TERM; $WORKER; while :; do sleep 0.05; done" &`
		failed, interrupted = client.OutcomeFailed, client.OutcomeInterrupted
	)
	signal := func(name string) string {
		return `trap 'exit 0' ` + name + `; kill -` + name + ` $PPID; while :; do sleep 0.05; done`
	}
	for name, test := range map[string]struct {
		args, start, last string
		code              int
		outcome           client.Outcome
	}{
		"background":          {"lock a" + quick, background, "exit 3", 3, failed},
		"elect":               {"elect a" + quick, background, "exit 3", 3, failed},
		"daemon stops first":  {"lock a" + slow, daemon, "exit 3", 3, failed},
		"ignores SIGTERM":     {"lock a" + quick, ignoring, "exit 3", 3, failed},
		"survives SIGTERM":    {"lock a" + quick, handling, "exit 3", 3, failed},
		"SIGTERM and daemon":  {"lock a" + slow, daemon, signal("TERM"), 0, interrupted},
		"SIGTERM is ignored":  {"lock a" + quick, ignoring, signal("TERM"), 0, interrupted},
		"SIGHUP and nohup":    {"lock a" + slow, `nohup sh -c "$WORKER" &`, signal("HUP"), 0, interrupted},
		"restarted by a trap": {"lock a" + slow, `trap '` + daemon + `' EXIT; kill -TERM $$`, "", 143, interrupted},
		"service":             {"elect a --service" + slow, background, "exit 0", 0, interrupted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			r := startLeftover(t, endpoint, test.args, test.start, test.last)
			expectOutcome(t, c, test.outcome)
			if syscall.Kill(r.worker, 0) == nil {
				t.Errorf("the worker is running under the next holder: %s", r.ErrBuf.String())
			}
			if code := r.ExitCode(); code != test.code {
				t.Errorf("got exit code %d (want %d), stderr: %s", code, test.code, r.ErrBuf.String())
			}
		})
	}
}

// A background job ignores SIGINT, so only lockd's SIGTERM can end the wait.
func TestSignalEndsWaitAfterSuccess(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	r := startLeftover(t, endpoint, "lock a", `sh -c "$WORKER" &`, "exit 0")
	r.WaitForLog("holding the lock until")
	r.Signal(syscall.SIGINT)
	pipetest.WaitClosed(t, r.lines)
	expectOutcome(t, c, client.OutcomeInterrupted)
}

func TestTimeLimitNamesLeftover(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := startLeftover(t, clitest.StartServer(t), "-q lock a --at-most 5s", `sh -c "$WORKER" &`, "exit 0")
	expectExit(t, r.Process, exit.LockLost, fmt.Sprintf(`lost "a" while sh (%d) was running, after bash`, r.worker))
	expectExit(t, r.Process, exit.LockLost, "make the command stop that process")
}

func TestOnlyStopSignalsPreventSuccess(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, test := range []struct {
		args   string
		signal syscall.Signal
		want   client.Outcome
	}{
		{"lock a", syscall.SIGTERM, client.OutcomeInterrupted},
		{"lock a", syscall.SIGINT, client.OutcomeInterrupted},
		{"lock a", syscall.SIGHUP, client.OutcomeInterrupted},
		{"lock a", syscall.SIGQUIT, client.OutcomeInterrupted},
		{"lock a", syscall.SIGUSR1, client.OutcomeSucceeded},
		{"lock a", syscall.SIGWINCH, client.OutcomeSucceeded},
		{"elect a --service", syscall.SIGTERM, client.OutcomeInterrupted},
		{"elect a --service", syscall.SIGHUP, client.OutcomeSucceeded},
	} {
		t.Run(fmt.Sprint(test.args, " ", test.signal), func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			p := startShell(t, endpoint, test.args,
				fmt.Sprintf("trap 'exit 0' %d; echo ready >&2; while :; do sleep 0.05; done", test.signal))
			p.WaitForLog("ready")
			p.Signal(test.signal)
			expectExit(t, p, 0, "ready")
			expectOutcome(t, c, test.want)
		})
	}
}

// TestFollowUpRunStartsAfterCommand checks that a background request for the command's own lock
// is neither awaited nor stopped, however soon the command exits.
func TestFollowUpRunStartsAfterCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const request = `"$0" lock a -- echo second >&3 2>/dev/null`
	for name, script := range map[string]string{
		"success":  request + ` & exit 0`,
		"failure":  request + ` & exit 3`,
		"wrapped":  `timeout 1000 ` + request + ` & exit 0`,
		"pipeline": `"$0" lock a -- echo second 2>/dev/null | cat >&3 & exit 0`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newNestedScript(t, clitest.StartServer(t), script, "a", "--ttl", "10m", "--stop-time", "5m")
			lines := p.WithPipe()
			p.Start()
			clitest.ExpectLine(t, lines, "second")
			p.ExitCode()
		})
	}
}

// TestAwaitedBackgroundRequestIsPartOfDeadlock runs two jobs that each leave a request for the
// other's lock behind. One of the requests must fail, or both locks would be held forever.
func TestAwaitedBackgroundRequestIsPartOfDeadlock(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, gate := clitest.StartServer(t), pipetest.Mkfifo(t)
	b := newNestedScript(t, endpoint, `echo ready >&3; read go <"`+gate+`"; "$0" lock a -- true &`, "b")
	ready := b.WithPipe()
	b.Start()
	clitest.ExpectLine(t, ready, "ready")
	a := newNestedScript(t, endpoint, `"$0" lock b -- true &`, "a")
	a.WithPipe()
	a.Start().WaitForLog("holding the lock until")
	clitest.OpenGate(t, gate)
	a.ExitCode()
	b.ExitCode()
	if stderr := a.ErrBuf.String() + b.ErrBuf.String(); !strings.Contains(stderr, "deadlock") {
		t.Errorf("got stderr %q, want a deadlock error", stderr)
	}
}

func TestLeaderCheckFailsDuringBackgroundWork(t *testing.T) {
	tier.System(t)
	t.Parallel()
	wantStatusAfterExit(t, "--once", http.StatusServiceUnavailable)
}
