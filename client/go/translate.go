package client

import (
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// toWire converts a message from the core to a wire message with the given request ID.
func (d *driver) toWire(msg clientcore.Message, id uint64) wire.Message {
	switch msg := msg.(type) {
	case clientcore.OpenRequest:
		return &wire.Open{
			ID: id, Trace: d.instance.openTrace, Session: msg.ID, TTL: msg.TTL, Grace: msg.Grace, Metadata: d.metadata,
		}
	case clientcore.CloseRequest:
		return &wire.Close{
			ID: id, Trace: d.closeTrace, Session: msg.Ref, Options: optionList(locktypes.Options{Lost: msg.Lost}),
		}
	case clientcore.KeepAlive:
		return &wire.KeepAlive{Session: msg.Ref, Number: msg.Number, Urgent: msg.Urgent}
	default:
		return nil // the core sends no other message types
	}
}

// requestToWire returns the wire message for a session request. The message may be reused, so it
// must be encoded before the next call.
func (d *driver) requestToWire(call *pendingCall, r *clientcore.Request, id uint64) wire.Message {
	header := wire.Request{Session: r.Ref, Seq: r.Seq, Acked: r.Acked, AckedWaits: r.Seen}
	switch r.Op.Kind {
	case clientcore.OpAcquire, clientcore.OpTry:
		m := &call.acquire.msg
		m.ID = id
		m.Request = header
		m.Wait = wireWait(r.Op)
		return m
	case clientcore.OpRelease:
		d.releaseMsg = wire.Release{
			ID:      id,
			Trace:   call.releaseTrace(),
			Request: header,
			Name:    call.name,
			Token:   r.Op.Token,
			Options: call.releaseOptions,
		}
		return &d.releaseMsg
	case clientcore.OpCancel:
		trace := call.acquire.msg.Trace
		return &wire.Cancel{ID: id, Trace: trace, Request: header, Target: r.Op.Target, Name: call.name}
	default:
		return call.buildRequest(id, header)
	}
}

func wireWait(op clientcore.Op) time.Duration {
	switch {
	case op.Kind == clientcore.OpTry:
		return 0
	case op.Wait == 0:
		return wire.Forever
	default:
		return op.Wait
	}
}

// fromWire converts an event or a keepalive response for the core. It returns nil if the core does
// not need the message.
func (d *driver) fromWire(sc *sessionConn, m wire.Message) clientcore.Message {
	switch m := m.(type) {
	case *wire.KeepAliveResponse:
		return clientcore.KeepAliveResponse{
			Ref:         m.Session,
			Number:      m.Number,
			Code:        keepAliveCodes[m.Result],
			ClusterTime: m.Clock,
			Cycle:       m.Cycle,
			MayPostpone: m.MayPostpone,
		}
	case *wire.WaitOver:
		if isLease := m.Outcome.Deadline != 0; isLease {
			d.markQueued(m)
		}
		code, body := translateOutcome(&m.Outcome, sc.link.endpoint)
		return clientcore.Response{
			Ref: m.Session, Seq: m.Seq, Code: code, Token: m.Outcome.Token, ClusterTime: m.Clock, Body: body,
		}
	case *wire.Revoked:
		d.c.leases.handleRevoked(m)
		return clientcore.Revoked{
			Ref:         m.Session,
			Token:       m.Token,
			Pending:     m.Pending,
			Grace:       m.Grace,
			ClusterTime: m.Clock,
			Body:        m,
		}
	case *wire.Nominated:
		d.handleNominated(m)
	case *wire.SuccessorReady:
		d.handleSuccessorReady(m)
	case *wire.SessionEnded:
		return clientcore.Response{Ref: m.Session, Code: clientcore.SessionUnknown, ClusterTime: m.Clock}
	case *wire.Throttle:
		if notify := d.c.onThrottle.Load(); notify != nil {
			(*notify)(m.Limit)
		}
		return clientcore.Throttle{Limit: m.Limit}
	case *wire.NoQuorum:
		return clientcore.NoQuorum{}
	}
	return nil
}

// publicID returns the public ID of a session. The private ID is known only to the client and the
// cluster.
func publicID(ref clientcore.Ref) SessionID { return SessionID(ref.Public()) }

// outcomeCodes maps outcome codes to core codes. Any other code is a rejection.
var outcomeCodes = map[wire.Code]clientcore.Code{
	wire.OK:             clientcore.Done,
	wire.Move:           clientcore.Done,
	wire.Granted:        clientcore.Granted,
	wire.Reentered:      clientcore.Granted,
	wire.Queued:         clientcore.Queued,
	wire.Held:           clientcore.NotAcquired,
	wire.Skipped:        clientcore.NotAcquired,
	wire.RunFailed:      clientcore.NotAcquired,
	wire.RunBlocked:     clientcore.NotAcquired,
	wire.RunUnfinished:  clientcore.NotAcquired,
	wire.PeriodOver:     clientcore.NotAcquired,
	wire.ClockAhead:     clientcore.NotAcquired,
	wire.JobTableFull:   clientcore.NotAcquired,
	wire.TimedOut:       clientcore.TimedOut,
	wire.Cancelled:      clientcore.Cancelled,
	wire.NotHeld:        clientcore.NotHeld,
	wire.SessionUnknown: clientcore.SessionUnknown,
	// WindowFull means that the request arrived before the acknowledgments that make space for it
	// in the request window.
	wire.WindowFull: clientcore.Retry,
}

// translateOutcome returns the core code for an outcome, and the value to deliver to the caller:
// either the outcome or an *Error.
func translateOutcome(out *wire.Outcome, endpoint string) (clientcore.Code, any) {
	if code, ok := outcomeCodes[out.Code]; ok {
		return code, out
	}
	e := &Error{Code: uint16(out.Code), Endpoint: endpoint, Known: true, Err: codeError(out.Code, "")}
	if out.Code == wire.Deadlock {
		e.Err = newDeadlockError(out.Cycle)
	}
	return clientcore.Rejected, e
}

// translateFailure returns the core code for a failure response. The code is Rejected only if the
// request had no effect and a retry would fail too.
//
// If the cluster is full, requests that add state fail instead of being retried, so that the caller
// sees the problem. Requests to open a session are still retried.
func translateFailure(request attempt, f *wire.Failure, endpoint string) (clientcore.Code, *Error) {
	e := failureError(f, endpoint)
	if addsState := request.isOriginal(); e.isPermanent() || (addsState && e.isClusterFull()) {
		return clientcore.Rejected, e
	}
	return clientcore.Retry, e
}

// keepAliveCodes maps keepalive results to core codes.
var keepAliveCodes = map[wire.KeepAliveResult]clientcore.Code{
	wire.Renewed: clientcore.Done, wire.NotRenewed: clientcore.Retry, wire.Ended: clientcore.SessionUnknown,
}

// respond passes the response to a to the core. It does nothing if a is zero.
func (d *driver) respond(
	now time.Duration,
	connID clientcore.ConnID,
	a attempt,
	code clientcore.Code,
	body any,
	r *wire.Reply,
	wait time.Duration,
) {
	switch request := a.message.(type) {
	case clientcore.OpenRequest:
		response := clientcore.OpenResponse{
			ID:          request.ID,
			Code:        code,
			Index:       r.Index,
			ClusterTime: r.Clock,
			Wait:        wait,
		}
		if code != clientcore.Done && code != clientcore.Retry {
			response.Code, response.Body = clientcore.Rejected, body
			d.rejection = callError(clientcore.Rejected, body)
			d.s.unusable.Store(true) // must be visible before the callers get the error
		}
		d.core.Receive(now, connID, response)
	case clientcore.CloseRequest:
		failed := code != clientcore.Done && code != clientcore.SessionUnknown
		d.core.Receive(now, connID, clientcore.CloseResponse{Ref: request.Ref, Failed: failed})
	}
	if a.call != nil {
		d.core.Receive(now, connID, clientcore.Response{
			Ref:         a.ref,
			Seq:         a.seq,
			Code:        code,
			Token:       r.Outcome.Token,
			ClusterTime: r.Clock,
			Wait:        wait,
			NoEffect:    a.isOriginal() && a.call.outstandingAttempts == 0,
			Body:        body,
		})
	}
}
