package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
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
// The command and its descendants receive SIGTERM in four cases: the lock is lost, a stop request
// arrives, Check fails, or the lock's validity deadline (Hold.ValidUntil) is near because the
// cluster has not confirmed a keepalive.
//
// They receive SIGKILL before the validity deadline, and at most StopTime after the lock is lost.
// The guardian process (see package proctree) sends the SIGKILL, so it is sent even if this process
// is suspended or killed.
type Supervisor struct {
	Hold               Hold
	StopRequests       StopRequests
	Signals            *Signals
	StopTime           time.Duration // time that the command has to exit after SIGTERM
	WaitForDescendants bool          // also wait for daemons, and wait after a failure too
	StopDescendants    bool          // also stop the descendants after a success, unless WaitForDescendants is set
	Logf               func(format string, args ...any)
	// Waitf, if not nil, replaces Logf for the messages that name the awaited descendants.
	Waitf func(format string, args ...any)
	// Check, if not nil, stops the command when it is unhealthy.
	Check *Check
	// OnTerminate, if not nil, is called before the first SIGTERM or SIGINT is forwarded.
	OnTerminate func()
	// CloseLog, if not nil, is called if the command exits before its descendants, after the
	// messages about its exit have been logged.
	CloseLog func()

	group         *proctree.Group // set by Group.Run
	shutdown      shutdown
	child         *child
	messages      chan<- func() // pending calls of Logf
	killAt        time.Time     // when the guardian sends SIGKILL
	killAtIsFinal bool          // killAt is final and is no longer extended
	stopDeadline  time.Time     // deadline of a stop request, zero if there is none
	stopCause     error         // why the command was stopped; nil if it was not
	result        *Result       // nil while the command is running
	leftovers     leftovers
	forwarder     forwarder
	isActive      atomic.Bool // see IsActive
}

// errUnconfirmed is the reason for stopping a command whose lock is about to expire.
var errUnconfirmed = errors.New("the cluster did not confirm the lock in time")

// errSlowStart means that the exec of a command, or lockd itself, has stalled for most of the TTL.
var errSlowStart = errors.New("the command took too long to start")

// killMargin is how long before the validity deadline a command is killed. It allows for
// scheduling delays on a busy host.
const killMargin = 500 * time.Millisecond

// A Result describes how a command ended.
type Result struct {
	Code    int   // exit code, or 128+n for signal n
	LossErr error // non-nil if the lock was lost or about to be lost
	// Signaled reports whether a signal asked the command or its remaining work to terminate.
	Signaled bool
	// Leftovers names the descendants that were running at the loss, if the command had exited.
	Leftovers string
}

// Succeeded reports whether the command has completed its work. Many programs exit with 0 when a
// signal stops them early, so the exit code alone does not show that.
func (r Result) Succeeded() bool { return r.Code == 0 && r.LossErr == nil && !r.Signaled }

// Run calls [Supervisor.AwaitConfirmation], starts a command and supervises it until it exits. It
// does not start the command if the lock is already lost, for example because a message about the
// grant has blocked.
func (s *Supervisor) Run(path string, argv, env []string) (Result, error) {
	s.AwaitConfirmation()
	s.killAt = s.killTime(s.Hold.ValidUntil())
	if err := s.Hold.Err(); err != nil {
		return Result{Code: exit.LockLost, LossErr: err}, nil //nolint:nilerr // a loss is a result
	}
	c, err := startChild(proctree.Command{
		Path: path, Args: argv, Env: env, WaitForDescendants: s.WaitForDescendants, Deadline: s.killAt,
		Group: s.group,
	})
	if errors.Is(err, proctree.ErrDeadline) {
		return Result{Code: exit.LockLost, LossErr: cmp.Or(s.Hold.Err(), errSlowStart)}, nil
	}
	if err != nil {
		return Result{}, execError(argv[0], path, err)
	}
	return s.watch(c), nil
}

// Terminating reports whether SIGTERM or SIGINT arrived while the command was running.
func (s *Supervisor) Terminating() bool { return s.forwarder.terminating }

// IsActive reports whether the command is running and has not been asked to stop. It becomes false
// before the Supervisor sends or forwards SIGTERM. Unlike the other methods, it may be called
// concurrently with Run.
func (s *Supervisor) IsActive() bool { return s.isActive.Load() }

// updateActive sets the result of IsActive. With WaitForDescendants, a daemon counts as the command.
// SIGHUP and SIGQUIT do not count as a stop, because many programs keep running after them.
func (s *Supervisor) updateActive() {
	isRunning := s.result == nil || (s.WaitForDescendants && !s.finished())
	s.isActive.Store(isRunning && s.stopCause == nil && !s.forwarder.terminating)
}

// watch supervises a running command until it has ended.
func (s *Supervisor) watch(c *child) Result {
	s.child = c
	if s.Waitf == nil {
		s.Waitf = s.Logf
	}
	defer s.startMessages()()
	defer c.close()
	s.forwarder = newForwarder(s.Signals, c, s.OnTerminate)
	timer := time.NewTimer(s.enforceDeadline())
	defer timer.Stop()
	checkFailure, stopCheck := s.startCheck()
	defer stopCheck()
	holdDone := s.Hold.Context().Done()
	defer s.isActive.Store(false)
	for {
		s.updateActive()
		select {
		case e, ok := <-s.child.events:
			if !ok || s.handleEvent(e) {
				return s.finalResult()
			}
		case sig := <-s.Signals.C:
			s.forwarder.handleSignal(sig)
		case <-c.released:
			s.detach()
			return Result{}
		case <-s.forwarder.forwardTimer.C:
			s.forwarder.forward()
		case <-s.forwarder.relayTimer.C:
			s.forwarder.relay()
		case <-s.leftovers.stepTimer:
			s.escalateStop()
		case <-s.leftovers.reportTimer:
			s.reportAwaited(s.Waitf)
		case r := <-s.StopRequests:
			s.stopDeadline = earliest(s.stopDeadline, r.Deadline)
			s.stop(r.Cause, "")
		case <-s.shutdown.requested:
			s.startShutdown()
		case <-s.shutdown.killTimer:
			s.endShutdown()
		case err := <-checkFailure:
			s.handleFailedCheck(err)
		case <-holdDone:
			holdDone = nil // enforceDeadline handles the loss
		case <-timer.C:
		}
		timer.Reset(s.enforceDeadline())
		s.handleDescendants()
	}
}

// finalResult returns the result once supervision is complete.
func (s *Supervisor) finalResult() Result {
	// A signal to the whole job can end its processes before it is received here.
	for len(s.Signals.C) > 0 {
		s.forwarder.recordSignal(<-s.Signals.C)
	}
	wasWorkStopped := s.result.Code == 0 && s.leftovers.step >= proctree.AwaitCleanup
	wasSignaled := s.forwarder.terminating || s.forwarder.interrupted
	r := Result{Code: s.result.Code, LossErr: s.stopCause, Signaled: wasSignaled || wasWorkStopped}
	if r.LossErr != nil {
		r.Leftovers = s.leftovers.beforeStop
	}
	return r
}

// enforceDeadline aborts the command if the lock is lost or about to be lost. Otherwise it extends
// the guardian's kill deadline. It returns the time until it must be called again.
func (s *Supervisor) enforceDeadline() time.Duration {
	const idleInterval = time.Hour
	if s.killAtIsFinal {
		return idleInterval
	}
	// Read ValidUntil before Err. Losing the lock also changes ValidUntil, and in this order Err
	// reports any loss that has affected the value.
	validUntil := s.Hold.ValidUntil()
	if err := s.Hold.Err(); err != nil {
		s.abort(err)
		return idleInterval
	}
	validUntil = earliest(validUntil, s.stopDeadline)
	remaining := time.Until(validUntil)
	// After a stop request, the command has already received SIGTERM and the lock is still held.
	// Only keep the time for SIGKILL up to date.
	if s.stopCause != nil {
		s.killBefore(validUntil)
		return max(remaining/4, coalesceWindow)
	}
	if remaining <= s.StopTime {
		s.abort(errUnconfirmed)
		return idleInterval
	}
	s.killBefore(validUntil)
	return max(min(remaining-s.StopTime, remaining/4), time.Millisecond)
}

// earliest returns the earlier of two deadlines. The zero time means no deadline.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// killTime returns when to kill a command whose lock is valid until validUntil.
func (s *Supervisor) killTime(validUntil time.Time) time.Time {
	return validUntil.Add(-min(killMargin, s.StopTime/2))
}

// killBefore schedules SIGKILL for shortly before validUntil.
func (s *Supervisor) killBefore(validUntil time.Time) {
	if killAt := s.killTime(validUntil); !killAt.Equal(s.killAt) {
		s.killAt = killAt
		s.child.KillIn(time.Until(killAt))
	}
}

// stop sends SIGTERM to the command and logs the cause, followed by detail. It does nothing if the
// command was already stopped or has finished.
func (s *Supervisor) stop(cause error, detail string) {
	if s.stopCause != nil || s.finished() {
		return
	}
	s.stopCause = cause
	s.updateActive()
	if s.result == nil {
		s.logf("%v; stopping the command%s", cause, detail)
	}
	s.child.Stop()
}

// finished reports whether the command has exited by itself and has left no descendants.
func (s *Supervisor) finished() bool {
	return s.result != nil && s.leftovers.awaited.Remaining == 0 && s.stopCause == nil
}

// abort stops the command after the lock is lost, and sets the final time for SIGKILL. That time is
// at most StopTime from now, and before the validity deadline.
func (s *Supervisor) abort(cause error) {
	s.killAtIsFinal = true
	if s.finished() {
		return
	}
	detail := ""
	if hasSIGTERM {
		detail = fmt.Sprintf(" (SIGTERM now, SIGKILL within %v)", s.StopTime.Round(time.Millisecond))
	}
	s.stop(cause, detail)
	validUntil := s.Hold.ValidUntil()
	if errors.Is(cause, client.ErrBroken) || errors.Is(cause, client.ErrSessionEnded) {
		// The cluster has ended the hold early, so ValidUntil leaves the command no time to clean
		// up. Ignore it and allow StopTime, limited by the end of a break's grace period. The
		// current killAt, which is based on the last confirmed validity deadline, also remains a
		// limit.
		validUntil = time.Time{}
		if broken, ok := errors.AsType[*client.BrokenError](cause); ok {
			validUntil = broken.Until
		}
	}
	killAt := s.killTime(earliest(validUntil, time.Now().Add(s.StopTime)))
	if !errors.Is(cause, errUnconfirmed) {
		killAt = earliest(killAt, s.killAt)
	}
	s.killAt = killAt
	s.child.KillIn(time.Until(killAt))
}

// detach stops supervising the processes. If they have already been sent SIGTERM, it kills them
// now, because detaching cancels the scheduled SIGKILL.
func (s *Supervisor) detach() {
	if s.stopCause != nil {
		s.child.Kill()
	}
	s.child.Detach()
}

// handleEvent processes an event from the process tree, and reports whether supervision is
// complete.
func (s *Supervisor) handleEvent(e proctree.Event) (done bool) {
	switch e.Kind {
	case proctree.Stopped:
		s.handleSuspend()
	case proctree.ParentSignaled:
		s.forwarder.scheduleRelay(e.Signal)
	case proctree.GroupSignaled:
		s.forwarder.handleGroupSignal(e.Signal)
	case proctree.Awaiting:
		s.noteAwaited(e)
	case proctree.Terminated:
		s.reportTerminated(e)
	case proctree.KillDenied:
		s.leftovers.killDenied = true
		s.logf("process %d (%s) belongs to another user; lockd cannot stop it if the lock is lost", e.PID, e.Name)
	case proctree.DeadlineReached:
		// If this process or the guardian has stalled, the kill is the first sign of the problem.
		if s.stopCause == nil && !s.finished() {
			s.stopCause = cmp.Or(s.Hold.Err(), errUnconfirmed)
		}
	case proctree.Exited:
		s.handleExit(e)
	}
	return s.result != nil && s.stopCause != nil && s.leftovers.killDenied
}

// handleExit records the exit of the command and its remaining descendants. They are killed if the
// lock is lost.
func (s *Supervisor) handleExit(e proctree.Event) {
	s.result = &Result{Code: e.Code}
	if err := s.Hold.Err(); err != nil && s.stopCause == nil {
		s.stopCause = err
		s.child.Kill()
	}
	if s.stopCause != nil && e.Code == exit.SignalBase+int(syscall.SIGKILL) &&
		!time.Now().Add(coalesceWindow).Before(s.killAt) {
		s.logf("the command did not exit in time and was killed")
	}
	if e.Remaining == 0 {
		return
	}
	s.noteAwaited(e)
	if s.CloseLog == nil {
		return
	}
	if s.stopCause == nil { // a descendant may be waiting for CloseLog, so the message cannot be delayed
		s.reportAwaited(s.Logf)
	}
	s.enqueue(s.CloseLog)
}

// handleSuspend suspends lockd together with the command, which returns control to the shell. lockd
// sends no keepalives while it is suspended. If the lock is lost in the meantime, the command is
// killed instead of resumed.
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
