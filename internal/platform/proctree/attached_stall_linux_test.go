package proctree

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestKillDuringStalledScan checks that a known process stops running while a scan is blocked, as
// it is when it reads the environment of a process that has stalled.
func TestKillDuringStalledScan(t *testing.T) {
	tier.System(t)
	script := exec.CommandContext(t.Context(), "sleep", "100")
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	a := Watch(script.Process.Pid, "MARK=stalled", exited)
	defer func() {
		_ = script.Wait() // the error only reports the signal
		close(exited)
		for range a.Events { // drain the events
		}
	}()
	a.mu.Lock()
	defer a.mu.Unlock()
	go a.Kill()
	defer time.AfterFunc(30*time.Second, func() { _ = script.Process.Kill() }).Stop()
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(script.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Errorf("got status %#x and error %v, want a suspended process", status, err)
	}
}
