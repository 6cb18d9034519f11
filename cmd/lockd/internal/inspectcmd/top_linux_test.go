package inspectcmd

import (
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestTopOnTerminal checks that top runs until q is pressed and then restores the terminal.
func TestTopOnTerminal(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	clitest.MustLock(t, c, "taken")
	waiter := clitest.NewProcess(t, endpoint, "lock", "taken", "--wait", "1m", "--", "true").Start()
	clitest.WaitFor(t, "the request to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, "taken"); return w == 1 })
	p, master, screen := clitest.StartOnTerminal(t, endpoint,
		`before=$(stty -g); "$0" top; [ "$before" = "$(stty -g)" ] && echo as before`)
	for range 2 { // the screen is redrawn
		clitest.WaitForLine(t, screen, "lock contention in the last ")
		clitest.WaitForLine(t, screen, "taken  ")
	}
	if _, err := master.WriteString("q"); err != nil {
		t.Fatal(err)
	}
	clitest.WaitForLine(t, screen, "as before")
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
	waiter.Signal(syscall.SIGTERM)
	waiter.ExitCode()
}
