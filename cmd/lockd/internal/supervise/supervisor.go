package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// A Hold is the lock under which a command runs. *client.Lock implements it.
type Hold interface {
	Context() context.Context // canceled when the hold ends
	Err() error               // nil while the lock is held
	ValidUntil() time.Time    // advances with each confirmed keepalive
}

// A Supervisor runs a command only for as long as a lock is held.
//
// The command and its descendants receive SIGTERM when the lock is lost, when its validity is about
// to end without confirmation from the cluster, or when a stop request arrives. They receive
// SIGKILL before the validity ends, and at most StopTime after a loss. The guardian process (see
// package proctree) enforces the same deadline in case this process is stopped or killed.
type Supervisor struct {
	Hold            Hold
	Stops           StopRequests
	Signals         *Signals
	StopTime        time.Duration // time from SIGTERM to the end of the validity
	UntilLast       bool          // also wait for the command's descendants
	ReleaseOnSignal bool          // signals release the lock and are not forwarded
	Logf            func(format string, args ...any)
	// OnTerminate, if not nil, is called before the first SIGTERM or SIGINT is forwarded.
	OnTerminate func()

	child         *child
	killAt        time.Time // the guardian's deadline
	deadlineFixed bool      // killAt no longer follows the lock's validity
	stopBy        time.Time // deadline of a stop request, zero if there is none
	lost          error     // why the command was stopped, nil if it was not
	result        *Result   // nil while the command is running
	forbidden     bool      // a process cannot be signaled

	terminating  bool                    // SIGTERM or SIGINT has arrived
	received     map[os.Signal]time.Time // when each signal was last received
	pending      []os.Signal             // received and not yet forwarded
	forwardTimer *time.Timer             // fires when pending is to be forwarded
	unrelayed    []os.Signal             // received by the guardian and not yet relayed
	relayTimer   *time.Timer             // fires when unrelayed is to be relayed
	interrupts   int
	lastCtrlC    time.Time
}

// errUnconfirmed is the reason for stopping a command whose lock is about to expire.
var errUnconfirmed = errors.New("the cluster did not confirm the lock in time")

const (
	// killMargin is how long before the end of the validity a command is killed. It allows for
	// scheduling delays on a busy host.
	killMargin = 500 * time.Millisecond
	// coalesceWindow is the period within which duplicate signals are merged. For example,
	// timeout(1) signals lockd and then its process group.
	coalesceWindow = 20 * time.Millisecond
	// relayDelay is how long a signal to the guardian is held back, in case this process receives
	// the same signal.
	relayDelay = 100 * time.Millisecond
	// sameEventWindow is the period within which a signal to both processes counts as one event.
	sameEventWindow = 500 * time.Millisecond
	// doubleInterruptWindow is the period within which a second Ctrl-C kills the command.
	doubleInterruptWindow = 3 * time.Second
)

// A Result describes how a command ended.
type Result struct {
	Code int   // exit code, or 128+n for signal n
	Lost error // non-nil if the lock was lost or about to be lost
}

// Run starts a command and supervises it until it exits.
func (s *Supervisor) Run(path string, argv, env []string) (Result, error) {
	s.killAt = s.deadline(s.Hold.ValidUntil())
	c, err := startChild(proctree.Command{Path: path, Args: argv, Env: env, UntilLast: s.UntilLast, Deadline: s.killAt})
	if err != nil {
		return Result{}, err
	}
	return s.watch(c), nil
}

// Terminating reports whether SIGTERM or SIGINT arrived while the command was running.
func (s *Supervisor) Terminating() bool { return s.terminating }

// watch supervises a running command until it has ended.
func (s *Supervisor) watch(c *child) Result {
	s.child = c
	defer c.close()
	s.received = map[os.Signal]time.Time{}
	s.forwardTimer, s.relayTimer = time.NewTimer(0), time.NewTimer(0)
	s.forwardTimer.Stop()
	s.relayTimer.Stop()
	timer := time.NewTimer(s.check())
	defer timer.Stop()
	holdDone := s.Hold.Context().Done()
	for {
		select {
		case e, ok := <-s.child.events:
			if !ok || s.handleEvent(e) {
				return Result{Code: s.result.Code, Lost: s.lost}
			}
		case sig := <-s.Signals.C:
			if s.ReleaseOnSignal && interruptsWait(sig) {
				s.detach()
				return Result{}
			}
			s.receive(sig)
		case <-s.forwardTimer.C:
			s.forward()
		case <-s.relayTimer.C:
			s.relay()
		case r := <-s.Stops:
			s.stopBy = earliest(s.stopBy, r.Until)
			s.stop(r.Cause, "")
		case <-holdDone:
			holdDone = nil // check handles the loss
		case <-timer.C:
		}
		timer.Reset(s.check())
	}
}

// check aborts the command if the lock is lost or about to be, and otherwise extends the guardian's
// deadline. It returns the time until the next check.
func (s *Supervisor) check() time.Duration {
	const never = time.Hour
	if s.deadlineFixed {
		return never
	}
	until := s.Hold.ValidUntil() // before Err, because a loss also changes ValidUntil
	if err := s.Hold.Err(); err != nil {
		s.abort(err)
		return never
	}
	until = earliest(until, s.stopBy)
	remaining := time.Until(until)
	if s.lost != nil { // after a stop request the lock is still held, up to the end of the grace period
		s.killBefore(until)
		return max(remaining/4, coalesceWindow)
	}
	if remaining <= s.StopTime {
		s.abort(errUnconfirmed)
		return never
	}
	s.killBefore(until)
	return max(min(remaining-s.StopTime, remaining/4), time.Millisecond)
}

// earliest returns the earlier of two deadlines. The zero time means no deadline.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// deadline returns when to kill a command whose lock is valid until then.
func (s *Supervisor) deadline(until time.Time) time.Time {
	return until.Add(-min(killMargin, s.StopTime/2))
}

func (s *Supervisor) killBefore(until time.Time) {
	if at := s.deadline(until); !at.Equal(s.killAt) {
		s.killAt = at
		s.child.KillIn(time.Until(at))
	}
}

// stop sends SIGTERM to the command, unless it was stopped before or has finished. The detail is
// appended to the message.
func (s *Supervisor) stop(cause error, detail string) {
	if s.lost != nil || s.finished() {
		return
	}
	s.lost = cause
	if s.result == nil {
		s.Logf("%v; stopping the command%s", cause, detail)
	}
	s.child.Stop()
}

// finished reports whether the lock is no longer needed although the events have not ended yet.
func (s *Supervisor) finished() bool { return s.result != nil && !s.UntilLast && s.lost == nil }

// abort stops the command after a loss and fixes the time of SIGKILL: at most StopTime from now,
// and before the validity ends.
func (s *Supervisor) abort(cause error) {
	s.deadlineFixed = true
	if s.finished() {
		return
	}
	s.stop(cause, fmt.Sprintf(" (SIGTERM now, SIGKILL within %v)", s.StopTime.Round(time.Millisecond)))
	until := s.Hold.ValidUntil()
	if errors.Is(cause, client.ErrBroken) || errors.Is(cause, client.ErrSessionEnded) {
		// The cluster has ended the hold ahead of its confirmed validity. The command keeps its
		// time to clean up, but killAt still limits that time to the last confirmed validity.
		until = time.Time{}
		if broken, ok := errors.AsType[*client.BrokenError](cause); ok {
			until = broken.Until
		}
	}
	at := s.deadline(earliest(until, time.Now().Add(s.StopTime)))
	if !errors.Is(cause, errUnconfirmed) {
		at = earliest(at, s.killAt)
	}
	s.killAt = at
	s.child.KillIn(time.Until(at))
}

// detach stops supervising the processes. If they were being stopped, it kills them, because
// nothing would do so later.
func (s *Supervisor) detach() {
	if s.lost != nil {
		s.child.Kill()
	}
	s.child.Leave()
}

// handleEvent processes an event from the process tree, and reports whether supervision is
// complete.
func (s *Supervisor) handleEvent(e proctree.Event) (done bool) {
	switch e.Kind {
	case proctree.Stopped:
		s.handleSuspend()
	case proctree.ParentSignaled:
		s.scheduleRelay(e.Signal)
	case proctree.GroupSignaled:
		if e.Signal == syscall.SIGINT {
			s.handleCtrlC()
		}
	case proctree.KillDenied:
		s.forbidden = true
		s.Logf("process %d (%s) belongs to another user; lockd cannot stop it if the lock is lost", e.PID, e.Name)
	case proctree.Exited:
		s.handleExit(e)
	}
	return s.result != nil && s.lost != nil && s.forbidden
}

// handleExit records the exit of the command and deals with its remaining descendants. They are
// killed if the lock is lost.
func (s *Supervisor) handleExit(e proctree.Event) {
	s.result = &Result{Code: e.Code}
	if err := s.Hold.Err(); err != nil && s.lost == nil {
		s.lost = err
		s.child.Kill()
	}
	if s.lost != nil && e.Code == exit.SignalBase+int(syscall.SIGKILL) &&
		!time.Now().Add(coalesceWindow).Before(s.killAt) {
		s.Logf("the command did not exit in time and was killed")
	}
	if e.Remaining == 0 || s.lost != nil {
		return
	}
	survivors := fmt.Sprintf("%s (%d)", e.Name, e.PID)
	if e.Remaining > 1 {
		survivors += fmt.Sprintf(" and %d more", e.Remaining-1)
	}
	if s.UntilLast {
		s.Logf("the command exited; holding the lock until these processes exit: %s", survivors)
		return
	}
	s.Logf("still running without the lock: %s; use --until-last to keep holding it", survivors)
	s.child.Leave()
}

// handleSuspend returns control to the shell while the command is suspended. The lock is not
// renewed during that time. If it was lost, the command is killed instead of resumed.
func (s *Supervisor) handleSuspend() {
	if !s.child.suspend() {
		return
	}
	if err := s.Hold.Err(); err != nil {
		s.child.Kill()
		s.abort(err)
		return
	}
	s.child.resume()
}
