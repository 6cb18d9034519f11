//go:build unix

package proctree

import (
	"bytes"
	"errors"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"
)

// errLate represents ErrDeadline on the connection to the supervisor.
const errLate = syscall.ECANCELED

// startCommand starts the command as the leader of a new process group. Like execvp(3), it runs a
// text file that the kernel cannot execute as a shell script. If the result is errLate, there may
// be a process to reap.
func (g *guardian) startCommand(path string, args []string, terminal int) syscall.Errno {
	g.handleRequest(<-g.requests) // the deadline
	attr := &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setpgid: true, Foreground: terminal != noTerminal, Ctty: max(terminal, 0)},
	}
	killOnParentExit(attr.Sys)
	err := g.forkExec(path, args, attr)
	if errors.Is(err, syscall.ENOEXEC) && IsText(path) {
		const shell = "/bin/sh"
		shellErr := g.forkExec(shell, append([]string{shell, path}, args[1:]...), attr)
		if !errors.Is(shellErr, syscall.ENOENT) { // otherwise the command would seem to be missing
			err = shellErr
		}
	}
	errno, ok := errors.AsType[syscall.Errno](err)
	if err != nil && !ok {
		return syscall.EINVAL
	}
	return errno
}

// forkExec sets commandPID to a new process, unless the deadline has passed. An exec can stall, as
// on a network file system. The child is killed if the deadline passes or the supervisor exits in
// the meantime.
func (g *guardian) forkExec(path string, args []string, attr *syscall.ProcAttr) error {
	if g.killing || !time.Now().Before(g.deadline) {
		return errLate
	}
	// The runtime cannot preempt a thread that waits for an exec. The other goroutine therefore
	// needs its own processor, and a garbage collection would block it.
	runtime.GOMAXPROCS(2)
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	returned := make(chan struct{})
	go func() {
		for requests := g.requests; ; {
			select {
			case <-returned:
				return
			case <-requests: // closed, because the supervisor sends nothing until Start returns
				requests = nil
			case <-g.killTimer.C:
			}
			g.killAll()
		}
	}()
	pid, err := syscall.ForkExec(path, args, attr)
	returned <- struct{}{}
	g.commandPID, g.commandRunning = pid, err == nil
	if g.killing {
		g.killAll()
		return errLate
	}
	return err
}

// IsText reports whether the first 512 bytes of a file contain no NUL byte.
func IsText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	head := make([]byte, 512)
	n, err := io.ReadFull(f, head)
	return (err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) &&
		!bytes.Contains(head[:n], []byte{0})
}
