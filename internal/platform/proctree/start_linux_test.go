package proctree_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/platform/proctree"
	"github.com/lockd/lockd/internal/test/tier"
)

// stalledProgram returns a script that cannot be executed until the test ends, because the test
// holds a file lease on it. The descriptor of the lease is the second result.
func stalledProgram(t *testing.T) (path string, fd uintptr) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "stalled")
	// A lease requires that no process has the file open, which a concurrent fork could cause.
	if out, err := exec.Command("/bin/sh", "-c", `echo '#!/bin/sh' > "$0"; chmod +x "$0"`, path).
		CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skipf("the file system has no leases: %v", err)
	}
	return path, f.Fd()
}

// awaitExec waits until a process opens a stalled program, or until the deadline, if there is one.
func awaitExec(t *testing.T, fd uintptr, deadline <-chan time.Time) {
	t.Helper()
	for tick, timeout := time.Tick(time.Millisecond), time.After(testTimeout); ; {
		if kind, _ := unix.FcntlInt(fd, unix.F_GETLEASE, 0); kind != unix.F_WRLCK {
			return
		}
		select {
		case <-tick:
		case <-deadline:
			return
		case <-timeout:
			t.Fatal("the command was not started")
		}
	}
}

// startStalled starts a stalled program, sends s to its guardian and returns the result of Start.
func startStalled(t *testing.T, limit time.Duration, s syscall.Signal) error {
	t.Helper()
	path, fd := stalledProgram(t)
	result := make(chan error, 1)
	go func() {
		_, err := proctree.Start(proctree.Command{
			Path: path, Args: []string{path}, Env: []string{"GOMAXPROCS=1"}, Deadline: time.Now().Add(limit),
		})
		result <- err
	}()
	awaitExec(t, fd, time.After(limit))
	proctree.SignalGuardians(s)
	return receive(t, result)
}

func TestDeadlineDuringStalledExec(t *testing.T) {
	tier.System(t)
	for name, s := range map[string]syscall.Signal{"running": 0, "suspended": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			if err := startStalled(t, 500*time.Millisecond, s); !errors.Is(err, proctree.ErrDeadline) {
				t.Errorf("got error %v, want ErrDeadline", err)
			}
		})
	}
}

// TestGuardianKilledDuringStart uses a child of the test in place of an adopted process, which a
// command can start before the guardian has reported its start.
func TestGuardianKilledDuringStart(t *testing.T) {
	tier.System(t)
	orphan := exec.Command("sleep", "600")
	if err := orphan.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = orphan.Process.Kill() }()
	if err := startStalled(t, time.Hour, syscall.SIGKILL); err == nil {
		t.Error("Start succeeded")
	}
	if orphan.Process.Signal(syscall.Signal(0)) == nil {
		t.Error("the adopted process is still running")
	}
}

func TestSupervisorKilledDuringStalledExec(t *testing.T) {
	tier.System(t)
	t.Parallel()
	path, fd := stalledProgram(t)
	output, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = output.Close() }()
	supervisor := exec.Command(os.Args[0])
	supervisor.Env, supervisor.Stdout = append(os.Environ(), scriptEnv+"=:", shellEnv+"="+path), w
	if err := supervisor.Start(); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	awaitExec(t, fd, nil)
	_ = supervisor.Process.Signal(syscall.SIGKILL)
	_ = supervisor.Wait()
	_ = output.SetReadDeadline(time.Now().Add(testTimeout))
	if _, err := output.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the command still waits for its exec")
	}
}
