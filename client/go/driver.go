package client

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// sleepCheck is how often, at most, the driver looks whether the host slept. What it notices late is within the margin of
// every validity.
const sleepCheck = 20 * time.Millisecond

// driver drives the core of a session. Whoever has something for it, be it a caller, the reader of a connection or the timer, takes a
// turn: under mu, never waiting for anything. What is to be sent is written after the turn, by the same goroutine if that needs no
// waiting: between a caller and the network, and back, there is no other goroutine to be woken. To write under mu would hold up all other
// callers.
type driver struct {
	s        *Session
	c        *Client
	metadata []byte // of the session

	mu    sync.Mutex // guards all below
	core  *clientcore.Core
	over  bool     // there are no turns any more
	life  *life    // of the session
	dirty [2]*link // what was put something into in this turn

	calls       map[clientcore.CallID]*call
	holds       map[clientcore.CallID]*Lock
	leased      map[*Lock]struct{}       // locks that are backed by a lease
	successors  map[uint64]chan struct{} // by token: have room for one; the waiter that gets the lock next is ready
	openers     []*call                  // wait for a life
	connections [2]*connection           // nil: not wanted
	draft       wire.Release             // filled in anew for each release: it is written before the next one
	nodes       nodesOfConnections
	moves       int // to better nodes, since the client last found none

	timer   *time.Timer
	wakeAt  time.Duration // when the timer fires, by the monotonic clock
	missed  time.Duration // what the core was told of sleeps
	checked time.Duration // when that was compared last
	trouble error         // why no node was reached last
	refused *Error        // why the session was refused
	closing bool
	closed  bool    // the core has ended
	later   []input // to be done in this turn yet
}

// newDriver returns the driver of a session, with the error of its configuration: then there are no turns.
func newDriver(s *Session) (*driver, error) {
	var id wire.ID
	_, _ = rand.Read(id[:]) // it does not fail
	m, err := clientcore.New(clientcore.Config{ID: id.Private(), TTL: s.cfg.TTL, Grace: s.cfg.Grace})
	d := &driver{
		s: s, c: s.c, core: m, over: err != nil, life: s.life, metadata: s.c.metadata(s.cfg.Identity, nil),
		calls: make(map[clientcore.CallID]*call), holds: make(map[clientcore.CallID]*Lock),
		successors: make(map[uint64]chan struct{}), leased: make(map[*Lock]struct{}),
		timer: time.NewTimer(time.Hour), wakeAt: math.MaxInt64,
	}
	return d, err
}

// run takes the turns of the timer, and ends the session when it is closed, refused, or the client ends.
func (d *driver) run() {
	defer d.timer.Stop()
	d.turn(func(d *driver, now time.Duration) { d.core.Wake(now) })
	for {
		select {
		case <-d.timer.C:
			d.turn(func(d *driver, now time.Duration) {
				d.wakeAt = math.MaxInt64
				d.core.Wake(now)
			})
		case <-d.s.ctx.Done():
			d.turn(func(d *driver, _ time.Duration) { d.closed = true })
			return
		}
	}
}

// turn lets something happen, and reports false if there are no turns any more.
func (d *driver) turn(f input) bool {
	now, ok := d.enter()
	if ok {
		f(d, now)
		d.leave(now)
	}
	return ok
}

// enter begins a turn, at the time that is read in it, and reports false if there are none any more. leave has to follow.
func (d *driver) enter() (now time.Duration, ok bool) {
	d.mu.Lock()
	if d.over {
		d.mu.Unlock()
		return 0, false
	}
	now = d.c.clock.now()
	if now-d.checked >= sleepCheck || d.checked == 0 {
		d.wakeUp(now)
	}
	return now, true
}

// leave carries out what follows from what happened in a turn, ends the turn, and sends what there is to be sent.
func (d *driver) leave(now time.Duration) {
	d.carryOut(now)
	for len(d.later) > 0 {
		f := d.later[0]
		d.later = d.later[1:]
		f(d, now)
		d.carryOut(now)
	}
	d.plan(now)
	if d.closed {
		d.end()
	}
	dirty, crowd := d.dirty, len(d.calls) > 1
	d.dirty = [2]*link{}
	d.mu.Unlock()
	for _, l := range dirty {
		if l != nil {
			l.out.flush(crowd)
		}
	}
}

// carryOut carries out what the core says.
func (d *driver) carryOut(now time.Duration) {
	if until, ok := d.core.ValidUntil(); ok {
		d.life.until.Store(int64(until + d.missed))
	}
	for out := d.core.Output(); len(out) > 0; out = d.core.Output() {
		for _, e := range out {
			d.effect(now, e)
		}
	}
}

// wakeUp tells the core when the host has slept.
func (d *driver) wakeUp(now time.Duration) {
	d.checked = now
	if gained := d.c.clock.missed() - d.missed; gained > time.Millisecond {
		d.missed += gained
		d.core.Suspended(now, gained)
	}
}

// plan sets the timer for the core's deadline.
func (d *driver) plan(now time.Duration) {
	at, ok := d.core.Deadline()
	if look := now + marginOf(d.s.cfg.span()); len(d.holds) > 0 && (!ok || at > look) { // the host may have slept
		at, ok = look, true
	}
	if ok && at < d.wakeAt {
		d.wakeAt = at
		d.timer.Reset(at - now)
	}
}

// end leaves nothing behind: every caller has its answer, every hold its end.
func (d *driver) end() {
	d.over = true
	reason := ErrClosed
	if d.refused != nil {
		reason = d.refused
	}
	for _, q := range d.inOrder() {
		q.fail(asError(reason))
	}
	for _, q := range d.openers {
		q.fail(asError(reason))
	}
	d.closeHolds()
	d.s.end(reason)
	d.c.mu.Lock()
	delete(d.c.sessions, d.s)
	d.c.mu.Unlock()
}

// inOrder returns the calls in the order in which they were begun.
func (d *driver) inOrder() []*call {
	var list []*call
	for _, id := range slices.Sorted(maps.Keys(d.calls)) {
		list = append(list, d.calls[id])
	}
	return list
}

// effect carries out one effect of the core.
func (d *driver) effect(now time.Duration, e clientcore.Effect) {
	switch e := e.(type) {
	case clientcore.Send:
		d.send(now, e.Slot, e.Message)
	case clientcore.Dial:
		d.dial(e.Slot)
	case clientcore.Hang:
		d.hang(e.Slot)
	case clientcore.Opened:
		d.opened(e.Life)
	case clientcore.Jeopardy:
		d.tell(SessionJeopardy, nil)
	case clientcore.Safe:
		d.tell(SessionSafe, nil)
	case clientcore.Lost:
		d.lost(e)
	case clientcore.Acquired:
		d.acquired(now, e)
	case clientcore.Finished:
		d.finished(now, e)
	case clientcore.Breaking:
		if l := d.holds[e.Call]; l != nil {
			l.breaking(brokenBy(e.Body), e.Until+d.missed)
		}
	case clientcore.Ended:
		if l := d.holds[e.Call]; l != nil {
			d.endedBy(l, e)
		}
	case clientcore.Closed:
		d.closed = true
	}
}

// do begins a call in the core, also once more in another life.
func (d *driver) do(now time.Duration, q *call, op clientcore.Op) {
	id, err := d.core.Do(now, op)
	if err != nil {
		d.unwanted(q, err)
		return
	}
	q.id = id
	d.calls[id] = q
}

// unwanted ends a call that the core did not take.
func (d *driver) unwanted(q *call, err error) {
	e := &Error{Known: true, Err: ErrClosed}
	switch {
	case d.refused != nil:
		e = d.refused
	case !d.closing && err != nil:
		e.Err = joined(ErrOverloaded, err)
	}
	q.fail(e)
}

// giveUp ends a call whose caller waits no more.
func (d *driver) giveUp(now time.Duration, q *call, cause error) {
	if q.over {
		return
	}
	e := &Error{Known: !q.sent, Err: cause}
	switch {
	case q.last != nil:
		*e = *q.last
		e.Known, e.Err = !q.sent, joined(cause, q.last.Err)
	case !d.reached():
		e.Err = joined(cause, ErrUnavailable)
		if d.trouble != nil {
			e.Err = joined(e.Err, d.trouble)
		}
	}
	q.fail(e)
	d.openers = slices.DeleteFunc(d.openers, func(other *call) bool { return other == q })
	if q.id != 0 {
		d.abandon(now, q)
	}
}

// reached reports whether the session is open and connected.
func (d *driver) reached() bool {
	_, open := d.core.ValidUntil()
	return open && (d.connections[0] != nil && d.connections[0].link != nil || d.connections[1] != nil && d.connections[1].link != nil)
}

// awaitOpen finishes a call when there is a life.
func (d *driver) awaitOpen(q *call) {
	if _, open := d.core.ValidUntil(); open {
		q.finish(result{})
		return
	}
	d.openers = append(d.openers, q)
}

func (d *driver) opened(id clientcore.Life) {
	d.life.id, d.life.ref = publicID(id), id
	close(d.life.opened)
	d.trouble = nil
	for _, q := range d.openers {
		q.finish(result{})
	}
	d.openers = nil
	d.tell(SessionOpened, nil)
}

// lost ends everything that was held in the life that is over.
func (d *driver) lost(e clientcore.Lost) {
	cause := ErrSessionExpired
	if e.Cause == clientcore.LossUnknown {
		cause = ErrSessionEnded
	}
	for _, id := range e.Holds {
		if l := d.holds[id]; l != nil {
			d.letGo(l)
			l.end(cause)
		}
	}
	// This follows the holds, because Lock.Err would otherwise end them with another cause.
	d.life.until.Store(min(d.life.until.Load(), int64(d.c.clock.real())))
	d.c.telemetry.lost(d.s.ctx, len(e.Holds))
	d.c.log.LogAttrs(d.s.ctx, slog.LevelWarn, "the session is lost, and all it held",
		slog.String("session", publicID(e.Life).String()), slog.String("cause", e.Cause.String()), slog.Int("holds", len(e.Holds)))
	d.tell(SessionLost, ErrSessionExpired)
	over := d.life
	d.life = d.s.newLife()
	d.s.mu.Lock()
	d.s.life = d.life
	d.s.mu.Unlock()
	over.cancel(ErrSessionExpired) // last: who waits for it is to see the next life
}

func (d *driver) tell(kind SessionEventKind, err error) {
	d.s.tell(SessionEvent{Kind: kind, ID: d.s.ID(), ValidUntil: d.s.ValidUntil(), Err: err})
}

// acquired hands a new hold to its caller, or gives back a lease that nobody waits for any more.
func (d *driver) acquired(now time.Duration, e clientcore.Acquired) {
	q := d.calls[e.Call]
	if q == nil {
		return
	}
	delete(d.calls, e.Call)
	out, ok := e.Body.(*wire.Outcome)
	if !ok {
		panic(fmt.Sprintf("client: %q was granted without an outcome", q.name))
	}
	ignored := q.acquire.Count > 1 && out.Slot == 0 // by a node of an earlier release, which has granted one slot
	if ignored {
		q.fail(&Error{Code: uint16(wire.Unsupported), Known: true, Err: ErrUnsupported})
	}
	if q.acquire.LeaseTTL > 0 {
		ref := LeaseRef{Name: q.name, ID: LeaseID(q.acquire.Lease), Token: out.Token}
		switch {
		case shares(q.values):
		case q.over:
			d.c.giveBack(ref, wire.Life{}, q.acquire.LeaseTTL)
		default:
			d.c.unclaimed.add(unclaimedLease{ref: ref, ttl: q.acquire.LeaseTTL})
		}
		q.finish(result{outcome: *out, first: q.first, waited: q.waited})
		return
	}
	if ignored {
		_, _ = d.core.Release(now, e.Call) // it was granted just now
		return
	}
	if q.acquire.MinHold > 0 {
		q.life.lastMinHold = max(q.life.lastMinHold, out.Token)
	}
	l := newLock(d.s, q, out)
	d.holds[e.Call] = l
	if e.Revoked { // the caller must not see the lock before the revocation is applied
		d.later = append(d.later, func(*driver, time.Duration) { q.finish(result{lock: l, outcome: *out}) })
		return
	}
	q.finish(result{lock: l, outcome: *out})
}

// letGo forgets a hold.
func (d *driver) letGo(l *Lock) { delete(d.holds, l.call) }

// finished hands the outcome of a call to its caller. A try whose session was lost is tried again in the next one: whatever it was
// granted is gone.
func (d *driver) finished(now time.Duration, e clientcore.Finished) {
	q := d.calls[e.Call]
	if q == nil {
		return
	}
	if e.Code == clientcore.SessionLost && q.sent && q.acquire != nil && q.acquire.LeaseTTL > 0 {
		d.leaseUnknown(q)
	}
	delete(d.calls, e.Call)
	switch {
	case e.Code == clientcore.Done, e.Code == clientcore.SessionLost && q.op == opUnlock && d.closing: // it ends with its session
		q.finish(result{})
	case e.Code == clientcore.SessionLost && q.op == opUnlock:
		q.fail(&Error{Err: ErrSessionExpired}) // others may have to wait until it has expired
	case e.Code == clientcore.SessionLost && q.acquire != nil && q.acquire.MinHold > 0:
		d.minHoldUnknown(q)
	case e.Code == clientcore.SessionLost && (d.closing || d.refused != nil):
		d.unwanted(q, nil)
	case e.Code == clientcore.SessionLost && !q.over && q.acquire != nil && q.acquire.LeaseTTL == 0:
		d.do(now, q, clientcore.Op{Kind: clientcore.OpTry, Body: q})
	default:
		why := errorOf(e.Code, e.Body)
		if e.Code == clientcore.SessionLost {
			why.Known = !q.sent
		}
		q.fail(why)
	}
}

// leaseUnknown deals with a lease that may have been granted in a session that is over. It outlives that.
func (d *driver) leaseUnknown(q *call) {
	if shares(q.values) {
		q.fail(&Error{Err: ErrSessionExpired})
		return
	}
	ref := LeaseRef{Name: q.name, ID: LeaseID(q.acquire.Lease)}
	if q.over || d.closing {
		d.c.giveBack(ref, q.life.ref, q.acquire.LeaseTTL)
		return
	}
	d.c.unclaimed.add(unclaimedLease{ref: ref, life: q.life.ref, ttl: q.acquire.LeaseTTL})
	q.finish(result{life: q.life.ref, err: (&Error{Err: ErrSessionExpired}).of(q.op, q.name)})
}

// release ends a hold, and finishes the call when the cluster has confirmed that.
func (d *driver) release(now time.Duration, q *call, l *Lock) {
	if d.holds[l.call] != l {
		q.fail(&Error{Known: true, Err: ErrLockLost})
		return
	}
	d.letGo(l)
	id, err := d.core.Release(now, l.call)
	if err != nil { // the core knew of the loss before this driver did
		q.fail(&Error{Known: true, Err: ErrSessionExpired})
		return
	}
	q.id = id
	d.calls[id] = q
}

// close gives up the session and all it holds.
func (d *driver) close(now time.Duration) {
	if d.closing {
		return
	}
	d.closing = true
	d.s.over.Store(true)
	d.closeHolds()
	d.life.cancel(ErrReleased)
	d.core.Close(now)
}

// closeHolds ends the session's validity and every lock in it.
func (d *driver) closeHolds() {
	now := time.Now()
	d.s.closedAt.CompareAndSwap(nil, &now)
	for _, l := range d.holds {
		l.close()
	}
	for l := range d.leased {
		l.close()
	}
	clear(d.holds)
}

// troubled takes that no node was reached. If all of them refused for good and nothing is held, the callers are told.
func (d *driver) troubled(now time.Duration, err error, e *Error) {
	d.trouble = err
	if _, open := d.core.ValidUntil(); open || e == nil {
		return
	}
	for _, q := range d.inOrder() {
		q.fail(e)
		d.abandon(now, q)
	}
	for _, q := range d.openers {
		q.fail(e)
	}
	d.openers = nil
}

// answeredBy takes what a node said of a call that is not over.
func answeredBy(msg clientcore.Message, e *Error) {
	if r, ok := msg.(clientcore.Request); ok {
		callOf(r).last = e
	}
}

// callOf returns the call that a request belongs to; of a release and of a cancel that is the acquisition.
func callOf(r clientcore.Request) *call {
	q, ok := r.Op.Body.(*call)
	if !ok {
		panic(fmt.Sprintf("client: request %d has no call", r.Seq))
	}
	return q
}
