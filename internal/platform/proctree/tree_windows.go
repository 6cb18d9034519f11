package proctree

import (
	"cmp"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// exitPollInterval is how often a job is checked for processes after the command has exited.
const exitPollInterval = 20 * time.Millisecond

const (
	noDeadline      = 100 * 365 * 24 * time.Hour
	exitReportDelay = 100 * time.Millisecond // as on Unix
)

// A Group lets a process run several commands at a time. Their jobs are independent of each other.
type Group struct{}

// Tree is a running command and its descendants.
type Tree struct {
	// Events is closed when the whole tree has exited, or after Detach.
	Events <-chan Event
	// PID is the process ID of the command.
	PID int

	killTimer    *time.Timer
	kill, detach chan struct{} // requests for run
	done         chan struct{} // closed when run returns
}

// Start starts a command in a new job object. If the command cannot be executed, the error is a
// syscall.Errno, ErrDeadline or an error of CheckArgs.
func Start(c Command) (*Tree, error) {
	c.Deadline = cmp.Or(c.Deadline, time.Now().Add(noDeadline))
	j, err := newJob()
	if err != nil {
		return nil, fmt.Errorf("create job object: %w", err)
	}
	process, pid, err := j.start(c)
	if err != nil {
		j.close()
		return nil, err
	}
	// The buffer holds DeadlineReached and Exited, so that a slow reader cannot delay a kill.
	events := make(chan Event, 2)
	t := &Tree{
		Events: events, PID: pid, killTimer: time.NewTimer(time.Until(c.Deadline)),
		kill: make(chan struct{}), detach: make(chan struct{}), done: make(chan struct{}),
	}
	exitCode := make(chan int, 1)
	go func() { exitCode <- waitForExit(process) }()
	go t.run(j, exitCode, events)
	return t, nil
}

// waitForExit returns the exit code of a process, and closes its handle.
func waitForExit(process windows.Handle) int {
	defer closeHandle(process)
	code := uint32(killedExitCode)
	if _, err := windows.WaitForSingleObject(process, windows.INFINITE); err == nil {
		_ = windows.GetExitCodeProcess(process, &code)
	}
	return int(code)
}

// run owns the job until it is empty or detached. It polls the job after the command has exited,
// because Windows does not guarantee the delivery of a job's notifications.
func (t *Tree) run(j job, exitCode <-chan int, events chan<- Event) {
	defer close(events)
	defer close(t.done)
	defer j.close()
	var (
		code              int
		exitedAt          time.Time
		killing, reported bool
		poll              <-chan time.Time // nil while the command runs
	)
	for {
		select {
		case <-t.detach:
			if !killing {
				j.disown()
			}
			return
		case <-t.kill:
			killing = true
		case <-t.killTimer.C:
			if !killing {
				events <- Event{Kind: DeadlineReached}
			}
			killing = true
		case code = <-exitCode:
			exitedAt, poll = time.Now(), time.Tick(exitPollInterval)
		case <-poll:
		}
		if killing {
			j.kill()
		}
		if poll == nil {
			continue
		}
		remaining, pid := j.processes()
		if !reported && (remaining == 0 || time.Since(exitedAt) >= exitReportDelay) {
			reported = true
			events <- Event{Kind: Exited, Code: code, Remaining: remaining, PID: pid, Name: processName(pid)}
		}
		if remaining == 0 {
			return
		}
	}
}

func (t *Tree) sendRequest(request chan<- struct{}) {
	select {
	case request <- struct{}{}:
	case <-t.done:
	}
}

// Signal does nothing, because the console sends Ctrl-C and similar events to all its processes.
func (t *Tree) Signal(syscall.Signal) {}

// Relay does nothing, because there are no ParentSignaled events on this system.
func (t *Tree) Relay(syscall.Signal) {}

// Drain applies a step to the descendants of an exited command. It kills them in place of SIGTERM,
// because this system has no graceful termination signal.
func (t *Tree) Drain(step DrainStep) {
	switch {
	case step == AwaitWork:
		t.Detach()
	case step >= Terminate:
		t.Kill()
	}
}

// Stop kills the tree, because this system has no graceful termination signal.
func (t *Tree) Stop() { t.Kill() }

// Kill kills every process in the tree.
func (t *Tree) Kill() { t.sendRequest(t.kill) }

// KillIn kills the tree after d. It replaces the deadline of any earlier call.
func (t *Tree) KillIn(d time.Duration) { t.killTimer.Reset(d) }

// Detach lets the command's remaining descendants keep running, even after this process exits.
func (t *Tree) Detach() {
	t.sendRequest(t.detach)
	<-t.done
}
