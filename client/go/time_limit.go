package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// ErrTimeLimit indicates that a hold has exceeded the limit of [AtMost]. It matches [ErrLockLost].
var ErrTimeLimit = newSubError(ErrLockLost, "lock lost: time limit exceeded")

// maxStopTime is the longest time that work gets to stop after its time limit.
const maxStopTime = 5 * time.Second

// AtMost limits a lock or a leadership to d, measured from the grant or from the latest call to
// [Lock.Progress]. At the limit, [Lock.Context] is canceled with [ErrTimeLimit].
//
// The work then has 5 seconds to stop and unlock, or a third of the session's TTL if that is less.
// After that time, the client releases the lock itself, so work that ignores the cancellation needs
// fencing. In both cases, the outcome is [OutcomeInterrupted] and [LockDelay] applies, as with
// [Lock.Forfeit].
//
// The duration must be positive. The option cannot be used with a lease, or with a re-entry, which
// shares the limit of the hold that it enters.
func AtMost(d time.Duration) Option {
	return func(req *acquireRequest) { req.atMost, req.hasLimit = d, true }
}

// Progress restarts the timer of [AtMost]. It does not contact the cluster. It has no effect if the
// hold has no limit or has exceeded it.
func (l *Lock) Progress() {
	if l.limit != nil {
		l.limit.restart()
	}
}

// Progress calls [Lock.Progress] on the innermost lock with a time limit that ctx belongs to. It
// does nothing if there is none.
func Progress(ctx context.Context) {
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		if h.lock != nil && h.lock.limit != nil {
			h.lock.Progress()
			return
		}
	}
}

// A timeLimit enforces AtMost for one hold and its re-entries. It never waits for application code.
type timeLimit struct {
	duration time.Duration
	stopTime time.Duration

	mu      sync.Mutex // guards the fields below
	started time.Time  // time of the grant or the latest progress
	locks   []*Lock    // entries that are not unlocked, outermost first
	timer   *time.Timer
}

// startLimit applies the time limit, if there is one, to a new lock.
func (l *Lock) startLimit() {
	switch req := l.req; {
	case req.hasLimit:
		l.limit = &timeLimit{
			duration: req.atMost, stopTime: min(maxStopTime, l.session.cfg.TTL/3), started: l.grantedAt,
		}
	case l.token == req.reentersToken:
		l.limit = req.enclosingLimit
	}
	if l.limit != nil {
		l.limit.add(l)
	}
}

func (t *timeLimit) remainingLocked() time.Duration { return t.duration - time.Since(t.started) }

func (t *timeLimit) add(l *Lock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.locks = append(t.locks, l)
	t.scheduleLocked(t.remainingLocked(), t.interrupt)
}

func (t *timeLimit) scheduleLocked(d time.Duration, f func()) {
	if t.timer != nil {
		t.timer.Stop()
	}
	if len(t.locks) > 0 {
		t.timer = time.AfterFunc(d, f)
	}
}

// remove exempts l from the limit, unless that has already passed.
func (t *timeLimit) remove(l *Lock) {
	t.check(l)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.locks = slices.DeleteFunc(t.locks, func(other *Lock) bool { return other == l })
	if len(t.locks) == 0 {
		t.timer.Stop()
	}
}

func (t *timeLimit) restart() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.remainingLocked() > 0 {
		t.started = time.Now()
	}
}

// check updates and returns l.isOverLimit, which is final after remove.
func (t *timeLimit) check(l *Lock) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.remainingLocked() <= 0 && slices.Contains(t.locks, l) {
		l.isOverLimit.Store(true)
	}
	return l.isOverLimit.Load()
}

// interrupt signals the work if the limit has passed. The stop time starts now rather than at the
// limit, so that work in a process that was paused also gets all of it.
func (t *timeLimit) interrupt() {
	t.mu.Lock()
	if remaining := t.remainingLocked(); remaining > 0 {
		t.scheduleLocked(remaining, t.interrupt)
	} else {
		t.scheduleLocked(t.stopTime, t.release)
	}
	t.mu.Unlock()
	t.forEachLock((*Lock).checkExpiry)
}

func (t *timeLimit) release() {
	t.forEachLock(func(l *Lock) {
		l.unlock()
		if !l.isReentry {
			l.session.c.log.warn("released a lock whose work has not stopped after its time limit", "lock", l.Name())
		}
	})
}

// forEachLock calls f for each entry, innermost first, without holding t.mu.
func (t *timeLimit) forEachLock(f func(*Lock)) {
	t.mu.Lock()
	locks := slices.Clone(t.locks)
	t.mu.Unlock()
	for _, l := range slices.Backward(locks) {
		f(l)
	}
}

// result returns the result of work that has exceeded the limit.
func (t *timeLimit) result() Result {
	return Result{Outcome: OutcomeInterrupted, Message: fmt.Sprintf("time limit of %v exceeded", t.duration)}
}
