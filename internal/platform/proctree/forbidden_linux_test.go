package proctree_test

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
)

// TestForbidden: a process that has become another user's cannot be killed, and that is told.
func TestForbidden(t *testing.T) {
	setpriv, err := exec.LookPath("setpriv")
	if os.Getuid() != 0 || err != nil {
		t.Skip("it takes root and setpriv(1) to run processes of two users")
	}
	const mayChangeUser = 7 // CAP_SETUID
	out, said, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	program := exec.CommandContext(t.Context(), "/proc/self/exe")
	program.Env = []string{asProgram + "=exec " + setpriv + " --reuid 1002 sh -c 'echo $$; exec sleep 100'", "PATH=" + os.Getenv("PATH")}
	program.Stdout, program.Stderr = said, said
	program.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 1001, Gid: 1001}, AmbientCaps: []uintptr{mayChangeUser}}
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	_ = said.Close()
	lines := bufio.NewScanner(out)
	lines.Scan()
	pid, err := strconv.Atoi(lines.Text())
	if err != nil {
		t.Fatal(err)
	}
	if err := program.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if lines.Scan(); lines.Text() != "forbidden sleep" && lines.Text() != "forbidden sh" {
		t.Errorf("the program hears %q", lines.Text())
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	for lines.Scan() { // until nobody is left
	}
	_ = program.Wait()
}
