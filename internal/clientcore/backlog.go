package clientcore

import (
	"slices"
	"time"
)

const (
	// timeoutCheckInterval is the minimum time between two searches for timeouts in the backlog.
	timeoutCheckInterval = 50 * time.Millisecond
	// minBacklogTimeout keeps a burst from failing a short wait for a free lock.
	minBacklogTimeout = 3 * time.Second
)

// enqueue adds a call that needs a sequence number. A step must follow.
func (t *callTable) enqueue(core *Core, c *call) {
	c.createdAt = core.now
	t.byID[c.id] = c
	if c.isAcquire() {
		t.arrival = c
	} else {
		t.commands = append(t.commands, c)
	}
}

// numUnsent returns the number of calls that wait for a sequence number.
func (t *callTable) numUnsent() int { return t.backlog.Len() + len(t.commands) }

// storeArrival moves a new acquire that could not be sent to the backlog.
func (t *callTable) storeArrival(now time.Duration) {
	if t.arrival != nil {
		t.addToBacklog(now, t.arrival)
		t.arrival = nil
	}
}

func (t *callTable) addToBacklog(now time.Duration, c *call) {
	c.entry = t.backlog.Push(now, c, c.op.Names)
	t.scheduleTimeout(c, now+timeoutCheckInterval)
}

// removeUnsent removes a call whose caller has given up before it was sent.
func (t *callTable) removeUnsent(core *Core, c *call, code Code, body any) {
	t.finish(core, c, code, body)
	if c.entry != nil {
		t.backlog.Remove(c.entry)
		return
	}
	t.numAbandoned++
	if t.numAbandoned > len(t.commands)/2 {
		t.commands = slices.DeleteFunc(t.commands, func(c *call) bool { return c.state != unsent })
		t.numAbandoned = 0
	}
}

// recordGiveUp records that the caller of c has stopped waiting. The time in a lock's queue says
// nothing about an overload.
func (t *callTable) recordGiveUp(now time.Duration, c *call) {
	if c.isAcquire() && c.state != held && !c.wasQueued {
		t.backlog.GaveUp(now - c.createdAt)
	}
}

// pop removes and returns the next call that needs a sequence number. Cancellations go first, so
// that a full window cannot keep a hold from being freed. Acquires go last.
func (t *callTable) pop(now time.Duration) *call {
	for len(t.cancels) > 0 {
		c := t.cancels[0]
		t.cancels = t.cancels[1:]
		if c.target.state != finished {
			return c
		}
	}
	for len(t.commands) > 0 {
		c := t.commands[0]
		t.commands[0] = nil
		if len(t.commands) > 1 {
			t.commands = t.commands[1:]
		} else {
			t.commands = t.commands[:0] // reuse the capacity
		}
		if c.state == unsent {
			return c
		}
	}
	return t.popAcquire(now)
}

func (t *callTable) popAcquire(now time.Duration) (c *call) {
	switch {
	case !t.limit.Allows(t.numAcquiring):
	case t.backlog.Len() > 0:
		c = t.popBacklog(now)
	case t.arrival != nil:
		c, t.arrival = t.arrival, nil
	case t.numAcquiring == 0:
		t.limit.Clear()
	}
	return c
}

// popBacklog returns the next acquire of the backlog, which must not be empty.
//
// Requests for one lock keep their order, so if they alone overload the cluster, each would be sent
// too late. Once callers give up, a request that is close to its deadline therefore makes way for
// the next one. It stays unsent until its caller abandons it.
func (t *callTable) popBacklog(now time.Duration) *call {
	for {
		c := t.backlog.Pop(now)
		c.entry = nil
		hasDeadline := c.op.Timeout > 0 && c.op.Wait == 0
		isLate := hasDeadline && c.createdAt+c.op.Timeout-now < min(c.op.Timeout, t.backlog.GiveUpTime())/2
		if !isLate || !t.limit.IsSet() || !slices.ContainsFunc(c.op.Names, t.backlog.Has) {
			return c
		}
	}
}

// unsentUntil returns the time at which an unsent acquire with a wait timeout fails.
func (c *call) unsentUntil() time.Duration { return c.createdAt + max(c.op.Wait, minBacklogTimeout) }

// hasTimedOut reports whether an unsent acquire must fail.
func (c *call) hasTimedOut(now time.Duration) bool {
	return c.op.Kind == OpAcquire && c.op.Wait > 0 && c.unsentUntil() <= now
}

// timeOut fails an unsent acquire. The body of the result is a Throttle if that has delayed it.
func (t *callTable) timeOut(core *Core, c *call) {
	var cause any
	if t.limit.IsSet() && !c.wasQueued {
		cause = Throttle{}
	}
	t.recordGiveUp(core.now, c)
	t.removeUnsent(core, c, TimedOut, cause)
}

// scheduleTimeout makes expireBacklog run when c times out, but not before the given time.
func (t *callTable) scheduleTimeout(c *call, notBefore time.Duration) {
	at := max(c.unsentUntil(), notBefore)
	if c.op.Wait > 0 && (t.timeoutAt == 0 || at < t.timeoutAt) {
		t.timeoutAt = at
	}
}

// expireBacklog fails the acquires whose wait has timed out in the backlog.
func (t *callTable) expireBacklog(core *Core) {
	t.timeoutAt = 0
	for c := range t.backlog.All() {
		if c.hasTimedOut(core.now) {
			t.timeOut(core, c)
		} else {
			t.scheduleTimeout(c, core.now+timeoutCheckInterval)
		}
	}
}
