package rafttest

import (
	"time"

	"github.com/lockd/lockd/raft"
)

// eventLoop holds the inputs and the timer of a Node's event loop. The zero value is the loop of a
// process that has just started.
type eventLoop struct {
	inbox       inbox
	isScheduled bool          // an iteration is scheduled
	isRunning   bool          // an iteration is in progress
	wakeAt      time.Duration // when the timer fires; zero if it is not set
}

// inbox holds the inputs for the next loop iteration.
type inbox struct {
	messages  []raft.Message
	calls     []func(*raft.Engine, time.Duration)
	proposals []*raft.Request
	reads     []*raft.Request
}

// begin starts an iteration and returns its inputs.
func (l *eventLoop) begin() inbox {
	l.isScheduled, l.isRunning = false, true
	in := l.inbox
	l.inbox = inbox{}
	return in
}

func (l *eventLoop) end() { l.isRunning = false }

// setTimer sets the timer to the World time at. It returns false if the timer is already set to
// fire no later than that.
func (l *eventLoop) setTimer(now, at time.Duration) bool {
	if l.wakeAt > now && l.wakeAt <= at {
		return false
	}
	l.wakeAt = at
	return true
}

// fireTimer stops the timer and returns true if it is still set to the World time at.
func (l *eventLoop) fireTimer(at time.Duration) bool {
	if l.wakeAt != at {
		return false
	}
	l.stopTimer()
	return true
}

func (l *eventLoop) stopTimer() { l.wakeAt = 0 }

// suspension holds back the events of a paused process.
type suspension struct {
	isActive bool
	since    time.Duration
	deferred []func() // events that became due during the pause
}

func (s *suspension) begin(now time.Duration) { s.isActive, s.since = true, now }

// runOrDefer runs the event f, unless the process is paused.
func (s *suspension) runOrDefer(f func()) {
	if s.isActive {
		s.deferred = append(s.deferred, f)
		return
	}
	f()
}

// end ends the pause, and returns its length and the deferred events.
func (s *suspension) end(now time.Duration) (length time.Duration, deferred []func()) {
	length, deferred = now-s.since, s.deferred
	*s = suspension{}
	return length, deferred
}

// observation is the checker's record of a Node, with which it compares the next iteration.
type observation struct {
	term      raft.Term // durable term
	commit    raft.Index
	lastIndex raft.Index // last index of the in-memory log
	applied   raft.Index
	config    raft.Config // configuration after the previous iteration

	transferDeadline time.Duration // on the node's clock
}

// record stores the state of the node after an iteration.
func (o *observation) record(status raft.Status, applied raft.Index) {
	o.commit = status.Commit
	o.lastIndex = status.Last.Index
	o.applied = applied
	o.config = status.Config
}

// resetVolatile clears the record of the node's volatile state when its process exits.
func (o *observation) resetVolatile() { *o = observation{term: o.term, config: o.config} }
