package lockcmd

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

// selfDeadlockMessage is part of the error for a request that would deadlock with its enclosing
// command.
const selfDeadlockMessage = "waiting would deadlock"

// newNestedScript returns an unstarted "lockd lock" process that runs a script in which $0 is
// lockd.
func newNestedScript(t *testing.T, endpoint, script string, args ...string) *clitest.Process {
	t.Helper()
	script = clitest.OpenPipe + "export " + clitest.EnvRunMain + "=1; " + script
	return clitest.NewProcess(t, endpoint,
		slices.Concat([]string{"lock"}, args, []string{"--", "sh", "-c", script, os.Args[0]})...)
}

// TestNestedBackgroundRequestQueues checks that a command can start a background request for the
// lock that it runs under. The request must queue without a deadlock error, whatever the command is
// blocked on in the meantime.
func TestNestedBackgroundRequestQueues(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	const request = `"$0" lock a -- echo second >&3 2>/dev/null`
	for _, script := range []string{
		request + ` & read go <"$GO"`,
		`(` + request + `; :) & cat "$GO"; :`,
		`(setsid ` + request + ` &); cat "$GO" | cat`,
		request + ` & cat "$GO" & wait $!`,
		// In this script, timeout(1) is an orphan that leads its own process group.
		`(timeout 100 ` + request + ` &); read go <"$GO"`,
	} {
		gate := pipetest.Mkfifo(t)
		p := newNestedScript(t, endpoint, script, "a")
		p.Env = append(p.Env, "GO="+gate)
		lines := p.WithPipe()
		p.Start()
		clitest.WaitFor(t, "the background request of "+script,
			func() bool { w, _ := clitest.LockCounts(t, c, "a"); return w == 1 })
		clitest.OpenGate(t, gate)
		clitest.ExpectLine(t, lines, "second")
		pipetest.WaitClosed(t, lines)
		if code := p.ExitCode(); code != 0 {
			t.Errorf("%s: got exit code %d (want 0), stderr: %s", script, code, p.ErrBuf.String())
		}
	}
}

// TestSelfDeadlockIsReported covers the ways in which a command can wait for a nested lockd.
func TestSelfDeadlockIsReported(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, _ := clitest.StartServerAndClient(t)
	var processes []*clitest.Process
	for i, test := range []struct{ script, flag string }{
		{script: `exec "$0" lock $LOCKD_LOCK -- true`},
		{script: `"$0" lock $LOCKD_LOCK -- true | cat | cat`},
		{script: `ref=$("$0" lease acquire $LOCKD_LOCK)`},
		{script: `token=$("$0" lock $LOCKD_LOCK --for $$)`},
		{script: `sleep 100 & "$0" elect $LOCKD_LOCK -- true; kill $!`},
		{script: `"$0" lock $LOCKD_LOCK -- true & sleep 0.2; wait`},
		{script: `"$0" lock $LOCKD_LOCK -- true &`, flag: "--until-last"},
	} {
		p := newNestedScript(t, endpoint, test.script, strings.Fields(fmt.Sprint(i, " ", test.flag))...)
		p.WithPipe()
		processes = append(processes, p.Start())
	}
	for _, p := range processes {
		if p.ExitCode(); !strings.Contains(p.ErrBuf.String(), selfDeadlockMessage) {
			t.Errorf("%q: got stderr %q, want a deadlock error", p.Args[1:], p.ErrBuf.String())
		}
	}
}

// TestSelfDeadlockIsReportedToPython runs the nested lockd with Python's subprocess.run. With a
// timeout, that function polls for the child's exit instead of blocking.
func TestSelfDeadlockIsReportedToPython(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	prereq.Programs(t, "python3")
	t.Parallel()
	endpoint, _ := clitest.StartServerAndClient(t)
	var processes []*clitest.Process
	for i, options := range []string{"timeout=100", "timeout=100, stderr=subprocess.PIPE"} {
		program := `import subprocess, sys
result = subprocess.run([sys.argv[1], "lock", sys.argv[2], "--", "true"], ` + options + `)
print(result.stderr, file=sys.stderr)
print("inner code", result.returncode)`
		p := newNestedScript(t, endpoint, `python3 -c '`+program+`' "$0" $LOCKD_LOCK`, fmt.Sprint(i))
		p.WithPipe()
		processes = append(processes, p.Start())
	}
	for _, p := range processes {
		p.ExitCode()
		if p.OutBuf.String() != "inner code 1\n" || !strings.Contains(p.ErrBuf.String(), selfDeadlockMessage) {
			t.Errorf("%q: got stdout %q and stderr %q, want a deadlock error",
				p.Args[1:], p.OutBuf.String(), p.ErrBuf.String())
		}
	}
}

// TestBackgroundRequestIsNotDeadlock runs two jobs, which hold the locks "a" and "b". The holder of
// "a" requests "b" in a daemon, and then the holder of "b" requests "a". This is not a
// deadlock, because the holder of "a" does not wait for its request.
func TestBackgroundRequestIsNotDeadlock(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	gateA, gateB := pipetest.Mkfifo(t), pipetest.Mkfifo(t)
	waitUntilQueued := func(name string) {
		clitest.WaitFor(t, "a request to be queued for "+name,
			func() bool { w, _ := clitest.LockCounts(t, c, name); return w == 1 })
	}
	b := newNestedScript(t, endpoint, `echo ready >&3; read go <"`+gateB+`"; "$0" lock a -- true`, "b")
	ready := b.WithPipe()
	b.Start()
	clitest.ExpectLine(t, ready, "ready")
	a := newNestedScript(t, endpoint, `setsid "$0" lock b -- echo done >&3 & read go <"`+gateA+`"`, "a")
	lines := a.WithPipe()
	a.Start()
	for _, step := range [][2]string{{"b", gateB}, {"a", gateA}} {
		waitUntilQueued(step[0])
		clitest.OpenGate(t, step[1])
	}
	if code := b.ExitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, b.ErrBuf.String())
	}
	clitest.ExpectLine(t, lines, "done")
}

// TestSignalToParentOnTerminal checks that a signal to the command's parent is forwarded, and that
// a signal to the process group is delivered only once.
//
// The command sends SIGTERM to its process group and SIGINT to its parent. It counts the SIGTERMs
// that it receives, and exits with that count. Its INT trap does not exit directly, because a shell
// would run that trap before the trap for a duplicate SIGTERM. Instead, it sends SIGUSR1 to the
// parent, and the command exits when that signal comes back.
func TestSignalToParentOnTerminal(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	_, _, screen := clitest.StartOnTerminal(t, clitest.StartServer(t), `"$0" lock a -- sh -c '`+awaitListener+`
		n=0; trap "n=\$((n+1))" TERM; trap "kill -USR1 \$PPID" INT; trap "exit \$n" USR1
		kill -TERM 0; kill -INT $PPID; while :; do sleep 0.05; done'; echo "code $?"`)
	if line := clitest.WaitForLine(t, screen, "code"); !strings.HasSuffix(line, "code 1") {
		t.Errorf("got line %q, want exit code 1 (one SIGTERM)", line)
	}
}

func TestTokenListIsBounded(t *testing.T) {
	tier.System(t)
	t.Setenv(tokensVariable, "")
	for token := range uint64(2 * maxEnclosingLocks) {
		t.Setenv(tokensVariable, tokenList(token+1))
	}
	tokens := enclosingTokens()
	got, want := fmt.Sprint(len(tokens), tokens[0]), fmt.Sprint(maxEnclosingLocks, 2*maxEnclosingLocks)
	if got != want {
		t.Errorf("got count and innermost token %s, want %s", got, want)
	}
}
