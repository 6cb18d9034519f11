package lockcmd

import (
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// runExample starts a shell script that is taken from a help text. The script is the part of
// the named command's help that starts at marker, followed by suffix.
func runExample(t *testing.T, endpoint, name, marker, suffix string) (*clitest.Process, <-chan string) {
	t.Helper()
	helpText := clitest.NewProgram(commands, nil, io.Discard, io.Discard).App().Command(name).Description
	start := strings.Index(helpText, marker)
	if start < 0 {
		t.Fatalf("help text has no example that contains %q", marker)
	}
	p := clitest.NewProcess(t, endpoint)
	script := clitest.OpenPipe + `lockd() { ` + clitest.EnvRunMain + `=1 "$0" "$@"; }; ` + helpText[start:] + "\n" +
		suffix
	p.Path, p.Args = "/bin/sh", []string{"sh", "-c", script, os.Args[0]}
	lines := p.WithPipe()
	return p.Start(), lines
}

// TestForFlagExampleHoldsLockForChildren runs the --for example from the help of "lockd lock". It
// checks that if the script is killed, the lock stays held while the script's child is running.
func TestForFlagExampleHoldsLockForChildren(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	gate := pipetest.Mkfifo(t)
	p, lines := runExample(t, endpoint, "lock", "LOCKD_TOKEN=$(", `sh -c 'echo ready >&3; read go <"`+gate+`"'; :`)
	clitest.ExpectLine(t, lines, "ready")
	p.Signal(syscall.SIGKILL)
	defer clitest.OpenGate(t, gate)
	clitest.WaitFor(t, "lockd to report the remaining child", func() bool {
		return strings.Contains(p.ErrBuf.String(), "holding the lock until these processes exit")
	})
}

// TestLeaseExampleReleasesOnSIGTERM checks that the example in the help of "lockd lease" releases
// the lease on SIGTERM instead of letting it expire.
func TestLeaseExampleReleasesOnSIGTERM(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	p, lines := runExample(t, endpoint, "lease", "ref=$(", clitest.LoopForever)
	clitest.ExpectLine(t, lines, "ready")
	p.Signal(syscall.SIGTERM)
	p.ExitCode()
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "backups/db")
}
