package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/proctree"
)

// hold is what a command runs under: a *client.Lock.
type hold interface {
	Context() context.Context // ends with the hold
	Err() error               // nil as long as it is held
	ValidUntil() time.Time    // moves forwards while the cluster confirms it
}

// supervisor runs a command for as long as a lock is held, and no longer.
//
// The command and its descendants receive TERM when the lock is lost, when its validity is about to
// end because the cluster has not confirmed it, or when a stop request arrives. They receive KILL
// before the validity ends, and at most stopTime after a loss. The command's guardian also has that
// deadline, in case this program is stopped or killed.
type supervisor struct {
	hold      hold
	stops     stopRequests
	signals   *signals
	stopTime  time.Duration // from TERM to the end of the validity
	untilLast bool          // hold the lock until the command's descendants have exited too
	released  bool          // signals release the lock instead of being forwarded
	say       func(format string, args ...any)
	leaving   func() // called before the first TERM or INT is forwarded; may be nil

	child     *child
	killAt    time.Time // the guardian's deadline
	final     bool      // killAt no longer follows the lock's validity
	stopBy    time.Time // deadline of a stop request, zero if there is none
	lost      error     // why the command was stopped, nil if it was not
	ended     *ended    // nil while the command runs
	forbidden bool      // some process cannot be signaled

	terminating bool                    // TERM or INT has arrived
	received    map[os.Signal]time.Time // when this program last received each signal
	arrived     []os.Signal             // received and not yet forwarded
	settled     *time.Timer             // fires when arrived is to be forwarded
	unrelayed   []os.Signal             // received by the guardian and not yet relayed
	relayDue    *time.Timer             // fires when unrelayed is to be relayed
	interrupts  int
	typed       time.Time // when Ctrl-C was last typed
}

// errUnconfirmed is why a command is stopped before its lock is lost.
var errUnconfirmed = errors.New("the cluster has not confirmed the lock for too long")

const (
	// killLead is how long before the end of the validity a command is killed: the time that a busy machine may take for it.
	killLead = 500 * time.Millisecond
	// settleTime is for how long the same signal is the same event: timeout(1) signals lockd, and then its process group.
	settleTime = 20 * time.Millisecond
	// relayTime is how long a signal to the guardian waits for the same signal to reach this program.
	relayTime = 100 * time.Millisecond
	// sameEventTime is the period within which a signal to both processes counts as one event.
	sameEventTime = 500 * time.Millisecond
	// insistTime is within how long Ctrl-C must be typed again to kill the command.
	insistTime = 3 * time.Second
)

// ended is how a command ended.
type ended struct {
	code int   // as a shell tells it
	lost error // not nil: the lock was lost while it ran, or was about to be
}

// run runs the command to its end.
func (s *supervisor) run(path string, argv, env []string) (ended, error) {
	s.killAt = s.deadline(s.hold.ValidUntil())
	c, err := startChild(proctree.Command{Path: path, Args: argv, Env: env, UntilLast: s.untilLast, Deadline: s.killAt})
	if err != nil {
		return ended{}, err
	}
	return s.watch(c), nil
}

// watch supervises a running command until it has ended.
func (s *supervisor) watch(c *child) ended {
	s.child = c
	defer c.end()
	s.received = map[os.Signal]time.Time{}
	s.settled, s.relayDue = time.NewTimer(0), time.NewTimer(0)
	s.settled.Stop()
	s.relayDue.Stop()
	alarm := time.NewTimer(s.check())
	defer alarm.Stop()
	held := s.hold.Context().Done()
	for {
		select {
		case e, ok := <-s.child.events:
			if !ok || s.learn(e) {
				return ended{code: s.ended.code, lost: s.lost}
			}
		case sig := <-s.signals.c:
			if s.released && endsWait(sig) {
				s.leave()
				return ended{}
			}
			s.receive(sig)
		case <-s.settled.C:
			s.forward()
		case <-s.relayDue.C:
			s.relay()
		case r := <-s.stops:
			s.stopBy = earliest(s.stopBy, r.until)
			s.stop(r.cause, "")
		case <-held:
			held = nil // check handles the loss
		case <-alarm.C:
		}
		alarm.Reset(s.check())
	}
}

// check aborts the command if the lock is lost or about to be, and otherwise extends the guardian's
// deadline. It returns the time until the next check.
func (s *supervisor) check() time.Duration {
	const never = time.Hour
	if s.final {
		return never
	}
	until := s.hold.ValidUntil() // before Err, because a loss also changes ValidUntil
	if err := s.hold.Err(); err != nil {
		s.abort(err)
		return never
	}
	until = earliest(until, s.stopBy)
	left := time.Until(until)
	if s.lost != nil { // after a stop request the lock is still held, up to the end of the grace period
		s.killBefore(until)
		return max(left/4, settleTime)
	}
	if left <= s.stopTime {
		s.abort(errUnconfirmed)
		return never
	}
	s.killBefore(until)
	return max(min(left-s.stopTime, left/4), time.Millisecond)
}

// earliest returns the earlier of two deadlines. The zero time means no deadline.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// deadline returns when to kill a command whose lock is valid until then.
func (s *supervisor) deadline(until time.Time) time.Time {
	return until.Add(-min(killLead, s.stopTime/2))
}

func (s *supervisor) killBefore(until time.Time) {
	if at := s.deadline(until); !at.Equal(s.killAt) {
		s.killAt = at
		s.child.KillIn(time.Until(at))
	}
}

// stop sends TERM to the command, unless it was stopped before or has finished. The detail is
// appended to the message.
func (s *supervisor) stop(why error, detail string) {
	if s.lost != nil || s.finished() {
		return
	}
	s.lost = why
	if s.ended == nil {
		s.say("%v; the command is being stopped%s", why, detail)
	}
	s.child.Stop()
}

// finished reports whether the lock is no longer needed although the events have not ended yet.
func (s *supervisor) finished() bool { return s.ended != nil && !s.untilLast && s.lost == nil }

// abort stops the command after a loss and fixes the time of KILL: at most stopTime from now, and
// before the validity ends.
func (s *supervisor) abort(why error) {
	s.final = true
	if s.finished() {
		return
	}
	s.stop(why, fmt.Sprintf(" (TERM now, KILL within %v)", s.stopTime.Round(time.Millisecond)))
	until := s.hold.ValidUntil()
	if errors.Is(why, client.ErrBroken) || errors.Is(why, client.ErrSessionEnded) {
		// The cluster has ended the hold ahead of its confirmed validity. The command keeps its time
		// to clean up, but killAt still limits that time to the last confirmed validity.
		until = time.Time{}
		if broken, ok := errors.AsType[*client.BrokenError](why); ok {
			until = broken.Until
		}
	}
	at := s.deadline(earliest(until, time.Now().Add(s.stopTime)))
	if !errors.Is(why, errUnconfirmed) {
		at = earliest(at, s.killAt)
	}
	s.killAt = at
	s.child.KillIn(time.Until(at))
}

// leave stops supervising the processes. If they were being stopped, it kills them, because nothing
// would do so later.
func (s *supervisor) leave() {
	if s.lost != nil {
		s.child.Kill()
	}
	s.child.Leave()
}

// learn takes note of what happened to the command, and reports whether there is nothing left to wait for.
func (s *supervisor) learn(e proctree.Event) (done bool) {
	switch e.What {
	case proctree.Stopped:
		s.pause()
	case proctree.Heard:
		s.scheduleRelay(e.Signal)
	case proctree.Broadcast:
		if e.Signal == syscall.SIGINT {
			s.interrupted()
		}
	case proctree.Forbidden:
		s.forbidden = true
		s.say("process %d (%s) belongs to another user: lockd cannot end it, not even when the lock is lost", e.PID, e.Name)
	case proctree.Ended:
		s.end(e)
	}
	return s.ended != nil && s.lost != nil && s.forbidden
}

// end decides what becomes of those that the command has left running. Nobody works for a lock that is lost.
func (s *supervisor) end(e proctree.Event) {
	s.ended = &ended{code: e.Code}
	if err := s.hold.Err(); err != nil && s.lost == nil {
		s.lost = err
		s.child.Kill()
	}
	if s.lost != nil && e.Code == exitSignal+int(syscall.SIGKILL) && !time.Now().Add(settleTime).Before(s.killAt) {
		s.say("the command did not exit in time and was killed")
	}
	if e.Left == 0 || s.lost != nil {
		return
	}
	who := fmt.Sprintf("%s (%d)", e.Name, e.PID)
	if e.Left > 1 {
		who += fmt.Sprintf(" and %d more", e.Left-1)
	}
	if s.untilLast {
		s.say("the command has ended; the lock is held as long as these run: %s", who)
		return
	}
	s.say("still running, without the lock now: %s; --until-last would hold it", who)
	s.child.Leave()
}

// pause lets the user's shell go on while the command is suspended. The lock is not renewed meanwhile: if it was lost, the command
// does not get to run another instruction.
func (s *supervisor) pause() {
	if !s.child.suspend() {
		return
	}
	if err := s.hold.Err(); err != nil {
		s.child.Kill()
		s.abort(err)
		return
	}
	s.child.resume()
}
