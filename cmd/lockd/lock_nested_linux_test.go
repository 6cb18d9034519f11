package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// selfDeadlockMessage is part of the error for a request that would deadlock with its enclosing
// command.
const selfDeadlockMessage = "waiting would deadlock"

// newNestedScript returns an unstarted "lockd lock" process that runs a script in which $0 is
// lockd.
func newNestedScript(t *testing.T, endpoint, script string, args ...string) *process {
	t.Helper()
	script = openPipe + "export " + envRunMain + "=1; " + script
	return newProcess(t, endpoint,
		slices.Concat([]string{"lock"}, args, []string{"--", "sh", "-c", script, os.Args[0]})...)
}

// openGate unblocks a script that reads from the named pipe gate. It waits until the script has
// opened the pipe, and then writes a line to it.
func openGate(t *testing.T, gate string) {
	t.Helper()
	waitFor(t, "the script to open the named pipe", func() bool {
		f, err := os.OpenFile(gate, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		if err != nil {
			return false
		}
		_, err = f.WriteString("go\n")
		return errors.Join(err, f.Close()) == nil
	})
}

// TestNestedBackgroundRequestQueues checks that a command can start a background request for the
// lock that it runs under. The request must queue without a deadlock error, whatever the command is
// blocked on in the meantime.
func TestNestedBackgroundRequestQueues(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint := startServer(t)
	c := newTestClient(t, endpoint)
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
		lines := p.withPipe()
		p.start()
		waitFor(t, "the background request of "+script, func() bool { w, _ := lockCounts(t, c, "a"); return w == 1 })
		openGate(t, gate)
		expectLine(t, lines, "second")
		pipetest.WaitClosed(t, lines)
		if code := p.exitCode(); code != 0 {
			t.Errorf("%s: got exit code %d (want 0), stderr: %s", script, code, p.stderr.String())
		}
	}
}

// TestSelfDeadlockIsReported covers the ways in which a command can wait for a nested lockd.
func TestSelfDeadlockIsReported(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint, _ := startServerAndClient(t)
	var processes []*process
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
		p.withPipe()
		processes = append(processes, p.start())
	}
	for _, p := range processes {
		if p.exitCode(); !strings.Contains(p.stderr.String(), selfDeadlockMessage) {
			t.Errorf("%q: got stderr %q, want a deadlock error", p.Args[1:], p.stderr.String())
		}
	}
}

// TestSelfDeadlockIsReportedToPython runs the nested lockd with Python's subprocess.run. With a
// timeout, that function polls for the child's exit instead of blocking.
func TestSelfDeadlockIsReportedToPython(t *testing.T) {
	skipIfShort(t)
	if _, err := exec.LookPath("python3"); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		t.Skipf("skipping without Python: %v", err)
	}
	t.Parallel()
	endpoint, _ := startServerAndClient(t)
	var processes []*process
	for i, options := range []string{"timeout=100", "timeout=100, stderr=subprocess.PIPE"} {
		program := `import subprocess, sys
result = subprocess.run([sys.argv[1], "lock", sys.argv[2], "--", "true"], ` + options + `)
print(result.stderr, file=sys.stderr)
print("inner code", result.returncode)`
		p := newNestedScript(t, endpoint, `python3 -c '`+program+`' "$0" $LOCKD_LOCK`, fmt.Sprint(i))
		p.withPipe()
		processes = append(processes, p.start())
	}
	for _, p := range processes {
		p.exitCode()
		if p.stdout.String() != "inner code 1\n" || !strings.Contains(p.stderr.String(), selfDeadlockMessage) {
			t.Errorf("%q: got stdout %q and stderr %q, want a deadlock error",
				p.Args[1:], p.stdout.String(), p.stderr.String())
		}
	}
}

// TestBackgroundRequestIsNotDeadlock runs two jobs, which hold the locks "a" and "b". The holder of
// "a" requests "b" in the background, and then the holder of "b" requests "a". This is not a
// deadlock, because the holder of "a" does not wait for its request.
func TestBackgroundRequestIsNotDeadlock(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint, c := startServerAndClient(t)
	gateA, gateB := pipetest.Mkfifo(t), pipetest.Mkfifo(t)
	waitUntilQueued := func(name string) {
		waitFor(t, "a request to be queued for "+name, func() bool { w, _ := lockCounts(t, c, name); return w == 1 })
	}
	b := newNestedScript(t, endpoint, `echo ready >&3; read go <"`+gateB+`"; "$0" lock a -- true`, "b")
	ready := b.withPipe()
	b.start()
	expectLine(t, ready, "ready")
	a := newNestedScript(t, endpoint, `"$0" lock b -- echo done >&3 & read go <"`+gateA+`"`, "a")
	lines := a.withPipe()
	a.start()
	for _, step := range [][2]string{{"b", gateB}, {"a", gateA}} {
		waitUntilQueued(step[0])
		openGate(t, step[1])
	}
	if code := b.exitCode(); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, b.stderr.String())
	}
	expectLine(t, lines, "done")
}

// TestSignalToParentOnTerminal checks that a signal to the command's parent is forwarded, and that
// a signal to the process group is delivered only once.
//
// The command sends SIGTERM to its process group and SIGINT to its parent. It counts the SIGTERMs
// that it receives, and exits with that count. Its INT trap does not exit directly, because a shell
// would run that trap before the trap for a duplicate SIGTERM. Instead, it sends SIGUSR1 to the
// parent, and the command exits when that signal comes back.
func TestSignalToParentOnTerminal(t *testing.T) {
	skipIfShort(t)
	_, _, screen := startOnTerminal(t, startServer(t), `"$0" lock a -- sh -c '`+awaitListener+`
		n=0; trap "n=\$((n+1))" TERM; trap "kill -USR1 \$PPID" INT; trap "exit \$n" USR1
		kill -TERM 0; kill -INT $PPID; while :; do sleep 0.05; done'; echo "code $?"`)
	if line := waitForLine(t, screen, "code"); !strings.HasSuffix(line, "code 1") {
		t.Errorf("got line %q, want exit code 1 (one SIGTERM)", line)
	}
}

func TestTokenListIsBounded(t *testing.T) {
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
