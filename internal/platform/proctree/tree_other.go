//go:build !unix

package proctree

import (
	"os"
	"syscall"
	"time"
)

// Tree is a running command. What it started is not known here.
type Tree struct {
	Events <-chan Event // closed when the command has ended
	PID    int

	process *os.Process
	kill    *time.Timer
}

// Start starts a command. The error of one that cannot be executed is a syscall.Errno.
func Start(c Command) (*Tree, error) {
	process, err := os.StartProcess(c.Path, c.Args, &os.ProcAttr{Env: c.Env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return nil, err
	}
	events := make(chan Event)
	t := &Tree{Events: events, PID: process.Pid, process: process}
	t.kill = time.AfterFunc(time.Hour, t.Kill)
	t.kill.Stop()
	if !c.Deadline.IsZero() {
		t.KillIn(time.Until(c.Deadline))
	}
	go func() {
		defer close(events)
		e := Event{What: Ended, Code: 1}
		if state, err := process.Wait(); err == nil {
			e.Code = state.ExitCode()
		}
		t.kill.Stop()
		events <- e
	}()
	return t, nil
}

// Signal does nothing: a console sends its interrupts to the command itself.
func (t *Tree) Signal(syscall.Signal) {}

// Relay does nothing: there are no Heard events on this system.
func (t *Tree) Relay(syscall.Signal) {}

// Stop kills the command: there is no gentler way.
func (t *Tree) Stop() { t.Kill() }

// Kill ends the command.
func (t *Tree) Kill() { _ = t.process.Kill() }

// KillIn ends the command after a time, unless it is called again before that.
func (t *Tree) KillIn(d time.Duration) { t.kill.Reset(d) }

// Leave does nothing.
func (t *Tree) Leave() {}
