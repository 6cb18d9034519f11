package clientcore

import (
	"fmt"
	"time"
)

// callState is where a call stands in the present life.
type callState uint8

const (
	waiting callState = iota // for a number, in the backlog
	sent                     // no answer yet
	queued                   // a wait whose place in the queue is confirmed
	held
	over
)

// call is an operation of the caller, or a cancel of the core's own (id 0).
type call struct {
	id    CallID
	op    Op
	state callState
	since time.Duration // when it was asked for

	// Of the present life.
	seq   uint64
	slot  ConnID // where it was sent, noSlot when that connection is gone
	again time.Duration
	tries uint
	token uint64        // of held
	until time.Duration // of held: when it ends, as it is broken; 0: it is not
	ended bool          // that time is over
	why   any           // of until: for the caller
	seen  []uint64      // what it tells the cluster to have been seen

	awaited bool // it is in unanswered

	given  bool  // the caller gave it up
	target *call // of a cancel
	cancel *call // that was sent for it
}

func (c *call) acquires() bool { return c.op.Kind == OpAcquire || c.op.Kind == OpTry }

// Do begins an operation of kind OpOther, OpAcquire or OpTry. Acquired or Finished will tell its outcome.
func (c *Core) Do(now time.Duration, op Op) (CallID, error) {
	c.advance(now)
	if op.Kind != OpOther && op.Kind != OpAcquire && op.Kind != OpTry {
		return 0, fmt.Errorf("client: an operation of kind %d is not for Do", op.Kind)
	}
	return c.begun(&call{op: op})
}

// Release ends the hold of a call. To the caller it is ended at once; Finished will tell, under the returned id, what
// the cluster said.
func (c *Core) Release(now time.Duration, hold CallID) (CallID, error) {
	c.advance(now)
	q := c.calls.byID[hold]
	if q == nil || q.state != held {
		c.turn()
		return 0, ErrNotHeld
	}
	c.calls.drop(q)
	return c.begun(q.release())
}

// release returns the call that ends the hold of c.
func (c *call) release() *call {
	return &call{op: Op{Kind: OpRelease, Token: c.token, Target: c.seq, Body: c.op.Body}}
}

func (c *Core) begun(q *call) (CallID, error) {
	defer c.turn()
	if c.phase >= stopping {
		return 0, ErrClosed
	}
	if len(c.calls.backlog) >= MaxBacklog && q.op.Kind != OpRelease {
		return 0, ErrBacklog
	}
	c.calls.last++
	q.id = c.calls.last
	c.calls.ask(c, q)
	return q.id, nil
}

// ask puts a call at the end of the backlog.
func (l *ledger) ask(core *Core, c *call) {
	c.since = core.now
	l.byID[c.id] = c
	l.backlog = append(l.backlog, c)
}

// Abandon tells that the caller gave up a call: its context ended. An acquisition that was sent is cancelled, for as
// long as that takes, and what it was granted is released; anything else that was sent goes on unobserved.
// A hold is released. Finished tells the end of it, or Acquired that it is a lease that the caller has to release.
func (c *Core) Abandon(now time.Duration, id CallID) error {
	c.advance(now)
	defer c.turn()
	q := c.calls.byID[id]
	switch {
	case q == nil:
		return ErrNotACall
	case q.given, q.op.Kind == OpRelease:
	case q.state == waiting:
		c.calls.finish(c, q, Cancelled, nil)
		c.calls.compact()
	case q.state == held:
		c.calls.giveBack(c, q)
	case q.acquires():
		q.given = true
		c.calls.cancels = append(c.calls.cancels, &call{
			op: Op{Kind: OpCancel, Target: q.seq, Body: q.op.Body}, target: q,
		})
	}
	return nil
}

// finish ends a call that holds nothing.
func (l *ledger) finish(core *Core, c *call, code Code, body any) {
	l.drop(c)
	if c.id != 0 {
		core.emit(Finished{Call: c.id, Code: code, Body: body})
	}
}

// drop forgets a call.
func (l *ledger) drop(c *call) {
	if r := l.revocations[c.heldToken()]; r != nil {
		r.matched, r.lastCall = true, l.last // any call so far may have re-entered the hold
	}
	l.put(c, over)
	delete(l.byID, c.id)
	if c.seq != 0 {
		delete(l.bySeq, c.seq)
	}
}

// answered takes what the cluster says of a request of the present life.
func (l *ledger) answered(core *Core, s ConnID, a Answer) {
	c := l.bySeq[a.Seq]
	if c == nil {
		return
	}
	switch a.Code {
	case Retry:
		if c.state == sent {
			c.again = core.now + max(backoff(c.tries), a.Wait)
			c.tries++
			l.remind(c.again)
		}
	case Queued:
		if c.state == sent && c.op.Kind == OpAcquire {
			l.put(c, queued)
			core.beatAt = min(core.beatAt, core.now+core.pulse())
			if s < slotCount && core.links.of[s].up {
				c.slot = s
			}
			l.known(c)
		}
	case Granted:
		if c.acquires() {
			l.granted(core, c, a)
		} else { // a cancel that came after the grant
			l.settled(core, c, a)
		}
	default:
		l.settled(core, c, a)
	}
}

// giveBack releases under the same id what a call holds that was given up.
func (l *ledger) giveBack(core *Core, c *call) {
	l.drop(c)
	r := c.release()
	r.id = c.id
	l.ask(core, r)
}

// granted takes the grant of an acquisition. Once a cancel was sent for it, it is not to be known: until that has arrived, the
// cluster must remember what it granted under this number. Before that it must be known, for a cancel that waits for a number in
// a full window may wait for this one.
func (l *ledger) granted(core *Core, c *call, a Answer) {
	if c.state == held || c.cancel != nil {
		return
	}
	l.known(c)
	l.sawWait(c)
	if c.op.Lease {
		l.drop(c)
		core.emit(Acquired{Call: c.id, Token: a.Token, Body: a.Body})
		return
	}
	l.put(c, held)
	c.token = a.Token
	if c.given {
		l.giveBack(core, c)
		return
	}
	r := l.revocations[c.token]
	core.emit(Acquired{Call: c.id, Token: a.Token, Revoked: r != nil, Body: a.Body})
	if r != nil {
		l.revoke(core, c, r)
	}
}

// settled takes an outcome that leaves nothing behind.
func (l *ledger) settled(core *Core, c *call, a Answer) {
	if c.state == held {
		return // a doubled answer from before the grant
	}
	if a.Code == Refused { // perhaps before the log, so the cluster has not read them
		l.seen = append(l.seen, c.seen...)
	}
	l.known(c)
	if t := c.target; t != nil {
		l.drop(c)
		if t.state != over {
			l.known(t)
			l.sawWait(t)
			l.finish(core, t, Cancelled, nil)
		}
		return
	}
	l.sawWait(c)
	l.finish(core, c, a.Code, a.Body)
}

// backoff is the time until a request that was answered with Retry is repeated.
func backoff(tries uint) time.Duration {
	return 25 * time.Millisecond << min(tries, 5)
}
