package proctree

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// TestIsCommand uses the test process as a guardian that has not marked its command yet.
func TestIsCommand(t *testing.T) {
	startGroupLeader := func() process {
		cmd := exec.CommandContext(t.Context(), "sleep", "100")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		p, ok := readProcess(cmd.Process.Pid)
		if !ok {
			t.Fatalf("cannot read process %d", cmd.Process.Pid)
		}
		return p
	}
	guardian, _ := readProcess(os.Getpid())
	command, orphan := startGroupLeader(), startGroupLeader()

	markProcess(guardian.pid)
	if isCommand(guardian, orphan) {
		t.Error("isCommand(orphan) = true before the command is marked")
	}
	markProcess(command.pid)
	if isCommand(guardian, orphan) {
		t.Error("isCommand(orphan) = true")
	}
	if !isCommand(guardian, command) {
		t.Error("isCommand(command) = false")
	}
}
