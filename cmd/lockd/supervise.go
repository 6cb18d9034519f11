package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/proctree"
)

// hold is what a command runs under: a *client.Lock.
type hold interface {
	Context() context.Context // ends with the hold
	Err() error               // nil as long as it is held
	ValidUntil() time.Time    // moves forwards while the cluster confirms it
}

// supervisor runs a command for as long as a lock is held and not longer.
//
// The command is asked to end (TERM) as soon as the lock is lost, or when its validity is about to end because the
// cluster has not confirmed it, and is killed before the validity ends, with all that it started. So it is dead before anybody else can
// hold the lock. The guardian of the command knows that time too, should this program be stopped or killed.
type supervisor struct {
	hold      hold
	signals   *signals
	stopTime  time.Duration // from TERM to the end of the validity
	untilLast bool          // the lock is held until what the command started has ended too
	released  bool          // signals end the hold, and are not for the command
	say       func(format string, args ...any)
	leaving   func() // called when the command is asked to end from outside; nil: nobody wants to know

	child     *child
	killAt    time.Time // what the guardian knows
	lost      error     // why the command was asked to end
	ended     *ended    // nil as long as it runs
	forbidden bool      // the system does not let all of it be ended

	arrived    []os.Signal // signals that this program got, and has not handed on
	settled    *time.Timer // when it does
	interrupts int
	typed      time.Time // when Ctrl-C was typed last
}

// errUnconfirmed is why a command is stopped before its lock is lost.
var errUnconfirmed = errors.New("the cluster has not confirmed the lock for too long")

const (
	// killLead is how long before the end of the validity a command is killed: the time that a busy machine may take for it.
	killLead = 500 * time.Millisecond
	// settleTime is for how long the same signal is the same event: timeout(1) signals lockd, and then its process group.
	settleTime = 20 * time.Millisecond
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
	c, err := startChild(proctree.Command{Path: path, Args: argv, Env: env, Deadline: s.deadline(s.hold.ValidUntil())})
	if err != nil {
		return ended{}, err
	}
	return s.watch(c), nil
}

// watch stays with a command to its end.
func (s *supervisor) watch(c *child) ended {
	s.child = c
	defer c.end()
	s.settled = time.NewTimer(0)
	s.settled.Stop()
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
				s.child.Leave()
				return ended{}
			}
			if s.arrived = append(s.arrived, sig); len(s.arrived) == 1 {
				s.settled.Reset(settleTime)
			}
		case <-s.settled.C:
			s.forward()
		case <-held:
			held = nil
			s.giveUp(s.hold.Err())
		case <-alarm.C:
		}
		alarm.Reset(s.check())
	}
}

// check stops the command if the validity is about to end, else tells the guardian until when it may run. It returns when to look again.
func (s *supervisor) check() time.Duration {
	const never = time.Hour
	if s.lost != nil {
		until := s.hold.ValidUntil()
		if !errors.Is(s.lost, client.ErrBroken) && !errors.Is(s.lost, client.ErrYielded) || time.Now().After(until) {
			return never // the guardian does the rest
		}
		s.killBefore(until) // the cluster goes on confirming the lock, up to the end of the grace
		return max(time.Until(until)/4, time.Millisecond)
	}
	until := s.hold.ValidUntil()
	left := time.Until(until)
	if left <= s.stopTime {
		s.giveUp(errUnconfirmed)
		return never
	}
	s.killBefore(until)
	return max(min(left-s.stopTime, left/4), time.Millisecond)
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

// giveUp asks the command to end. There is no way back: the guardian kills it before the validity ends.
func (s *supervisor) giveUp(why error) {
	if s.lost != nil {
		return
	}
	if why == nil {
		why = context.Cause(s.hold.Context())
	}
	s.lost = why
	if s.ended == nil {
		s.say("%v; the command is stopped", why)
	}
	s.child.Stop()
	s.killBefore(s.hold.ValidUntil())
}

// learn takes note of what happened to the command, and reports whether there is nothing left to wait for.
func (s *supervisor) learn(e proctree.Event) (done bool) {
	switch e.What {
	case proctree.Stopped:
		s.pause()
	case proctree.Heard:
		if e.Signal == syscall.SIGINT && s.child.readsLines() {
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

// forward hands on what has arrived. Who interrupts twice means it.
func (s *supervisor) forward() {
	arrived := s.arrived
	s.arrived = nil
	for i, sig := range arrived {
		if slices.Contains(arrived[:i], sig) {
			continue
		}
		if sig == os.Interrupt {
			if s.interrupts++; s.interrupts > 1 {
				s.child.Kill()
				return
			}
		}
		if s.leaving != nil && endsWait(sig) {
			s.leaving()
			s.leaving = nil
		}
		s.child.Signal(number(sig))
	}
}

// interrupted is called when Ctrl-C has reached a command that does not read by itself what is typed. Typed twice it kills one that goes on.
func (s *supervisor) interrupted() {
	now := time.Now()
	if now.Sub(s.typed) < insistTime {
		s.child.Kill()
	}
	s.typed = now
}

// pause lets the user's shell go on while the command is suspended. The lock is not renewed meanwhile: if it was lost, the command
// does not get to run another instruction.
func (s *supervisor) pause() {
	if !s.child.suspend() {
		return
	}
	if err := s.hold.Err(); err != nil {
		s.child.Kill()
		s.giveUp(err)
		return
	}
	s.child.resume()
}
