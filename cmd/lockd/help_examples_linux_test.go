package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
)

// runExample starts a shell script that is taken from a help text. The script is the part of
// helpText that starts at marker, followed by suffix.
func runExample(t *testing.T, endpoint, helpText, marker, suffix string) (*process, <-chan string) {
	t.Helper()
	start := strings.Index(helpText, marker)
	if start < 0 {
		t.Fatalf("help text has no example that contains %q", marker)
	}
	p := newProcess(t, endpoint)
	script := openPipe + `lockd() { ` + envRunMain + `=1 "$0" "$@"; }; ` + helpText[start:] + "\n" + suffix
	p.Path, p.Args = "/bin/sh", []string{"sh", "-c", script, os.Args[0]}
	lines := p.withPipe()
	return p.start(), lines
}

// TestForFlagExampleHoldsLockForChildren runs the --for example from the help of "lockd lock". It
// checks that if the script is killed, the lock stays held while the script's child is running.
func TestForFlagExampleHoldsLockForChildren(t *testing.T) {
	endpoint := startServer(t)
	gate := pipetest.Mkfifo(t)
	p, lines := runExample(t, endpoint, lockHelp, "LOCKD_TOKEN=$(", `sh -c 'echo ready >&3; read go <"`+gate+`"'; :`)
	expectLine(t, lines, "ready")
	p.signal(syscall.SIGKILL)
	defer openGate(t, gate)
	waitFor(t, "lockd to report the remaining child", func() bool {
		return strings.Contains(p.stderr.String(), "holding the lock until these processes exit")
	})
}

// TestLeaseExampleReleasesOnSIGTERM checks that the example in the help of "lockd lease" releases
// the lease on SIGTERM instead of letting it expire.
func TestLeaseExampleReleasesOnSIGTERM(t *testing.T) {
	endpoint := startServer(t)
	p, lines := runExample(t, endpoint, leaseHelp, "ref=$(", loopForever)
	expectLine(t, lines, "ready")
	p.signal(syscall.SIGTERM)
	p.exitCode()
	mustLock(t, newTestClient(t, endpoint), "backups/db")
}
