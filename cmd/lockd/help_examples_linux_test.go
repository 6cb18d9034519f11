package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// runExample starts a shell script that consists of a help text's example, from the line that
// contains from to the end, followed by more.
func runExample(t *testing.T, endpoint, helpText, from, more string) (*process, <-chan string) {
	t.Helper()
	start := strings.Index(helpText, from)
	if start < 0 {
		t.Fatalf("the help has no example with %q", from)
	}
	p := command(t, endpoint)
	script := opened + `lockd() { ` + asProgram + `=1 "$0" "$@"; }; ` + helpText[start:] + "\n" + more
	p.Path, p.Args = "/bin/sh", []string{"sh", "-c", script, os.Args[0]}
	lines := p.withPipe()
	return p.start(), lines
}

// TestForExampleCoversChildren: if the script is killed, the lock is held until its child has
// exited.
func TestForExampleCoversChildren(t *testing.T) {
	endpoint := server(t)
	gate := pipetest.Mkfifo(t)
	p, lines := runExample(t, endpoint, lockHelp, "LOCKD_TOKEN=$(", `sh -c 'echo ready >&3; read go <"`+gate+`"'; :`)
	expectLine(t, lines, "ready")
	p.signal(syscall.SIGKILL)
	defer openGate(t, gate)
	until(t, "the keeper waits for the child", func() bool {
		return strings.Contains(p.err.String(), "holding the lock until these processes exit")
	})
}

// TestLeaseExampleReleasesOnTerm instead of leaving the lease to expire.
func TestLeaseExampleReleasesOnTerm(t *testing.T) {
	endpoint := server(t)
	p, lines := runExample(t, endpoint, leaseHelp, "ref=$(", forever)
	expectLine(t, lines, "ready")
	p.signal(syscall.SIGTERM)
	p.code()
	mustLock(t, holder(t, endpoint), "backups/db")
}
