package clientcore

import (
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/pacing"
)

// maxSeen is the maximum length of a request's Seen list. Later requests carry the remainder.
const maxSeen = 64

// callTable assigns sequence numbers to the calls of a session, and tracks the resolved numbers. A
// number is resolved once its response has arrived. It maintains these invariants:
//
//   - acked <= lastSeq <= acked + Window.
//   - Every number up to acked is resolved, and acked+1 is unresolved or not yet assigned.
//   - bySeq holds the calls of the current session that are sent or queued, and byToken the held
//     calls.
//   - Every call in state sent appears exactly once in inFlight.
type callTable struct {
	lastID CallID
	byID   map[CallID]*call

	// The calls without a sequence number are sent in this order; see backlog.go.
	cancels  []*call
	commands []*call               // calls other than acquires, oldest first
	backlog  pacing.Backlog[*call] // acquires
	arrival  *call                 // the acquire of the current step, which usually needs no place in the backlog

	numAbandoned int           // calls abandoned in commands since the last compaction
	limit        pacing.Limit  // applies to numAcquiring
	timeoutAt    time.Duration // time of the next expireBacklog; 0 if there is none

	numSent, numQueued int // number of calls in states sent and queued
	numAcquiring       int // number of acquires in state sent

	// The remaining fields apply to the current session only.
	bySeq        map[uint64]*call
	byToken      map[uint64]*call // the latest entry of each hold; see call.earlierEntry
	lastSeq      uint64           // last sequence number assigned
	acked        uint64
	resolved     map[uint64]struct{} // resolved sequence numbers above acked
	seenAcquires []uint64            // finished acquires not yet listed in a request's Seen field
	// inFlight lists the sent calls in the order in which they were first sent. Completed calls
	// remain in it until the next retryDue or trimInFlight.
	inFlight       []*call
	retryAt        time.Duration // no retry is due before this time
	hasRetry       bool
	detached       []*call                // queued acquires that failOver has not resent yet
	breaks         []pendingBreak         // sorted by deadline; after a step, the first applies to a valid hold
	revocations    map[uint64]*revocation // by token
	pruneThreshold int                    // number of revocations that triggers the next prune
}

func newCallTable() callTable {
	return callTable{
		byID: map[CallID]*call{}, bySeq: map[uint64]*call{}, byToken: map[uint64]*call{},
		resolved: map[uint64]struct{}{}, revocations: map[uint64]*revocation{},
	}
}

// step sends the calls for which the window has space, and retries those that are due.
func (t *callTable) step(core *Core) {
	best := core.conns.preferredConn()
	if best == noConn {
		return
	}
	if t.timeoutAt != 0 && core.now >= t.timeoutAt {
		t.expireBacklog(core)
	}
	for len(t.detached) > 0 && t.numSent < maxReattaching {
		c := t.detached[0]
		t.detached[0], t.detached = nil, t.detached[1:]
		if c.state == queued && c.cancel == nil {
			t.markSent(c)
			t.send(core, c, best)
		}
	}
	for t.lastSeq < t.acked+Window {
		c := t.pop(core.now)
		if c == nil {
			break
		}
		t.sendNew(core, c, best)
	}
	if t.hasRetry && core.now >= t.retryAt {
		t.retryDue(core)
	}
}

// sendNew assigns a sequence number to a call and sends it.
func (t *callTable) sendNew(core *Core, c *call, conn ConnID) {
	if c.hasTimedOut(core.now) {
		t.timeOut(core, c)
		return
	}
	t.lastSeq++
	c.seq = t.lastSeq
	c.tries = 0
	c.awaited = 0
	// Each finished acquire is listed in only one request. That is sufficient because the request
	// is retried until it gets a response.
	n := min(len(t.seenAcquires), maxSeen)
	c.seenAcquires, t.seenAcquires = t.seenAcquires[:n:n], t.seenAcquires[n:]
	t.bySeq[c.seq] = c
	t.markSent(c)
	if c.target != nil {
		c.target.cancel = c
	}
	t.send(core, c, conn)
}

// send sends a call on a connection, unless an earlier attempt there still awaits its response, and
// schedules its retry.
func (t *callTable) send(core *Core, c *call, conn ConnID) {
	c.conn, c.retryAt = conn, core.now+core.retryInterval()
	t.scheduleRetry(c.retryAt)
	if !c.awaited.add(conn) {
		return
	}
	op := c.op
	if op.Kind == OpAcquire && op.Wait > 0 {
		op.Wait = max(c.createdAt+op.Wait-core.now, 1)
	}
	core.emitRequest(conn, Request{Ref: core.ref, Seq: c.seq, Acked: t.acked, Seen: c.seenAcquires, Op: op})
}

func (t *callTable) scheduleRetry(at time.Duration) {
	if !t.hasRetry || at < t.retryAt {
		t.retryAt, t.hasRetry = at, true
	}
}

// setState changes the state of a call and updates the counters.
func (t *callTable) setState(c *call, state callState) {
	for _, change := range []struct {
		state callState
		delta int
	}{{c.state, -1}, {state, 1}} {
		switch change.state {
		case sent:
			t.numSent += change.delta
			if c.isAcquire() {
				t.numAcquiring += change.delta
			}
		case queued:
			t.numQueued += change.delta
		case unsent, held, finished:
		}
	}
	c.state = state
}

// markSent records that a call must be retried until it gets a response.
func (t *callTable) markSent(c *call) {
	t.setState(c, sent)
	if !c.isInFlight {
		t.trimInFlight()
		c.isInFlight = true
		t.inFlight = append(t.inFlight, c)
	}
}

// trimInFlight removes the completed calls from inFlight once they make up more than half of it. A
// busy client would otherwise retain all calls of the last retry interval.
func (t *callTable) trimInFlight() {
	if len(t.inFlight) > 2*t.numSent {
		t.inFlight = slices.DeleteFunc(t.inFlight, func(c *call) bool {
			c.isInFlight = c.state == sent
			return !c.isInFlight
		})
	}
}

// retryDue resends the requests that have timed out, on the other connection if there is one.
func (t *callTable) retryDue(core *Core) {
	t.hasRetry = false
	t.inFlight = slices.DeleteFunc(t.inFlight, func(c *call) bool {
		switch {
		case c.state != sent || c.cancel != nil:
			c.isInFlight = false
			return true
		case core.now >= c.retryAt:
			t.send(core, c, core.conns.other(c.conn))
		default:
			t.scheduleRetry(c.retryAt)
		}
		return false
	})
}

// resendInFlight sends a copy of every request that is in flight on one connection over the other
// connection.
func (t *callTable) resendInFlight(core *Core, from, to ConnID) {
	for _, c := range t.inFlight {
		if c.state == sent && c.cancel == nil && c.conn == from {
			t.send(core, c, to)
		}
	}
}

// failOver resends the calls that were sent or queued on a connection that has closed. A queued
// acquire is retried until it gets a response. The retry either reattaches it to its queue position
// or returns its outcome.
func (t *callTable) failOver(core *Core, closed ConnID) {
	best := core.conns.preferredConn()
	for _, c := range t.inOrder() {
		c.awaited.remove(closed)
		if c.conn != closed || c.cancel != nil {
			continue
		}
		c.conn = noConn
		if c.state == queued && t.numSent >= maxReattaching {
			t.detached = append(t.detached, c)
			continue
		}
		t.markSent(c)
		if best != noConn {
			t.send(core, c, best)
		}
	}
}

// resolve records that the outcome of a request is known. Its sequence number can now be
// acknowledged, and the cluster has received its Seen list.
func (t *callTable) resolve(c *call) {
	switch {
	case c.seq == t.acked+1:
		t.acked++
	case c.seq > t.acked:
		t.resolved[c.seq] = struct{}{}
	}
	for {
		if _, ok := t.resolved[t.acked+1]; !ok {
			break
		}
		t.acked++
		delete(t.resolved, t.acked)
	}
	c.seenAcquires = nil
}

// markSeen records that the client has received the outcome of an acquire. The cluster stores that
// outcome until a later request lists the acquire in its Seen field.
func (t *callTable) markSeen(c *call) {
	if c.op.Kind == OpAcquire {
		t.seenAcquires = append(t.seenAcquires, c.seq)
	}
}

// inOrder returns the sent and queued calls, sorted by sequence number.
func (t *callTable) inOrder() []*call {
	seqs := slices.Sorted(maps.Keys(t.bySeq))
	calls := make([]*call, len(seqs))
	for i, seq := range seqs {
		calls[i] = t.bySeq[seq]
	}
	return calls
}

// reset clears the table after the session is lost. Waiting acquires move to the head of the
// backlog, in order, and are retried in the next session. Unsent calls stay in the backlog. All
// other calls finish with SessionLost. That includes an acquire whose grant would outlive the
// session, because it may already have been granted.
func (t *callTable) reset(core *Core) {
	for _, id := range t.holds() {
		t.drop(t.byID[id])
	}
	var next []*call
	for _, c := range t.inOrder() {
		if c.op.Kind != OpAcquire || c.abandoned || c.op.Lease || c.op.Retained {
			t.finish(core, c, SessionLost, nil)
			continue
		}
		delete(t.bySeq, c.seq)
		t.setState(c, unsent)
		c.seq, c.isInFlight = 0, false
		next = append(next, c)
	}
	for t.backlog.Len() > 0 {
		next = append(next, t.backlog.PopOldest())
	}
	for _, c := range next {
		t.addToBacklog(core.now, c)
	}
	t.commands = slices.DeleteFunc(t.commands, func(c *call) bool {
		if c.state == unsent && c.op.Kind == OpRelease {
			t.finish(core, c, SessionLost, nil)
		}
		return c.state != unsent
	})
	t.cancels, t.numAbandoned = nil, 0
	t.lastSeq = 0
	t.acked = 0
	t.seenAcquires = nil
	t.inFlight = nil
	t.detached = nil
	t.hasRetry = false
	t.breaks = nil
	t.pruneThreshold = 0
	clear(t.revocations)
	clear(t.resolved)
}

// closeAll finishes all calls with SessionLost.
func (t *callTable) closeAll(core *Core) {
	t.reset(core)
	for t.backlog.Len() > 0 {
		t.finish(core, t.backlog.PopOldest(), SessionLost, nil)
	}
	for _, c := range t.commands {
		t.finish(core, c, SessionLost, nil)
	}
	t.commands = nil
}
