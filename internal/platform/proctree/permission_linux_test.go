package proctree_test

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestKillDenied checks that the guardian reports a process that it cannot kill because the process
// has switched to another user.
func TestKillDenied(t *testing.T) {
	tier.System(t)
	setpriv, err := exec.LookPath("setpriv")
	if os.Getuid() != 0 || err != nil {
		t.Skip("requires root and setpriv(1) to run processes as two users")
	}
	const capSetUID = 7
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	supervisor := exec.CommandContext(t.Context(), "/proc/self/exe")
	supervisor.Env = []string{
		scriptEnv + "=exec " + setpriv + " --reuid 1002 sh -c 'echo $$; exec sleep 100'",
		"PATH=" + os.Getenv("PATH"),
	}
	supervisor.Stdout, supervisor.Stderr = pipeWriter, pipeWriter
	supervisor.SysProcAttr = &syscall.SysProcAttr{
		Credential:  &syscall.Credential{Uid: 1001, Gid: 1001},
		AmbientCaps: []uintptr{capSetUID},
	}
	if err := supervisor.Start(); err != nil {
		t.Fatal(err)
	}
	_ = pipeWriter.Close()
	lines := bufio.NewScanner(pipeReader)
	lines.Scan()
	pid, err := strconv.Atoi(lines.Text())
	if err != nil {
		t.Fatal(err)
	}
	if err := supervisor.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if lines.Scan(); lines.Text() != "forbidden sleep" && lines.Text() != "forbidden sh" {
		t.Errorf("supervisor printed %q, want a forbidden event", lines.Text())
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	for lines.Scan() { // wait for all processes to exit
	}
	_ = supervisor.Wait()
}
