package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// nestedScript prepares "lockd lock" with a script in which $0 is lockd.
func nestedScript(t *testing.T, endpoint, script string, args ...string) *process {
	t.Helper()
	script = opened + "export " + asProgram + "=1; " + script
	return command(t, endpoint, slices.Concat([]string{"lock"}, args, []string{"--", "sh", "-c", script, os.Args[0]})...)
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
		gate := fifo(t)
		p := nestedScript(t, endpoint, script, "a")
		p.Env = append(p.Env, "GO="+gate)
		lines := p.withPipe()
		p.start()
		until(t, script+": the follow-up is queued", func() bool { w, _ := waiting(t, c, "a"); return w == 1 })
		if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
		expectLine(t, lines, "second")
		allGone(t, lines)
		if code := p.code(); code != 0 {
			t.Errorf("%s: code %d, %s", script, code, p.err.String())
		}
	}
}

// TestSelfDeadlockIsReported however the command waits for the inner lockd.
func TestSelfDeadlockIsReported(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	endpoint := server(t)
	for _, test := range []struct{ script, flag string }{
		{script: `exec "$0" lock a -- true`},
		{script: `"$0" lock a -- true | cat | cat`},
		{script: `ref=$("$0" lease acquire a)`},
		{script: `token=$("$0" lock a --for $$)`},
		{script: `sleep 100 & "$0" elect a -- true; kill $!`},
		{script: `"$0" lock a -- true & sleep 0.2; wait`},
		{script: `"$0" lock a -- true &`, flag: "--until-last"},
	} {
		p := nestedScript(t, endpoint, test.script, strings.Fields("a "+test.flag)...)
		p.withPipe()
		if p.start().code(); !strings.Contains(p.err.String(), "would wait for itself") {
			t.Errorf("%s: %s", test.script, p.err.String())
		}
	}
}

// TestSelfDeadlockIsReportedToPython, whose subprocess.run polls if it has a timeout.
func TestSelfDeadlockIsReportedToPython(t *testing.T) {
	runsManyCommands(t)
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	t.Parallel()
	endpoint := server(t)
	for _, options := range []string{"timeout=100", "timeout=100, stderr=subprocess.PIPE"} {
		program := `import subprocess, sys
result = subprocess.run([sys.argv[1], "lock", "a", "--", "true"], ` + options + `)
print("inner code", result.returncode)`
		p := nestedScript(t, endpoint, `python3 -c '`+program+`' "$0"`, "a")
		p.withPipe()
		if p.start().code(); p.out.String() != "inner code 1\n" {
			t.Errorf("%s: %s%s", options, p.out.String(), p.err.String())
		}
	}
}

// TestBackgroundRequestIsNoPartOfADeadlock: job a queues for b in the background, and then job b
// waits for a. That is no cycle, because a does not wait.
func TestBackgroundRequestIsNoPartOfADeadlock(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	endpoint, c := currentServer(t)
	gateA, gateB := fifo(t), fifo(t)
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
		if err := os.WriteFile(step[1], []byte("go\n"), 0); err != nil {
			t.Fatal(err)
		}
	}
	if code := b.code(); code != 0 {
		t.Errorf("code %d, %s", code, b.err.String())
	}
	expectLine(t, lines, "done")
}

// TestSignalToTheParentOnATerminal reaches the command, and a signal to its group reaches it once.
func TestSignalToTheParentOnATerminal(t *testing.T) {
	runsManyCommands(t)
	_, _, said := onTerminal(t, server(t), `"$0" lock a -- sh -c '`+guarded+`
		n=0; trap "n=\$((n+1))" TERM; trap "exit \$n" INT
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
