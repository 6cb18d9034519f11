package servecmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestDevNodeServesClientAndCommands(t *testing.T) {
	tier.System(t)
	node := clitest.NewProcess(t, "", "serve", "--dev", "--stop-at-eof",
		"--listen-client", "127.0.0.1:0", "--listen-raft", "127.0.0.1:0", "--listen-http", "127.0.0.1:0")
	stdin, err := node.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	endpoint := node.Start().WaitForLog(`msg=ready .*client=(\S+) `)
	c := clitest.NewClient(t, endpoint)
	l := clitest.MustLock(t, c, "a")

	script := clitest.WriteFile(t, "job.cmd", "@echo %1\r\n")
	const want = `"page=1&other"`
	watch := clitest.NewProcess(t, endpoint, "watch", "a", "--current", "--", script, "page=1&other").Start()
	clitest.WaitFor(t, "the command's output", func() bool { return strings.Contains(watch.OutBuf.String(), "\n") })
	if got := watch.OutBuf.String(); !strings.HasPrefix(got, want) {
		t.Errorf("watch: got output %q, want %s", got, want)
	}

	args := []string{"lock", "a", "--try", "--", script, "page=1&other"}
	if _, stderr, code := clitest.Run(t, endpoint, args...); code != exit.NotAcquired {
		t.Errorf("held lock: got exit code %d (want %d), stderr: %s", code, exit.NotAcquired, stderr)
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if stdout, stderr, code := clitest.Run(t, endpoint, args...); code != 0 || strings.TrimSpace(stdout) != want {
		t.Errorf("free lock: got exit code %d and output %q, want 0 and %s; stderr: %s", code, stdout, want, stderr)
	}

	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
	_ = stdin.Close()
	if code := node.ExitCode(); code != 0 {
		t.Errorf("serve: got exit code %d (want 0), stderr: %s", code, node.ErrBuf.String())
	}
}
