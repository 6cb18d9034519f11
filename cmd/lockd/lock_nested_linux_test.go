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

// selfDeadlock is part of the error for a request that would deadlock with its own command.
const selfDeadlock = "waiting would deadlock"

// nestedScript prepares "lockd lock" with a script in which $0 is lockd.
func nestedScript(t *testing.T, endpoint, script string, args ...string) *process {
	t.Helper()
	script = opened + "export " + asProgram + "=1; " + script
	return command(t, endpoint, slices.Concat([]string{"lock"}, args, []string{"--", "sh", "-c", script, os.Args[0]})...)
}

// openGate writes a line to a named pipe once a script reads from it.
func openGate(t *testing.T, gate string) {
	t.Helper()
	until(t, "a script reads from the gate", func() bool {
		f, err := os.OpenFile(gate, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		if err != nil {
			return false
		}
		_, err = f.WriteString("go\n")
		return errors.Join(err, f.Close()) == nil
	})
}

// TestJobQueuesItsOwnFollowUp in the background, whatever the job does in the meantime.
func TestJobQueuesItsOwnFollowUp(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	endpoint := server(t)
	c := holder(t, endpoint)
	const followUp = `"$0" lock a -- echo second >&3 2>/dev/null`
	for _, script := range []string{
		followUp + ` & read go <"$GO"`,
		`(` + followUp + `; :) & cat "$GO"; :`,
		`(setsid ` + followUp + ` &); cat "$GO" | cat`,
		followUp + ` & cat "$GO" & wait $!`,
		`(timeout 100 ` + followUp + ` &); read go <"$GO"`, // an orphan that leads a process group
	} {
		gate := pipetest.Mkfifo(t)
		p := nestedScript(t, endpoint, script, "a")
		p.Env = append(p.Env, "GO="+gate)
		lines := p.withPipe()
		p.start()
		until(t, script+": the follow-up is queued", func() bool { w, _ := waiting(t, c, "a"); return w == 1 })
		openGate(t, gate)
		expectLine(t, lines, "second")
		pipetest.WaitClosed(t, lines)
		if code := p.code(); code != 0 {
			t.Errorf("%s: code %d, %s", script, code, p.err.String())
		}
	}
}

// TestSelfDeadlockIsReported however the command waits for the inner lockd.
func TestSelfDeadlockIsReported(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	endpoint, _ := currentServer(t)
	var running []*process
	for i, test := range []struct{ script, flag string }{
		{script: `exec "$0" lock $LOCKD_LOCK -- true`},
		{script: `"$0" lock $LOCKD_LOCK -- true | cat | cat`},
		{script: `ref=$("$0" lease acquire $LOCKD_LOCK)`},
		{script: `token=$("$0" lock $LOCKD_LOCK --for $$)`},
		{script: `sleep 100 & "$0" elect $LOCKD_LOCK -- true; kill $!`},
		{script: `"$0" lock $LOCKD_LOCK -- true & sleep 0.2; wait`},
		{script: `"$0" lock $LOCKD_LOCK -- true &`, flag: "--until-last"},
	} {
		p := nestedScript(t, endpoint, test.script, strings.Fields(fmt.Sprint(i, " ", test.flag))...)
		p.withPipe()
		running = append(running, p.start())
	}
	for _, p := range running {
		if p.code(); !strings.Contains(p.err.String(), selfDeadlock) {
			t.Errorf("%q: %s", p.Args[1:], p.err.String())
		}
	}
}

// TestSelfDeadlockIsReportedToPython, whose subprocess.run polls if it has a timeout.
func TestSelfDeadlockIsReportedToPython(t *testing.T) {
	runsManyCommands(t)
	if _, err := exec.LookPath("python3"); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		t.Skipf("this test needs Python: %v", err)
	}
	t.Parallel()
	endpoint, _ := currentServer(t)
	var running []*process
	for i, options := range []string{"timeout=100", "timeout=100, stderr=subprocess.PIPE"} {
		program := `import subprocess, sys
result = subprocess.run([sys.argv[1], "lock", sys.argv[2], "--", "true"], ` + options + `)
print(result.stderr, file=sys.stderr)
print("inner code", result.returncode)`
		p := nestedScript(t, endpoint, `python3 -c '`+program+`' "$0" $LOCKD_LOCK`, fmt.Sprint(i))
		p.withPipe()
		running = append(running, p.start())
	}
	for _, p := range running {
		if p.code(); p.out.String() != "inner code 1\n" || !strings.Contains(p.err.String(), selfDeadlock) {
			t.Errorf("%q: %s%s", p.Args[1:], p.out.String(), p.err.String())
		}
	}
}

// TestBackgroundRequestIsNoPartOfADeadlock: job a queues for b in the background, and then job b
// waits for a. That is no cycle, because a does not wait.
func TestBackgroundRequestIsNoPartOfADeadlock(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	endpoint, c := currentServer(t)
	gateA, gateB := pipetest.Mkfifo(t), pipetest.Mkfifo(t)
	queued := func(name string) {
		until(t, "a request waits for "+name, func() bool { w, _ := waiting(t, c, name); return w == 1 })
	}
	b := nestedScript(t, endpoint, `echo ready >&3; read go <"`+gateB+`"; "$0" lock a -- true`, "b")
	ready := b.withPipe()
	b.start()
	expectLine(t, ready, "ready")
	a := nestedScript(t, endpoint, `"$0" lock b -- echo done >&3 & read go <"`+gateA+`"`, "a")
	lines := a.withPipe()
	a.start()
	for _, step := range [][2]string{{"b", gateB}, {"a", gateA}} {
		queued(step[0])
		openGate(t, step[1])
	}
	if code := b.code(); code != 0 {
		t.Errorf("code %d, %s", code, b.err.String())
	}
	expectLine(t, lines, "done")
}

// TestSignalToTheParentOnATerminal reaches the command, and a signal to its group reaches it once.
// The command exits on a further relayed signal, because a shell runs a pending INT trap before the
// trap of a duplicate TERM.
func TestSignalToTheParentOnATerminal(t *testing.T) {
	runsManyCommands(t)
	_, _, said := onTerminal(t, server(t), `"$0" lock a -- sh -c '`+guarded+`
		n=0; trap "n=\$((n+1))" TERM; trap "kill -USR1 \$PPID" INT; trap "exit \$n" USR1
		kill -TERM 0; kill -INT $PPID; while :; do sleep 0.05; done'; echo "code $?"`)
	if line := expect(t, said, "code"); !strings.HasSuffix(line, "code 1") {
		t.Errorf("the shell printed %q", line)
	}
}

func TestTokenListIsBounded(t *testing.T) {
	t.Setenv(tokensVariable, "")
	for token := range uint64(2 * maxEnclosing) {
		t.Setenv(tokensVariable, tokenList(token+1))
	}
	tokens := enclosingTokens()
	if got, want := fmt.Sprint(len(tokens), tokens[0]), fmt.Sprint(maxEnclosing, 2*maxEnclosing); got != want {
		t.Errorf("count and innermost token are %s, want %s", got, want)
	}
}
