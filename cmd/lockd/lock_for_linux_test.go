package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/lockd"
)

// forScript takes a lock for the shell that runs it.
const forScript = opened + `LOCKD_TOKEN=$(` + asProgram + `=1 "$0" lock a "$@" --for $$) || exit; export LOCKD_TOKEN; `

// TestLockForAScript holds it from there on until the script has ended, and when it is killed until what it had started has.
func TestLockForAScript(t *testing.T) {
	endpoint := server(t)
	run := func(script string, args ...string) (*process, <-chan string) {
		p := command(t, endpoint)
		p.Path, p.Args = "/bin/sh", append([]string{"sh", "-c", forScript + script, os.Args[0]}, args...)
		lines := p.withPipe()
		return p.start(), lines
	}
	try := func() int {
		_, _, code := runProcess(t, endpoint, "lock", "a", "--try", "--", "true")
		return code
	}
	gate := pipetest.Mkfifo(t)
	p, lines := run(`echo "$LOCKD_TOKEN" >&3; sh -c 'read go <"` + gate + `"' >/dev/null 2>&1; exit 0`)
	if token := pipetest.ReadLine(t, lines); len(token) < 15 {
		t.Errorf("token %q", token)
	}
	if code := try(); code != exit.NotAcquired {
		t.Errorf("while the script runs another one acquires it: code %d", code)
	}
	second, _ := run("exit 9", "--try")
	if code := second.code(); code != exit.NotAcquired || !strings.Contains(second.err.String(), "held by another client") {
		t.Errorf("the second script: code %d, %s", code, second.err.String())
	}
	if err := syscall.Kill(p.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if code := try(); code != exit.NotAcquired {
		t.Errorf("while the work of a killed script goes on another one acquires it: code %d", code)
	}
	if err := os.WriteFile(gate, []byte("go\n"), 0); err != nil {
		t.Fatal(err)
	}
	if _, errs, code := runProcess(t, endpoint, "lock", "a", "--", "true"); code != 0 {
		t.Errorf("afterwards: code %d, %s", code, errs)
	}
}

// TestLockForAScriptIsLost: the script and all that it started are dead before the next holder.
func TestLockForAScriptIsLost(t *testing.T) {
	t.Parallel()
	wire := newCable(t)
	endpoint := server(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = wire.Addr().String() })
	wire.plug(t, endpoint)
	p := command(t, wire.Addr().String())
	p.Path, p.Args = "/bin/sh", []string{"sh", "-c", forScript + `(` + escaping + `)`, os.Args[0], "--ttl", "2s"}
	lines := p.withPipe()
	p.start()
	worker := pipetest.ReadLine(t, lines)
	wire.pull()
	out, errs, code := runProcess(t, endpoint, "lock", "a", "--", "sh", "-c", `grep -qs ") [^Z]" /proc/`+worker+`/stat && echo alive || echo dead`)
	if code != 0 || out != "dead\n" {
		t.Errorf("when the next one holds the lock, the worker is %s (code %d, %s)", out, code, errs)
	}
}
