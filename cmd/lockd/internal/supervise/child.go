package supervise

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// A child is a supervised command and its descendants. If lockd was in the foreground of a terminal
// when the command started, the command takes over the terminal.
type child struct {
	processSet
	events <-chan proctree.Event
	relay  func(syscall.Signal)     // see proctree.Tree.Relay; nil for an attached process
	drain  func(proctree.DrainStep) // see proctree.Tree.Drain; nil for an attached process
	pid    int
	ttyFD  int // file descriptor of the terminal, or -1

	// interrupt handles a signal such as SIGTERM instead of forwarding it. released receives a
	// value if that signal requests a release. Both are nil except for an attached process.
	interrupt func()
	released  <-chan struct{}
}

// processSet controls a set of processes. It is implemented by *proctree.Tree and, for processes
// that lockd did not start, by *proctree.Attached.
type processSet interface {
	Signal(s syscall.Signal)
	Stop()
	Kill()
	KillIn(d time.Duration)
	Detach()
}

// newChild returns the child for a command that lockd has started.
func newChild(tree *proctree.Tree, ttyFD int) *child {
	return &child{
		processSet: tree, events: tree.Events, relay: tree.Relay, drain: tree.Drain, pid: tree.PID, ttyFD: ttyFD,
	}
}

// LookPath resolves the name of an executable. Its error carries the exit code that a shell would
// use.
func LookPath(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil || errors.Is(err, exec.ErrDot) {
		return path, nil // allow executables in the current directory
	}
	return "", StartError(name, err)
}

// StartError describes why a command could not start, with the exit code that a shell would use.
func StartError(name string, err error) *exit.Error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return &exit.Error{Code: exit.NotFound, Err: errors.New(name + ": command not found")}
	}
	if cause, ok := errors.AsType[*exec.Error](err); ok {
		err = cause.Err
	}
	return &exit.Error{Code: exit.NotExecutable, Err: errors.New(name + ": cannot execute: " + err.Error())}
}

// execError is like StartError for a failed exec, which also reports a missing interpreter as a
// missing file.
func execError(name, path string, err error) *exit.Error {
	startErr := StartError(name, err)
	if _, statErr := os.Stat(path); statErr == nil && errors.Is(err, os.ErrNotExist) {
		startErr.Hint = "the file exists, so check its interpreter: a script's first line, or a binary's loader"
	}
	return startErr
}

// signalNumber converts s to a syscall.Signal.
func signalNumber(s os.Signal) syscall.Signal {
	n, _ := s.(syscall.Signal) // always succeeds for signals from os/signal
	return n
}
