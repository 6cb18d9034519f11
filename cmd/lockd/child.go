package main

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/lockd/lockd/internal/platform/proctree"
)

// child is a command with all that it started, which has the terminal if this program had it.
type child struct {
	processes
	events   <-chan proctree.Event
	relay    func(syscall.Signal) // see proctree.Tree.Relay; nil if there is no guardian
	pid      int
	terminal int // descriptor of the terminal that was given to it, -1 for none
}

// processes are a *proctree.Tree, or a *proctree.Running that this program has not started.
type processes interface {
	Signal(s syscall.Signal)
	Stop()
	Kill()
	KillIn(d time.Duration)
	Leave()
}

// findProgram returns the file to run, or the failure with the exit code that shells use for it.
func findProgram(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil || errors.Is(err, exec.ErrDot) {
		return path, nil // what stands in the current directory was named on purpose
	}
	return "", notStarted(name, err)
}

func notStarted(name string, err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return &failure{code: exitNotFound, err: errors.New(name + ": command not found")}
	}
	if cause, ok := errors.AsType[*exec.Error](err); ok {
		err = cause.Err
	}
	return &failure{code: exitNotExecutable, err: errors.New(name + ": cannot be executed: " + err.Error())}
}

// number returns the number of a signal.
func number(s os.Signal) syscall.Signal {
	n, _ := s.(syscall.Signal) // every signal is one
	return n
}
