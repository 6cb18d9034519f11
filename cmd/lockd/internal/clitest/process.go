package clitest

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// A Process is a subprocess of a test, usually lockd.
type Process struct {
	*exec.Cmd
	// OutBuf and ErrBuf receive the output of a process from NewProcess, unless the test replaces
	// Stdout or Stderr.
	OutBuf, ErrBuf SyncBuffer
	// Exited is closed when the process has exited and its output has been read.
	Exited chan struct{}

	t *testing.T
}

// Wrap returns an unstarted process that runs cmd.
func Wrap(t *testing.T, cmd *exec.Cmd) *Process {
	t.Helper()
	tier.NotQuick(t)
	return &Process{Cmd: cmd, Exited: make(chan struct{}), t: t}
}

// NewProcess returns an unstarted lockd process with the given endpoint and arguments.
func NewProcess(t *testing.T, endpoint string, args ...string) *Process {
	t.Helper()
	p := Wrap(t, exec.CommandContext(context.WithoutCancel(t.Context()), os.Args[0], args...))
	p.Env = append(os.Environ(), EnvRunMain+"=1", "LOCKD_ENDPOINTS="+endpoint, "SHELL=/bin/sh")
	p.Stdout, p.Stderr = &p.OutBuf, &p.ErrBuf
	return p
}

// Start starts the process. It is killed when the test ends.
func (p *Process) Start() *Process {
	p.t.Helper()
	if err := p.Cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	go func() {
		defer close(p.Exited)
		_ = p.Wait() // ExitCode reads the result from ProcessState
	}()
	p.t.Cleanup(func() {
		_ = p.Process.Kill()
		<-p.Exited
	})
	return p
}

// ExitCode waits for the process to exit and returns its exit code. Like a shell, it returns 128
// plus the signal number if the process was killed by a signal.
func (p *Process) ExitCode() int {
	p.t.Helper()
	select {
	case <-p.Exited:
	case <-time.After(Timeout):
		p.t.Fatalf("timed out waiting for %v to exit; stderr: %s", p.Args[1:], p.ErrBuf.String())
	}
	if status, ok := p.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return exit.SignalBase + int(status.Signal())
	}
	return p.ProcessState.ExitCode()
}

// Signal sends s to the process.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	if err := p.Process.Signal(s); err != nil {
		p.t.Error(err)
	}
}

// Run runs lockd as a subprocess and waits for it to exit.
func Run(t *testing.T, endpoint string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	p := NewProcess(t, endpoint, args...).Start()
	code = p.ExitCode()
	return p.OutBuf.String(), p.ErrBuf.String(), code
}

// WaitForLog waits for a match of pattern in standard error, and returns its last submatch.
func (p *Process) WaitForLog(pattern string) string {
	p.t.Helper()
	var match []string
	defer func() {
		if match == nil {
			p.t.Logf("standard error:\n%s", p.ErrBuf.String())
		}
	}()
	re := regexp.MustCompile(pattern)
	WaitFor(p.t, pattern, func() bool {
		match = re.FindStringSubmatch(p.ErrBuf.String())
		return match != nil
	})
	return match[len(match)-1]
}

// WithTelemetryEnv replaces the telemetry settings that p has inherited with vars.
func (p *Process) WithTelemetryEnv(vars ...string) *Process {
	p.Env = append(slices.DeleteFunc(p.Env, func(v string) bool {
		return strings.HasPrefix(v, "OTEL_") || strings.HasPrefix(v, "TRACE")
	}), vars...)
	return p
}
