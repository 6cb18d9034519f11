package client

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// An attempt is a message of a session that awaits its response on one connection. Either message
// or call is set.
type attempt struct {
	message clientcore.Message // a request to open or close the session

	call *pendingCall // for a release or a cancellation, the acquire call
	kind clientcore.OpKind
	ref  clientcore.Ref
	seq  uint64
}

// isOriginal reports whether the attempt performs its call, rather than undoing it.
func (a attempt) isOriginal() bool {
	return a.call != nil && a.kind != clientcore.OpRelease && a.kind != clientcore.OpCancel
}

// send queues a message from the core on the given connection.
func (d *driver) send(connID clientcore.ConnID, msg clientcore.Message) {
	if sc := d.conns[connID]; sc != nil && sc.link != nil {
		sc.lastRequestID++
		d.put(sc, d.toWire(msg, sc.lastRequestID), attempt{message: msg})
	}
}

// sendRequest is like send for a command.
func (d *driver) sendRequest(now time.Duration, connID clientcore.ConnID, r *clientcore.Request) {
	sc := d.conns[connID]
	if sc == nil || sc.link == nil {
		return
	}
	call, ok := r.Op.Body.(*pendingCall)
	if !ok {
		panic(fmt.Sprintf("client: request %d has no call", r.Seq))
	}
	a := attempt{call: call, kind: r.Op.Kind, ref: r.Ref, seq: r.Seq}
	if a.isOriginal() {
		d.recordAttempt(now, call, r.Seq)
	}
	sc.lastRequestID++
	d.put(sc, d.requestToWire(call, r, sc.lastRequestID), a)
}

// put queues m, which has the latest request ID of sc. The queue is flushed at the end of the step.
func (d *driver) put(sc *sessionConn, m wire.Message, a attempt) {
	err := sc.link.out.put(m)
	// If other requests are in flight, more are likely to follow and can share the write. Requests
	// that wait in a lock's queue do not count.
	d.flushes[sc.id] = pendingFlush{queue: sc.link.out, batch: len(sc.pending) > 0}
	if err != nil {
		if formatErr, ok := errors.AsType[*wire.FormatError](err); ok {
			d.rejectUnencodable(sc.id, a, formatErr)
			return
		}
		sc.link.close() // the reader reports the disconnect
		return
	}
	if m.Type() != wire.TypeKeepAlive {
		sc.pending[sc.lastRequestID] = a
	}
	if len(sc.pending) > maxPendingRequests {
		sc.link.close() // the reader reports the disconnect
	}
}

// recordAttempt counts an attempt of a call and records when the call was first sent in the current
// session instance.
func (d *driver) recordAttempt(now time.Duration, call *pendingCall, seq uint64) {
	call.sent = true
	if call.instance != d.instance {
		call.instance = d.instance
		call.seq = seq
		call.firstSent = now + d.suspended
		call.wasQueued, call.outstandingAttempts = false, 0
		// A re-entry can extend the enclosing hold even if it gets no response.
		if req := call.acquire; req != nil && req.reentersToken != 0 && req.msg.MinHold > 0 {
			call.instance.lastMinHoldToken = max(call.instance.lastMinHoldToken, req.reentersToken)
		}
	}
	call.outstandingAttempts++
}

// rejectUnencodable fails a request that cannot be encoded.
func (d *driver) rejectUnencodable(connID clientcore.ConnID, request attempt, err *wire.FormatError) {
	e := &Error{Code: uint16(wire.Invalid), Known: true, Err: wrapBoth(ErrInvalid, err)}
	d.deferredSteps = append(d.deferredSteps, func(d *driver, now time.Duration) {
		d.respond(now, connID, request, clientcore.Rejected, e, &wire.Reply{}, 0)
	})
}

func (d *driver) handleReply(now time.Duration, sc *sessionConn, m *wire.Reply) {
	request := sc.pending[m.ID]
	delete(sc.pending, m.ID)
	code, body := translateOutcome(&m.Outcome, sc.link.endpoint)
	if m.Outcome.Code == wire.Queued && request.call != nil {
		request.call.isEmbargoed = m.Outcome.Deadline != 0
		notifyQueued(request.call, m.Outcome.WaitersAhead)
	}
	d.respond(now, sc.id, request, code, body, m, 0)
}

func (d *driver) handleFailure(now time.Duration, sc *sessionConn, m *wire.Failure) {
	request := sc.pending[m.ID]
	delete(sc.pending, m.ID)
	code, err := translateFailure(request, m, sc.link.endpoint)
	if request.isOriginal() {
		request.call.lastErr = err
	}
	code = d.resolveFailure(request, code, err)
	if _, ok := request.message.(clientcore.OpenRequest); ok {
		d.connectErr = err // reported to callers that time out before the session opens
		if err.isClusterFull() {
			d.deferredSteps = append(d.deferredSteps,
				func(d *driver, now time.Duration) { d.handleConnectError(now, math.MaxUint64, err, err) })
		}
	}
	d.respond(now, sc.id, request, code, err, &wire.Reply{}, m.RetryAfter)
}

// resolveFailure returns the code to pass to the core for a failure response. A failure applies to
// only one attempt, and another attempt of the same request may still take effect.
//
// If an acquire is rejected while another attempt is outstanding, the call fails immediately with
// an unknown outcome and is canceled in the cluster. There is one exception: a request that is
// already queued keeps waiting if its retry is rejected because the cluster is full.
func (d *driver) resolveFailure(request attempt, code clientcore.Code, e *Error) clientcore.Code {
	if !request.isOriginal() || publicID(request.ref) != d.instance.id {
		return code
	}
	call := request.call
	if e.Known { // this attempt had no effect
		call.outstandingAttempts--
	}
	switch keepWaiting := call.wasQueued && e.isClusterFull(); {
	case code != clientcore.Rejected || call.outstandingAttempts == 0:
		return code
	case keepWaiting, call.finished && call.acquire != nil: // another attempt may have given the caller its lock
		return clientcore.Retry
	}
	e.Known = false
	if request.kind == clientcore.OpOther {
		return code // there is no grant to cancel
	}
	d.deferredSteps = append(d.deferredSteps, func(d *driver, now time.Duration) {
		call.fail(e)
		d.abandon(now, call)
	})
	return clientcore.Retry
}

// markQueued records that the request whose wait m ends was queued, in case m has overtaken the
// response that reports this. The lease is then renewed, which subscribes to its revocation.
func (d *driver) markQueued(m *wire.WaitOver) {
	if call, ok := d.core.PendingBody(m.Session, m.Seq).(*pendingCall); ok {
		call.wasQueued = true
	}
}

// notifyQueued passes the queue position of a request to its caller.
func notifyQueued(call *pendingCall, ahead uint64) {
	call.wasQueued, call.lastErr = true, nil
	if req := call.acquire; req != nil && req.msg.Mode == ModeShared {
		call.done.nudge() // see checkQueuedReader
	}
	if call.observer != nil && call.observer.position.CompareAndSwap(0, ahead+1) {
		call.done.nudge()
	}
}
