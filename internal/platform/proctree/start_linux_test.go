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

func TestDeadlineDuringStalledExec(t *testing.T) {
	t.Parallel()
	path, _ := stalledProgram(t)
	result := make(chan error, 1)
	go func() {
		_, err := proctree.Start(proctree.Command{
			Path: path, Args: []string{path}, Env: []string{"GOMAXPROCS=1"}, Deadline: time.Now().Add(time.Second),
		})
		result <- err
	}()
	if err := receive(t, result); !errors.Is(err, proctree.ErrDeadline) {
		t.Errorf("got error %v, want ErrDeadline", err)
	}
}

func TestSupervisorKilledDuringStalledExec(t *testing.T) {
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
	// The lease reads as a read lease once a process waits to open the file.
	for tick, timeout := time.Tick(time.Millisecond), time.After(testTimeout); ; {
		if kind, _ := unix.FcntlInt(fd, unix.F_GETLEASE, 0); kind != unix.F_WRLCK {
			break
		}
		select {
		case <-tick:
		case <-timeout:
			t.Fatal("the command was not started")
		}
	}
	_ = supervisor.Process.Signal(syscall.SIGKILL)
	_ = supervisor.Wait()
	_ = output.SetReadDeadline(time.Now().Add(testTimeout))
	if _, err := output.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the command still waits for its exec")
	}
}
