package proctree

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestIsCommand checks a guardian before and after it marks its command. The test runs in a child
// process, because becomeGuardian changes the process permanently.
func TestIsCommand(t *testing.T) {
	tier.System(t)
	const guardianEnv = "PROCTREE_GUARDIAN"
	if os.Getenv(guardianEnv) == "" {
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), guardianEnv+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	becomeGuardian()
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
