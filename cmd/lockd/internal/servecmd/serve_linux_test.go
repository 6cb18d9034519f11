package servecmd

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestServeSetsTimerSlack checks that the timer slack also applies to the threads that the Go
// runtime starts before main, which include its system monitor.
func TestServeSetsTimerSlack(t *testing.T) {
	tier.System(t)
	if err := setTimerSlack(); err != nil {
		t.Skipf("cannot set the timer slack: %v", err)
	}
	p, log := clitest.NewServeProcess(t, "--dev")
	p.Start()
	clitest.WaitForRecord(t, log, "serving")
	pid := strconv.Itoa(p.Process.Pid)
	threads, err := os.ReadDir(filepath.Join("/proc", pid, "task")) // in order of creation
	if err != nil || len(threads) < 2 {
		t.Fatalf("got %d threads, error %v; want at least 2", len(threads), err)
	}
	for _, thread := range threads[:2] {
		slack, err := os.ReadFile(filepath.Join("/proc", thread.Name(), "timerslack_ns"))
		if err != nil || strings.TrimSpace(string(slack)) != timerSlack {
			t.Errorf("thread %s of process %s: unexpected timer slack %q, error %v", thread.Name(), pid, slack, err)
		}
	}
}

// TestServeDevExitsOnHangup checks that a development node exits when its terminal is closed, so
// that it does not keep its ports.
func TestServeDevExitsOnHangup(t *testing.T) {
	tier.System(t)
	p, master, screen := clitest.StartOnTerminal(t, "",
		`exec "$0" serve --dev --listen-client 127.0.0.1:0 --listen-raft 127.0.0.1:0 --listen-http off`)
	clitest.WaitForLine(t, screen, "msg=ready")
	if err := master.Close(); err != nil {
		t.Fatal(err)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}
