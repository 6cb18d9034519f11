package supervise

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/platform/proctree"
)

// quietWait is how long the descendants can outlive the command before they are named. Most exit
// sooner, as tee(1) does, and cron would email the message.
const quietWait = time.Second

// leftovers is the state of the descendants that outlive the command.
type leftovers struct {
	step      proctree.DrainStep // zero until the first step
	stepTimer <-chan time.Time   // fires when the next step is due

	awaited     proctree.Event // the latest event that lists the awaited processes
	beforeStop  string         // the awaited processes, as of the last event before a stop
	namedPID    int            // the process in the latest message
	reportTimer <-chan time.Time
	reportDelay time.Duration // doubles, so that a series of processes causes few messages
	isStopNamed bool          // a message has named a process that received SIGTERM

	killDenied bool // a descendant runs as another user and cannot be killed
}

// mustStopDescendants reports whether the descendants of the exited command are stopped instead of
// awaited.
func (s *Supervisor) mustStopDescendants() bool {
	if s.WaitForDescendants {
		return s.forwarder.shuttingDown
	}
	return s.result.Code != 0 || s.forwarder.interrupted || s.StopDescendants
}

// handleDescendants starts to wait for the descendants of an exited command, or to stop them. A
// signal can turn the wait into a stop at any time.
//
// No descendant works on without the lock, except for the daemons of a successful command.
func (s *Supervisor) handleDescendants() {
	isStopping := s.stopCause != nil || s.leftovers.step >= proctree.AwaitCleanup
	if s.result == nil || s.finished() || isStopping || s.child.drain == nil {
		return
	}
	for len(s.Signals.C) > 0 { // the exit may be the result of a signal that is still queued
		s.forwarder.scheduleForward(<-s.Signals.C)
	}
	switch mustStop := s.mustStopDescendants(); {
	case s.forwarder.hasPending(): // a process must not receive SIGTERM twice
	case mustStop && s.StopDescendants && !s.forwarder.shuttingDown:
		s.startStep(proctree.Terminate)
	case mustStop:
		s.startStep(proctree.AwaitCleanup)
	case s.leftovers.step != 0:
	case s.WaitForDescendants:
		s.startStep(proctree.AwaitAll)
	default:
		s.startStep(proctree.AwaitWork)
	}
}

// startStep starts a step, which lasts for StopTime if it is part of a stop.
func (s *Supervisor) startStep(step proctree.DrainStep) {
	s.leftovers.step = step
	if step == proctree.AwaitCleanup || step == proctree.Terminate {
		s.leftovers.stepTimer = time.After(s.StopTime)
	}
	s.child.drain(step)
}

// escalateStop starts the next step of a stop.
func (s *Supervisor) escalateStop() {
	switch {
	case s.leftovers.step == proctree.AwaitCleanup:
		s.startStep(proctree.Terminate)
	case s.forwarder.shuttingDown:
		// A script often dies before its worker. As for the command itself, the sender of the
		// signal decides how long a graceful shutdown may take.
		s.startStep(proctree.KillIgnoring)
	default:
		s.startStep(proctree.KillRemaining)
	}
}

// noteAwaited records the processes that keep the lock, and schedules a message about them.
func (s *Supervisor) noteAwaited(e proctree.Event) {
	l := &s.leftovers
	l.awaited = e
	if s.stopCause == nil {
		l.beforeStop = describe(e)
	}
	if l.reportTimer == nil && e.PID != l.namedPID {
		l.reportDelay = max(2*l.reportDelay, quietWait)
		l.reportTimer = time.After(l.reportDelay)
	}
}

// reportAwaited names the processes that keep the lock.
func (s *Supervisor) reportAwaited(logf func(string, ...any)) {
	e, step := s.leftovers.awaited, s.leftovers.step
	s.leftovers.namedPID, s.leftovers.reportTimer = e.PID, nil
	hint := ""
	switch {
	case e.Subshell:
		hint = "; a background subshell keeps the lock, unless you start it with: env -u LOCKD_TOKEN sh -c '...'"
	case step == proctree.AwaitWork:
		hint = "; to leave a service running, start it with setsid"
	}
	s.enqueue(func() {
		logf("the command exited; holding the lock until these processes exit: %s%s", describe(e), hint)
	})
}

// reportTerminated names the first processes that lockd stops.
func (s *Supervisor) reportTerminated(e proctree.Event) {
	if !s.leftovers.isStopNamed {
		s.leftovers.isStopNamed = true
		s.logf("stopping the processes that the command left behind: %s", describe(e))
	}
}

// describe names the processes of an event.
func describe(e proctree.Event) string {
	if e.Remaining > 1 {
		return fmt.Sprintf("%s (%d) and %d more", e.Name, e.PID, e.Remaining-1)
	}
	return fmt.Sprintf("%s (%d)", e.Name, e.PID)
}
