//go:build unix

package inspectcmd

import (
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestElectRunsCommandOnLeader checks that only the leader runs its command, and that the next
// candidate takes over when that command exits.
func TestElectRunsCommandOnLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	start := func(value string) (*clitest.Process, <-chan string) {
		p := clitest.NewProcess(t, endpoint, "elect", "scheduler", "--value", value, "--", "sh", "-c",
			clitest.OpenPipe+`trap 'exit 6' TERM; echo "$LOCKD_TOKEN" >&3; `+clitest.LoopForever)
		lines := p.WithPipe()
		return p.Start(), lines
	}
	first, firstLines := start("host1:80")
	firstToken := pipetest.ReadLine(t, firstLines)
	second, secondLines := start("host2:80")
	clitest.WaitFor(t, "the second candidate to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, "scheduler"); return w == 1 })
	stdout, stderr, code := clitest.Run(t, endpoint, "leader", "scheduler")
	if stdout != "host1:80\n" || code != 0 {
		t.Errorf("leader: got stdout %q, exit code %d, stderr: %s; want host1:80 and 0", stdout, code, stderr)
	}
	stdout, _, _ = clitest.Run(t, endpoint, "leader", "scheduler", "-o", "json")
	clitest.CheckJSONKeys(t, stdout, "host", "identity", "led_ms", "session", "token", "value")

	first.Signal(syscall.SIGTERM)
	if code := first.ExitCode(); code != 6 {
		t.Errorf("got exit code %d (want 6), stderr: %s", code, first.ErrBuf.String())
	}
	if secondToken := pipetest.ReadLine(t, secondLines); secondToken <= firstToken {
		t.Errorf("got token %s for the second leader, want more than %s", secondToken, firstToken)
	}
	second.Signal(syscall.SIGTERM)
	if code := second.ExitCode(); code != 6 {
		t.Errorf("got exit code %d (want 6), stderr: %s", code, second.ErrBuf.String())
	}
	_, stderr, code = clitest.Run(t, endpoint, "leader", "scheduler")
	if code != exit.Failure || stderr != "lockd: election \"scheduler\" has no leader\n" {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
}

func TestEndpointSliceRejectsWrongSetup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, test := range []struct {
		flags, message string
		code           int
	}{
		{"--endpoint-slice=shop/web", `invalid Service name "shop/web"`, exit.Usage},
		{"--endpoint-slice=", "--endpoint-slice", exit.Usage},
		{"--endpoint-slice=web --stale", "--stale cannot be used", exit.Usage},
		{"--endpoint-slice=web --follow", "KUBERNETES_SERVICE_HOST is not set", exit.Failure},
	} {
		p := clitest.NewProcess(t, clitest.ClosedAddress(t), strings.Fields("leader a "+test.flags)...)
		p.Env = append(p.Env, "KUBERNETES_SERVICE_HOST=")
		if code := p.Start().ExitCode(); code != test.code || !strings.Contains(p.ErrBuf.String(), test.message) {
			t.Errorf("%s: got exit code %d, stderr: %s; want %d and %q",
				test.flags, code, p.ErrBuf.String(), test.code, test.message)
		}
	}
}
