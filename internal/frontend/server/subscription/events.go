package subscription

import (
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/session"
)

// effectTopic returns the topic of an effect. If clients are not notified of the effect, ok is
// false.
func effectTopic(e *locktable.Effect) (t request.Topic, ok bool) {
	switch e.Kind {
	case locktable.Revoked, locktable.Breaking:
		if e.Session == (session.Ref{}) {
			return request.Topic{Token: e.Token}, true
		}
	case locktable.Ended, locktable.WaitEnded, locktable.Nominated, locktable.SuccessorReady:
	default:
		return request.Topic{}, false
	}
	return request.Topic{Session: e.Session.ID}, true
}

// effectEvent returns the message for an effect that has a topic.
func effectEvent(applied replica.Applied, e *locktable.Effect, blockers *blockers) wire.Message {
	ref := e.Session
	index := uint64(applied.Index)
	clock := applied.Table.Clock()
	switch e.Kind {
	case locktable.WaitEnded:
		outcome := request.ToWireOutcome(e.Reply)
		outcome.BlockedBy = blockers.of(applied.Table, e)
		if request.NamesHolder(e.Reply.Code) {
			outcome.Holder = holderAgainstWait(applied, e)
		}
		return &wire.WaitOver{Session: ref, Seq: e.Seq, Index: index, Clock: clock, Outcome: outcome}
	case locktable.Revoked:
		b := endingBreak(applied, e)
		return &wire.Revoked{
			Session: ref, Name: e.Name, Token: e.Token, EndReason: e.How, Index: index, Clock: clock,
			Operator: b.By, Reason: b.Reason, OperatorAccount: b.Account,
		}
	case locktable.Breaking:
		b, _ := applied.Table.BreakOf(e.Name, e.Token)
		return pendingBreakEvent(ref, e.Name, e.Token, b, index, clock)
	case locktable.Nominated:
		return &wire.Nominated{Session: ref, Seq: e.Seq, Name: e.Name, Index: index, Clock: clock}
	case locktable.SuccessorReady:
		return &wire.SuccessorReady{Session: ref, Name: e.Name, Token: e.Token, Index: index, Clock: clock}
	default:
		return &wire.SessionEnded{Session: ref, EndReason: e.How, Index: index, Clock: clock}
	}
}

// pendingBreakEvent returns the message for a pending break. A client that does not support grace
// periods treats it as the end of the hold.
func pendingBreakEvent(
	ref session.Ref, name string, token uint64, b locktable.BreakMark, index uint64, clock time.Duration,
) *wire.Revoked {
	return &wire.Revoked{
		Session: ref, Name: name, Token: token, EndReason: locktable.Broken, Index: index, Clock: clock,
		Pending: true, Grace: max(b.At+b.Grace-clock, 0), Operator: b.By, Reason: b.Reason,
		OperatorAccount: b.Account,
	}
}

// endingBreak returns the break of the hold that a Revoked effect has ended, or the zero value if
// the hold was not broken.
func endingBreak(applied replica.Applied, e *locktable.Effect) locktable.BreakMark {
	if e.How != locktable.Broken {
		return locktable.BreakMark{}
	}
	for i := range applied.Events {
		if event := &applied.Events[i]; event.Token == e.Token && event.Broken != nil {
			return *event.Broken
		}
	}
	return locktable.BreakMark{}
}

// holderAgainstWait returns the identity of a holder that conflicts with a failed wait, or "".
func holderAgainstWait(applied replica.Applied, e *locktable.Effect) string {
	for i := range applied.Events {
		event := &applied.Events[i]
		if event.Kind != locktable.WaitFailed || event.Session != e.Session || event.Seq != e.Seq {
			continue
		}
		if identity := request.ConflictingHolder(applied.Table, event.Name, event.Mode); identity != "" {
			return identity
		}
	}
	return ""
}
