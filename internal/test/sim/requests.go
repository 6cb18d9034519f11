package sim

import (
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// commandOf translates a request of a session, as the front of a node does.
func commandOf(r clientcore.Request) locktable.Command {
	head := locktable.Request{Session: sessionLife(r.Life), Seq: r.Seq, Acked: r.Acked, Seen: r.Seen}
	job, _ := r.Op.Body.(job)
	switch r.Op.Kind {
	case clientcore.OpAcquire, clientcore.OpTry:
		wait := r.Op.Wait
		if r.Op.Kind == clientcore.OpTry {
			wait = 0
		} else if wait == 0 {
			wait = locktable.Forever
		}
		return &locktable.Acquire{
			Request: head, Names: job.names, Mode: job.mode, Limit: job.limit, Wait: wait, Owner: job.owner, Delay: job.delay,
			Value: job.value, LeaseID: job.leaseID, LeaseTTL: job.lease, Priority: job.priority, Parent: job.parent,
			MinHold: job.minHold,
		}
	case clientcore.OpRelease:
		return &locktable.Release{Request: head, Name: job.names[0], Token: r.Op.Token}
	case clientcore.OpCancel:
		return &locktable.Cancel{Request: head, Target: r.Op.Target, Name: job.names[0]}
	default:
		if job.nominate {
			return &locktable.Nominate{Request: head, Name: job.names[0], Token: job.token}
		}
		return &locktable.SetValue{Request: head, Name: job.names[0], Token: job.token, Value: job.value}
	}
}

// answer translates the outcome of a request of a session, as the client does.
func (w *world) answer(life session.Life, seq uint64, r locktable.Reply) clientcore.Answer {
	return clientcore.Answer{Life: clientLife(life), Seq: seq, Code: w.code(r.Code), Token: r.Token}
}

// code translates an outcome. Two of them no client of ours may ever see.
func (w *world) code(c locktable.Code) clientcore.Code {
	switch c { //nolint:exhaustive // what is not named is a refusal
	case locktable.OK:
		return clientcore.Done
	case locktable.Granted, locktable.Reentered:
		return clientcore.Granted
	case locktable.Queued:
		return clientcore.Queued
	case locktable.Held:
		return clientcore.NotAcquired
	case locktable.TimedOut:
		return clientcore.TimedOut
	case locktable.Cancelled:
		return clientcore.Cancelled
	case locktable.NotHeld:
		return clientcore.NotHeld
	case locktable.SessionUnknown:
		return clientcore.SessionUnknown
	case locktable.Deadlock:
		w.hit("deadlock")
	case locktable.WindowFull, locktable.Invalid:
		w.fail("a request is answered with %v", c)
	}
	return clientcore.Refused
}
