package rig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
)

// Process is a child process that is killed when the current process exits.
type Process struct {
	cmd    *exec.Cmd
	stderr tailBuffer
	done   chan struct{} // closed when the process exits
}

// Launch starts cmd, which runs until it exits, Kill is called, or its context is done. The tail of
// its standard error is retained, in addition to being written to cmd.Stderr.
//
// If newSession is set, the process runs in its own session. When
// /proc/sys/kernel/sched_autogroup_enabled is 1, it then gets its own CPU share, like a systemd
// service or a container.
func Launch(cmd *exec.Cmd, newSession bool) (*Process, error) {
	p := &Process{cmd: cmd, done: make(chan struct{})}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.stderr
	} else {
		cmd.Stderr = io.MultiWriter(&p.stderr, cmd.Stderr)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: newSession}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		close(p.done)
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process exits.
func (p *Process) Done() <-chan struct{} { return p.done }

// Signal sends s to the process. It returns nil if the process has already exited.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Stopped reports whether every thread of the process has been stopped by SIGSTOP.
func (p *Process) Stopped() (bool, error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
	if err != nil || len(threads) == 0 {
		return false, fmt.Errorf("process %d has no threads: %w", p.PID(), cmp.Or(err, os.ErrProcessDone))
	}
	for _, file := range threads {
		b, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // the thread has exited
		}
		if err != nil {
			return false, err
		}
		// The command name is in parentheses and may itself contain spaces and parentheses.
		if !bytes.HasPrefix(b[bytes.LastIndexByte(b, ')')+1:], []byte(" T ")) {
			return false, nil
		}
	}
	return true, nil
}

// Kill sends SIGKILL to the process and waits for it to exit.
func (p *Process) Kill() error {
	err := p.Signal(os.Kill)
	<-p.done
	return err
}

// CheckAlive returns an error if the process has exited. The error includes the tail of its
// standard error.
func (p *Process) CheckAlive() error {
	select {
	case <-p.done:
		return fmt.Errorf("process %d exited (%v): %s", p.PID(), p.cmd.ProcessState, p.stderr.String())
	default:
		return nil
	}
}

// tailBuffer is an io.Writer that retains the last 4 KiB written to it.
type tailBuffer struct {
	mu  sync.Mutex // guards buf
	buf []byte
}

// Write implements io.Writer. It never returns an error.
func (t *tailBuffer) Write(b []byte) (int, error) {
	const maxSize = 4 << 10
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b...)
	t.buf = append(t.buf[:0], t.buf[max(0, len(t.buf)-maxSize):]...)
	return len(b), nil
}

// String returns the retained output without surrounding white space.
func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.TrimSpace(t.buf))
}
