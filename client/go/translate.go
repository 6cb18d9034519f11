package client

import (
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// toWire returns the message of the core as it is sent under an id.
func (d *driver) toWire(msg clientcore.Message, id uint64) wire.Message {
	switch msg := msg.(type) {
	case clientcore.OpenRequest:
		return &wire.Open{ID: id, Session: msg.ID, TTL: msg.TTL, Grace: msg.Grace, Metadata: d.metadata}
	case clientcore.CloseRequest:
		return &wire.Close{ID: id, Life: msg.Life}
	case clientcore.KeepAlive:
		return &wire.KeepAlive{Life: msg.Life, Number: msg.Number}
	case clientcore.Request:
		return d.command(msg, id)
	default:
		return nil // the core sends nothing else
	}
}

// command returns a command of a session, to be written before the next one is asked for.
func (d *driver) command(r clientcore.Request, id uint64) wire.Message {
	q := callOf(r)
	head := wire.Request{Life: r.Life, Seq: r.Seq, Acked: r.Acked, Seen: r.Seen}
	switch r.Op.Kind {
	case clientcore.OpAcquire, clientcore.OpTry:
		q.acquire.ID, q.acquire.Request, q.acquire.Wait = id, head, waitOf(r.Op)
		return q.acquire
	case clientcore.OpRelease:
		d.draft = wire.Release{ID: id, Trace: q.acquire.Trace, Request: head, Name: q.name, Token: r.Op.Token}
		return &d.draft
	case clientcore.OpCancel:
		return &wire.Cancel{ID: id, Trace: q.acquire.Trace, Request: head, Target: r.Op.Target, Name: q.name}
	default:
		return q.change(id, head)
	}
}

func waitOf(op clientcore.Op) time.Duration {
	switch {
	case op.Kind == clientcore.OpTry:
		return 0
	case op.Wait == 0:
		return wire.Forever
	default:
		return op.Wait
	}
}

// publicID returns the id by which everybody may know a session. Its own id is a secret of the client and the cluster.
func publicID(l clientcore.Life) SessionID { return SessionID(l.Public()) }

// outcomes are the codes of the log in the words of the core. What is not named is a refusal.
var outcomes = map[wire.Code]clientcore.Code{
	wire.OK:             clientcore.Done,
	wire.Granted:        clientcore.Granted,
	wire.Reentered:      clientcore.Granted,
	wire.Queued:         clientcore.Queued,
	wire.Held:           clientcore.NotAcquired,
	wire.TimedOut:       clientcore.TimedOut,
	wire.Cancelled:      clientcore.Cancelled,
	wire.NotHeld:        clientcore.NotHeld,
	wire.SessionUnknown: clientcore.SessionUnknown,
	wire.WindowFull:     clientcore.Retry, // it overtook those that make room for it
}

// verdict returns what an outcome means to the core, and what the caller is to be told: the outcome or an *Error.
func verdict(out *wire.Outcome, endpoint string) (clientcore.Code, any) {
	if code, ok := outcomes[out.Code]; ok {
		return code, out
	}
	e := &Error{Code: uint16(out.Code), Endpoint: endpoint, Known: true, Err: told(out.Code, "")}
	if out.Code == wire.Deadlock {
		e.Err = deadlockOf(out.Cycle)
	}
	return clientcore.Refused, e
}

// judge returns what a failure of a request means to the core: only what had no effect, and would not fare better, is a refusal.
// A full cluster is one to who asks for more: he should hear of it, rather than wait until somebody else has. A session goes on asking.
func judge(asked clientcore.Message, f *wire.Failure, endpoint string) (clientcore.Code, *Error) {
	e := failure(f, endpoint)
	r, ok := asked.(clientcore.Request)
	grows := ok && (r.Op.Kind == clientcore.OpAcquire || r.Op.Kind == clientcore.OpTry || r.Op.Kind == clientcore.OpOther)
	if e.final() || grows && e.full() {
		return clientcore.Refused, e
	}
	return clientcore.Retry, e
}

// keepAliveVerdicts are the verdicts in the words of the core.
var keepAliveVerdicts = map[wire.Verdict]clientcore.Code{
	wire.Renewed: clientcore.Done, wire.NotRenewed: clientcore.Retry, wire.Ended: clientcore.SessionUnknown,
}

// replied returns what an answer to a message of the core tells it, nil if that is nothing.
func replied(asked clientcore.Message, code clientcore.Code, body any, r *wire.Reply, wait time.Duration) clientcore.Message {
	switch asked := asked.(type) {
	case clientcore.OpenRequest:
		a := clientcore.OpenAnswer{ID: asked.ID, Code: code, Index: r.Index, Cluster: r.Clock, Wait: wait}
		if code != clientcore.Done && code != clientcore.Retry {
			a.Code, a.Body = clientcore.Refused, body
		}
		return a
	case clientcore.CloseRequest:
		if code == clientcore.Done || code == clientcore.SessionUnknown {
			return clientcore.CloseAnswer{Life: asked.Life}
		}
		return nil // it is repeated
	case clientcore.Request:
		return clientcore.Answer{
			Life: asked.Life, Seq: asked.Seq, Code: code, Token: r.Outcome.Token, Cluster: r.Clock, Wait: wait, Body: body,
		}
	default:
		return nil
	}
}
