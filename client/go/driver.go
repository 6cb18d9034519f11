package client

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// suspendCheckInterval is the minimum time between checks for a host suspend. A suspend can be
// detected up to one interval late. The safety margin of the validity deadline covers that delay.
const suspendCheckInterval = 20 * time.Millisecond

// A driver runs the state machine of a session and performs its I/O. The state machine is a
// clientcore.Core, called the core.
//
// The driver has no event loop. Callers, connection readers and the timer each call the core from
// their own goroutine. Each such call is a step. A step holds mu and never blocks. It queues
// outgoing messages, and the same goroutine writes them after unlocking mu if the socket is ready.
// This avoids a goroutine handoff between the caller and the network, and keeps a slow write from
// blocking other callers.
type driver struct {
	s        *Session
	c        *Client
	metadata []byte // encoded session metadata

	mu       sync.Mutex // guards the fields below
	core     *clientcore.Core
	state    driverState
	instance *sessionInstance // current session instance
	flushes  [2]pendingFlush  // connections to flush at the end of this step

	calls    map[clientcore.CallID]*pendingCall
	holds    map[clientcore.CallID]*Lock
	releases map[clientcore.CallID]*release

	// successorReady has a channel for each pending HandOver, keyed by token. The channel has a
	// buffer of one and receives a value when the successor is ready.
	successorReady map[uint64]chan struct{}

	openWaiters []*pendingCall  // calls waiting for the session to open
	conns       [2]*sessionConn // nil if the core has not requested the connection

	// releaseMsg is reused for every release to avoid an allocation. Each message is encoded before
	// the next one is built.
	releaseMsg wire.Release

	nodes           connectedNodes
	connectAttempts atomic.Uint64 // number of searches for a node that have started
	migrations      int           // consecutive migrations to a preferred node

	timer            *time.Timer
	wakeAt           time.Duration     // monotonic time at which the timer fires
	suspended        time.Duration     // total suspended time reported to the core
	suspendCheckedAt time.Duration     // monotonic time of the last suspend check
	connectErr       error             // why the last attempt to connect or open the session failed
	rejection        *Error            // why the cluster rejected the session
	closeTrace       wire.TraceContext // span of the Session.Close call
	stopping         []*Lock           // lost locks under which a function was still running
	deferredSteps    []stepFunc        // run before the current step ends
}

// A pendingFlush is a call to sendQueue.flush that must wait until the driver's mutex is unlocked.
type pendingFlush struct {
	queue *sendQueue // nil if there is nothing to flush
	batch bool
}

// newDriver returns the driver for s. If the session configuration is invalid, it returns an
// unusable driver along with the error.
func newDriver(s *Session) (*driver, error) {
	var id wire.ID
	_, _ = rand.Read(id[:]) // never fails
	core, err := clientcore.New(clientcore.Config{ID: id.Private(), TTL: s.cfg.TTL, Grace: s.cfg.Grace})
	d := &driver{
		s:              s,
		c:              s.c,
		core:           core,
		instance:       s.instance,
		metadata:       s.c.metadata(wire.Metadata{Identity: s.cfg.Identity}),
		calls:          make(map[clientcore.CallID]*pendingCall),
		holds:          make(map[clientcore.CallID]*Lock),
		releases:       make(map[clientcore.CallID]*release),
		successorReady: make(map[uint64]chan struct{}),
		timer:          time.NewTimer(time.Hour),
		wakeAt:         math.MaxInt64,
	}
	return d, err
}

// run handles timer events until the session's context is canceled, and then shuts down the driver.
func (d *driver) run() {
	defer d.timer.Stop()
	d.step(func(d *driver, now time.Duration) { d.core.Wake(now) })
	for {
		select {
		case <-d.timer.C:
			d.step(func(d *driver, now time.Duration) {
				d.wakeAt = math.MaxInt64
				d.core.Wake(now)
			})
		case <-d.s.ctx.Done():
			d.step(func(d *driver, _ time.Duration) { d.advance(driverStopping) })
			return
		}
	}
}

// step runs f as one step. It returns false without running f if the driver has stopped.
func (d *driver) step(f stepFunc) bool {
	now, ok := d.beginStep()
	if ok {
		f(d, now)
		d.endStep(now)
	}
	return ok
}

// beginStep locks d.mu and returns the current monotonic time. It returns false if the driver has
// stopped. Otherwise the caller must call endStep.
func (d *driver) beginStep() (now time.Duration, ok bool) {
	d.mu.Lock()
	if d.state == driverStopped {
		d.mu.Unlock()
		return 0, false
	}
	now = d.c.clock.Monotonic()
	if now-d.suspendCheckedAt >= suspendCheckInterval || d.suspendCheckedAt == 0 {
		d.checkSuspend(now)
	}
	return now, true
}

// endStep applies the core's effects, runs the deferred functions, unlocks d.mu and flushes the
// queued messages.
func (d *driver) endStep(now time.Duration) {
	d.applyEffects(now)
	for len(d.deferredSteps) > 0 {
		f := d.deferredSteps[0]
		d.deferredSteps = d.deferredSteps[1:]
		f(d, now)
		d.applyEffects(now)
	}
	d.resetTimer(now)
	if d.state == driverStopping {
		d.shutdown()
	}
	flushes := d.flushes
	d.flushes = [2]pendingFlush{}
	d.mu.Unlock()
	for _, f := range flushes {
		if f.queue != nil {
			f.queue.flush(f.batch)
		}
	}
}

// applyEffects publishes the validity deadline and drains the core's output.
func (d *driver) applyEffects(now time.Duration) {
	if until, ok := d.core.ValidUntil(); ok {
		d.instance.until.Store(int64(until + d.suspended))
	}
	for out := d.core.Output(); len(out) > 0; out = d.core.Output() {
		for _, e := range out {
			d.applyEffect(now, e)
		}
	}
}

// checkSuspend notifies the core if the host was suspended since the last check.
func (d *driver) checkSuspend(now time.Duration) {
	d.suspendCheckedAt = now
	if delta := d.c.clock.Suspended() - d.suspended; delta > time.Millisecond {
		d.suspended += delta
		d.core.Suspended(now, delta)
	}
}

// resetTimer sets the timer to the core's next deadline. While locks are held, the timer fires at
// least once per safety margin to detect a host suspend.
func (d *driver) resetTimer(now time.Duration) {
	deadline, ok := d.core.Deadline()
	if nextCheck := now + safetyMargin(d.s.cfg.minLifetime()); len(d.holds) > 0 && (!ok || deadline > nextCheck) {
		deadline, ok = nextCheck, true
	}
	if ok && deadline < d.wakeAt {
		d.wakeAt = deadline
		d.timer.Reset(deadline - now)
	}
}

// shutdown stops the driver. It fails all pending calls and ends all holds.
func (d *driver) shutdown() {
	d.advance(driverStopped)
	reason := ErrClosed
	if d.rejection != nil {
		reason = d.rejection
	}
	for _, call := range d.sortedCalls() {
		call.fail(asError(reason))
	}
	for _, call := range d.openWaiters {
		call.fail(asError(reason))
	}
	for _, r := range d.releases {
		r.fail(asError(reason))
	}
	d.endHolds()
	clear(d.holds)
	d.s.end(reason)
	d.c.mu.Lock()
	delete(d.c.sessions, d.s)
	d.c.mu.Unlock()
}

// sortedCalls returns the pending calls in the order in which they were started.
func (d *driver) sortedCalls() []*pendingCall {
	var calls []*pendingCall
	for _, id := range slices.Sorted(maps.Keys(d.calls)) {
		calls = append(calls, d.calls[id])
	}
	return calls
}

// applyEffect performs one effect requested by the core.
func (d *driver) applyEffect(now time.Duration, e clientcore.Effect) {
	switch e := e.(type) {
	case clientcore.Send:
		d.send(e.Conn, e.Message)
	case *clientcore.SendRequest:
		d.sendRequest(now, e.Conn, &e.Request)
	case clientcore.Dial:
		d.openConn(e.Conn)
	case clientcore.HangUp:
		d.closeConn(e.Conn)
	case clientcore.Replace:
		d.replaceConn(d.conns[e.Conn])
	case clientcore.Opened:
		d.handleOpened(e.Ref)
	case clientcore.Jeopardy:
		d.emit(SessionJeopardy, nil)
	case clientcore.Safe:
		d.emit(SessionSafe, nil)
	case clientcore.Lost:
		d.handleLost(e)
	case clientcore.Acquired:
		d.handleAcquired(e)
	case clientcore.Finished:
		if r := d.releases[e.Call]; r != nil {
			d.handleReleased(r, e)
		} else {
			d.handleFinished(now, e)
		}
	case clientcore.Breaking:
		if l := d.holds[e.Call]; l != nil {
			l.startBreak(newBrokenError(e.Body), e.Until+d.suspended)
		}
	case clientcore.Ended:
		if l := d.holds[e.Call]; l != nil {
			d.handleRevocation(l, e)
		}
	case clientcore.Closed:
		d.advance(driverStopping)
	}
}

// startCall submits a call to the core. It is also used to resubmit a call in a new session
// instance.
func (d *driver) startCall(now time.Duration, call *pendingCall, op clientcore.Op) {
	if d.state >= driverInterrupted {
		d.rejectCall(call, nil)
		return
	}
	id, err := d.core.Do(now, op)
	if err != nil {
		d.rejectCall(call, err)
		return
	}
	call.id, call.priorAttempts = id, d.connectAttempts.Load()
	d.calls[id] = call
	if d.c.hasReached(phaseDraining) {
		call.done.nudge() // Shutdown may have started after the call was admitted
	}
}

// rejectCall fails a call that the core cannot accept.
func (d *driver) rejectCall(call *pendingCall, err error) {
	e := &Error{Known: true, Err: ErrClosed}
	switch {
	case d.rejection != nil:
		e = d.rejection
	case !d.isClosing() && err != nil:
		e.Err = wrapBoth(ErrOverloaded, err)
	}
	call.fail(e)
}

// cancelCall fails a call whose context was canceled, and cancels it in the cluster.
func (d *driver) cancelCall(now time.Duration, call *pendingCall, cause error, isTimeout bool) {
	if call.finished {
		return
	}
	e := &Error{Known: !call.sent, Err: cause}
	switch {
	case isTimeout && d.isQueued(call):
		e = &Error{Code: uint16(wire.TimedOut), Known: true, Err: wrapBoth(ErrNotAcquired, cause)}
	case isTimeout && call.isEmbargoed && call.lastErr == nil && d.isConnected():
		e.Err = wrapBoth(cause, codeError(wire.Embargo, ""))
	case call.lastErr != nil:
		*e = *call.lastErr
		e.Known, e.Err = !call.sent, wrapBoth(cause, call.lastErr.Err)
	case !d.isConnected():
		e.Err = wrapBoth(cause, ErrUnavailable)
		if d.connectErr != nil {
			e.Err = wrapBoth(e.Err, d.connectErr)
		}
	case call.id != 0 && !call.sent:
		e.Err = wrapBoth(cause, ErrOverloaded)
	case isTimeout:
		e.Err = wrapBoth(cause, ErrUnavailable)
	}
	if !call.wasQueued {
		e.Err = d.c.dir.withDiskStall(cause, e.Err)
	}
	call.fail(e)
	d.openWaiters = slices.DeleteFunc(d.openWaiters, func(other *pendingCall) bool { return other == call })
	if call.id != 0 {
		d.abandon(now, call)
	}
}

// isConnected reports whether the session is open and has at least one connection.
func (d *driver) isConnected() bool {
	_, open := d.core.ValidUntil()
	return open && d.hasLink()
}

func (d *driver) hasLink() bool {
	return slices.ContainsFunc(d.conns[:], func(sc *sessionConn) bool { return sc != nil && sc.link != nil })
}

// awaitOpen finishes the call as soon as the session is open.
func (d *driver) awaitOpen(call *pendingCall) {
	if _, open := d.core.ValidUntil(); open {
		call.finish(result{})
		return
	}
	d.openWaiters = append(d.openWaiters, call)
}

func (d *driver) handleOpened(ref clientcore.Ref) {
	d.instance.id, d.instance.ref = publicID(ref), ref
	d.instance.idText = d.instance.id.String()
	close(d.instance.opened)
	d.connectErr = nil
	for _, call := range d.openWaiters {
		call.finish(result{})
	}
	d.openWaiters = nil
	d.emit(SessionOpened, nil)
}

// handleLost ends the holds of a lost session instance and creates the next instance.
func (d *driver) handleLost(e clientcore.Lost) {
	cause := ErrSessionExpired
	if e.Cause == clientcore.LossUnknown {
		cause = ErrSessionEnded
	}
	// The logger gets a head start, because a program may exit as soon as a hold ends.
	holds := len(e.Holds)
	d.c.log.postLoss(func(log *slog.Logger) {
		log.WarnContext(d.s.ctx, "session lost; its locks are no longer held, but leases and keys remain",
			"session", publicID(e.Ref).String(), "cause", e.Cause.String(), "holds", holds)
	})
	for _, id := range e.Holds {
		if l := d.holds[id]; l != nil {
			d.removeHold(l)
			l.end(cause)
			d.stopping = append(d.stopping, l)
		}
	}
	d.stopping = slices.DeleteFunc(d.stopping, func(l *Lock) bool { return !l.isWorking() })
	// Lower the deadline only after ending the holds. Otherwise Lock.Err could end them first with
	// a different cause.
	d.instance.until.Store(min(d.instance.until.Load(), int64(d.c.clock.Now())))
	d.c.telemetry.recordLost(d.s.ctx, len(e.Holds))
	d.emit(SessionLost, ErrSessionExpired)
	old := d.instance
	d.instance = d.s.newInstance()
	d.s.mu.Lock()
	d.s.instance = d.instance
	d.s.mu.Unlock()
	old.cancel(ErrSessionExpired) // last, so that waiters observe the new instance
}

func (d *driver) emit(kind SessionEventKind, err error) {
	d.s.broadcast(SessionEvent{Kind: kind, ID: d.s.ID(), ValidUntil: d.s.ValidUntil(), Err: err})
}

// handleAcquired delivers a grant to its caller. If the caller of a lease request has already
// returned, the lease is released instead.
func (d *driver) handleAcquired(e clientcore.Acquired) {
	call := d.calls[e.Call]
	if call == nil {
		return
	}
	delete(d.calls, e.Call)
	out, ok := e.Body.(*wire.Outcome)
	if !ok {
		panic(fmt.Sprintf("client: %q was granted without an outcome", call.name))
	}
	call.noteBlockers(out) // out is valid only during this step
	if out.Item != "" {
		call.name = locktypes.ItemLock(call.name, out.Item)
	}
	if call.acquire.msg.LeaseTTL > 0 {
		ref := LeaseRef{Name: call.name, ID: LeaseID(call.acquire.msg.Lease), Token: out.Token}
		switch {
		case call.acquire.externalLeaseID:
		case call.finished:
			d.c.releaseAbandoned(ref, wire.Ref{}, call.acquire.msg.LeaseTTL)
		default:
			d.c.unclaimedLeases.add(unclaimedLease{ref: ref, ttl: call.acquire.msg.LeaseTTL})
		}
		call.finish(result{outcome: new(*out), firstSent: call.firstSent, wasQueued: call.wasQueued})
		return
	}
	if call.acquire.msg.MinHold > 0 {
		call.instance.lastMinHoldToken = max(call.instance.lastMinHoldToken, out.Token)
	}
	l := newLock(d.s, call, out)
	d.holds[e.Call] = l
	l.startLimit()
	if e.Revoked { // the caller must not see the lock before the revocation is applied
		d.deferredSteps = append(d.deferredSteps, func(*driver, time.Duration) {
			call.finish(result{lock: l})
		})
		return
	}
	call.finish(result{lock: l})
}

// removeHold stops tracking l.
func (d *driver) removeHold(l *Lock) { delete(d.holds, l.acquireCall.id) }

// handleFinished delivers the result of a call that did not produce a grant. A TryLock whose
// session was lost is retried in the next session instance, which is safe because any grant to the
// lost instance ended with that instance.
func (d *driver) handleFinished(now time.Duration, e clientcore.Finished) {
	call := d.calls[e.Call]
	if call == nil {
		return
	}
	if e.Code == clientcore.SessionLost && call.sent && call.acquire != nil && call.acquire.msg.LeaseTTL > 0 {
		d.failLeaseCall(call)
	}
	delete(d.calls, e.Call)
	call.noteBlockers(e.Body)
	switch {
	case e.Code == clientcore.Done && (call.op == opUpdateKeys || call.op == opShards):
		out, _ := e.Body.(*wire.Outcome)
		call.finish(result{outcome: new(*out)})
	case e.Code == clientcore.Done:
		call.finish(result{})
	case e.Code == clientcore.SessionLost && call.op == opUpdateKeys && call.sent && d.isClosing():
		call.fail(&Error{Err: ErrClosed}) // a key outlives the session
	case e.Code == clientcore.SessionLost && call.acquire != nil && call.acquire.msg.MinHold > 0:
		d.failMinHoldCall(call)
	case e.Code == clientcore.SessionLost && (d.isClosing() || d.rejection != nil):
		d.rejectCall(call, nil)
	case e.Code == clientcore.SessionLost && !call.finished && call.acquire != nil && call.acquire.msg.LeaseTTL == 0:
		d.startCall(now, call, call.acquire.coreOp(call))
	default:
		err := callError(e.Code, e.Body)
		if e.Code == clientcore.SessionLost {
			err.Known = !call.sent
		}
		call.fail(err)
	}
}

// failLeaseCall fails a lease request whose session was lost. The lease may have been granted and
// would outlive the session. If the caller is still waiting, the lease is recorded so that the
// caller can look it up. Otherwise it is released.
func (d *driver) failLeaseCall(call *pendingCall) {
	if call.acquire.externalLeaseID {
		call.fail(&Error{Err: ErrSessionExpired})
		return
	}
	ref := LeaseRef{Name: call.name, ID: LeaseID(call.acquire.msg.Lease)}
	if call.finished || d.isClosing() {
		d.c.releaseAbandoned(ref, call.instance.ref, call.acquire.msg.LeaseTTL)
		return
	}
	d.c.unclaimedLeases.add(unclaimedLease{ref: ref, sessionRef: call.instance.ref, ttl: call.acquire.msg.LeaseTTL})
	call.finish(
		result{lostSession: call.instance.ref, err: (&Error{Err: ErrSessionExpired}).withOp(call.op, call.name)},
	)
}

// close starts closing the session and ends all of its holds.
func (d *driver) close(now time.Duration) {
	if d.isClosing() {
		return
	}
	d.advance(driverClosing)
	d.endHolds()
	clear(d.holds)
	d.instance.cancel(ErrReleased)
	d.core.Close(now)
}

// endHolds ends the session's validity and every lock in it, without releasing them.
func (d *driver) endHolds() {
	d.advance(driverInterrupted)
	d.s.markClosing()
	now := time.Now()
	d.s.closedAt.CompareAndSwap(nil, &now)
	for _, l := range d.holds {
		l.close()
	}
}

// handleConnectError records why the session could not connect or open. If rejection is not nil and
// the session is not open, the calls that started before the given attempt fail with it. A later
// call waits for the next attempt, because the credential may have been replaced in between.
func (d *driver) handleConnectError(now time.Duration, attempt uint64, err error, rejection *Error) {
	d.connectErr = err
	if _, open := d.core.ValidUntil(); open || rejection == nil {
		return
	}
	for _, call := range d.sortedCalls() {
		if call.priorAttempts < attempt {
			call.fail(rejection)
			d.abandon(now, call)
		}
	}
	for _, call := range d.openWaiters {
		call.fail(rejection)
	}
	d.openWaiters = nil
}
