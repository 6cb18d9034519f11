package supervise

import (
	"fmt"
	"syscall"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// handleDescendants decides what happens to the processes that outlive the command.
//
// A command that exits by itself may leave services running without the lock. A command that was
// interrupted may instead be a script whose worker is still finishing, so the lock must outlast the
// worker.
//
// If only a signal stops the job, a daemon that starts afterward is spared, because an EXIT trap
// may restart a service. A daemon has its own Unix session (setsid) or ignores SIGHUP. nohup is
// less reliable than setsid, because programs such as Node.js undo its effect.
func (s *Supervisor) handleDescendants(e proctree.Event) {
	survivors := fmt.Sprintf("%s (%d)", e.Name, e.PID)
	if e.Remaining > 1 {
		survivors += fmt.Sprintf(" and %d more", e.Remaining-1)
	}
	canDrain := s.child.drain != nil
	for canDrain && len(s.Signals.C) > 0 { // the exit may be the result of a signal that is still queued
		s.scheduleForward(<-s.Signals.C)
	}
	flags := proctree.DrainMissed
	if s.WaitForDescendants || s.StopDescendants {
		flags |= proctree.DrainDaemons
	}
	hasWork := e.HasWork || flags&proctree.DrainDaemons != 0
	switch isTerminated := canDrain && s.shuttingDown; {
	case s.WaitForDescendants && !isTerminated:
	case s.StopDescendants && !isTerminated:
		s.child.drain(flags | proctree.DrainAll)
		s.stopTimer, s.afterStopTime = time.After(s.StopTime), s.child.Kill
	case hasWork && (isTerminated || s.wasInterrupted(e.Code)):
		// The other descendants may be cleaning up, so give them time. As for the command itself,
		// the sender of the signal decides when to send SIGKILL.
		s.child.drain(flags)
		s.stopTimer, s.afterStopTime = time.After(s.StopTime), func() { s.child.drain(proctree.DrainAll) }
	default:
		s.logf("still running without the lock: %s; use --until-last to keep holding it", survivors)
		s.child.Detach()
		return
	}
	s.draining = true
	s.logf("the command exited; holding the lock until these processes exit: %s", survivors)
	if e.Subshell {
		s.logf("a background subshell keeps the lock; to exempt it, start it with: env -u LOCKD_TOKEN sh -c '...'")
	}
}

// wasInterrupted reports whether an exit code is the result of a signal, or counts as one.
func (s *Supervisor) wasInterrupted(code int) bool {
	const timeoutCode, maxSignal = 124, 31 // timeout(1) exits with 124 after sending SIGTERM
	countsFailure := s.RetryFollows || !s.receivedAt[syscall.SIGHUP].IsZero()
	isSignal := code > exit.SignalBase && code <= exit.SignalBase+maxSignal
	return hasSIGTERM && (isSignal || code == timeoutCode || (countsFailure && code != 0))
}
