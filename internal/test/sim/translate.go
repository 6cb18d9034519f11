package sim

import (
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// commandOf converts a session request to a lock table command, as a node's client port does.
func commandOf(r clientcore.Request) locktable.Command {
	header := locktable.Request{Session: sessionRef(r.Ref), Seq: r.Seq, Acked: r.Acked, Seen: r.Seen}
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
			Request:  header,
			Names:    job.names,
			Mode:     job.mode,
			Limit:    job.limit,
			Wait:     wait,
			Owner:    job.owner,
			Delay:    job.delay,
			Value:    job.value,
			LeaseID:  job.leaseID,
			LeaseTTL: job.leaseTTL,
			Priority: job.priority,
			Parent:   job.parent,
			MinHold:  job.minHold,
		}
	case clientcore.OpRelease:
		return &locktable.Release{Request: header, Name: job.names[0], Token: r.Op.Token}
	case clientcore.OpCancel:
		return &locktable.Cancel{Request: header, Target: r.Op.Target, Name: job.names[0]}
	default:
		if job.keys != nil {
			return &locktable.UpdateKeys{Request: header, Keys: job.keys}
		}
		if job.nominate {
			return &locktable.Nominate{Request: header, Name: job.names[0], Token: job.token}
		}
		return &locktable.SetValue{Request: header, Name: job.names[0], Token: job.token, Value: job.value}
	}
}

// toResponse converts the lock table's reply to a client response, as the Go client does.
func (env *environment) toResponse(ref session.Ref, seq uint64, r locktable.Reply) clientcore.Response {
	return clientcore.Response{Ref: clientRef(ref), Seq: seq, Code: env.toClientCode(r.Code), Token: r.Token, Body: r}
}

// toClientCode converts a lock table result code to a client code. It fails the run for WindowFull
// and Invalid, which a correct client never receives.
func (env *environment) toClientCode(c locktable.Code) clientcore.Code {
	switch c { //nolint:exhaustive // all other codes are rejections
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
		env.countEvent("deadlock")
	case locktable.WindowFull, locktable.Invalid:
		env.fail("unexpected result code %v", c)
	}
	return clientcore.Rejected
}
