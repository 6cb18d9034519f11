//go:build !unix

package proctree

import (
	"os"
	"syscall"
	"time"
)

// Tree is a running command. Its descendants are not tracked on this system.
type Tree struct {
	Events <-chan Event // closed when the command exits
	PID    int

	process   *os.Process
	killTimer *time.Timer
}

// Start starts a command. If the command cannot be executed, the error wraps a syscall.Errno.
func Start(c Command) (*Tree, error) {
	process, err := os.StartProcess(c.Path, c.Args,
		&os.ProcAttr{Env: c.Env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return nil, err
	}
	events := make(chan Event)
	t := &Tree{Events: events, PID: process.Pid, process: process}
	t.killTimer = time.AfterFunc(time.Hour, t.Kill)
	t.killTimer.Stop()
	if !c.Deadline.IsZero() {
		t.KillIn(time.Until(c.Deadline))
	}
	go func() {
		defer close(events)
		e := Event{Kind: Exited, Code: 1}
		if state, err := process.Wait(); err == nil {
			e.Code = state.ExitCode()
		}
		t.killTimer.Stop()
		events <- e
	}()
	return t, nil
}

// Signal does nothing, because the console sends interrupts directly to the command.
func (t *Tree) Signal(syscall.Signal) {}

// Relay does nothing, because there are no ParentSignaled events on this system.
func (t *Tree) Relay(syscall.Signal) {}

// Stop kills the command, because this system has no graceful termination signal.
func (t *Tree) Stop() { t.Kill() }

// Kill kills the command.
func (t *Tree) Kill() { _ = t.process.Kill() }

// KillIn calls Kill after d. It replaces the deadline of any earlier call.
func (t *Tree) KillIn(d time.Duration) { t.killTimer.Reset(d) }

// Detach does nothing.
func (t *Tree) Detach() {}
