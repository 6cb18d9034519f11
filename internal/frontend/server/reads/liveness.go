package reads

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// leaseLiveness returns the liveness of a hold without a session at the given cluster time. For a
// hold with a session it returns the zero value, which fillLiveness replaces.
//
// A hold that remains only for its lock-delay or its minimum hold time has no client that could
// renew it. Its state is therefore unknown, and only ExpiresIn is set. A key without an expiry is
// the only lease whose ExpiresIn is 0.
func leaseLiveness(h locktable.Holder, clock time.Duration) wire.Liveness {
	if h.IsKey && h.Until == 0 {
		return wire.Liveness{State: locktypes.Leased, KeepAliveAge: max(clock-h.Since, 0)}
	}
	if h.Until == 0 {
		return wire.Liveness{}
	}
	l := wire.Liveness{ExpiresIn: max(h.Until-clock, time.Millisecond)}
	if h.IsKey && h.TTL > 0 {
		l.ExpiresIn = min(l.ExpiresIn, h.TTL) // the rest is a margin that may be trimmed
	}
	if h.Ended == locktable.NotEnded && h.Retained == locktable.NotEnded {
		l.State, l.KeepAliveAge = locktypes.Leased, max(clock-(h.Until-h.TTL), 0)
	}
	return l
}

// wantsLiveness reports whether a query requests liveness.
func wantsLiveness(m wire.Message) bool {
	switch req := m.(type) {
	case *wire.Get:
		return req.WithLiveness
	case *wire.List:
		return req.WithLiveness
	case *wire.GetSession:
		return req.WithLiveness
	case *wire.ListSessions:
		return req.WithLiveness
	}
	return false
}

// livenessTargets lists the sessions in a response, and for each the field that receives its
// liveness.
type livenessTargets struct {
	sessions []wire.Ref // private refs
	fields   []*wire.Liveness
}

// findLivenessTargets returns the targets of a response that was built from t. A response contains
// public refs, but the leader tracks sessions by their private refs.
func findLivenessTargets(t *locktable.Table, response wire.Message) (targets livenessTargets) {
	add := func(public wire.Ref, field *wire.Liveness) {
		if ref, ok := t.SessionAt(public.Index); ok {
			targets.sessions, targets.fields = append(targets.sessions, ref), append(targets.fields, field)
		}
	}
	switch m := response.(type) {
	case *wire.LockReply:
		for i := range m.Lock.Holders {
			add(m.Lock.Holders[i].Session, &m.Lock.Holders[i].Liveness)
		}
		for i := range m.Lock.Waiters {
			add(m.Lock.Waiters[i].Session, &m.Lock.Waiters[i].Liveness)
		}
	case *wire.ListReply:
		for i := range m.Locks {
			add(m.Locks[i].Session, &m.Locks[i].Liveness)
		}
	case *wire.SessionReply:
		for i := range m.Sessions {
			add(m.Sessions[i].Ref, &m.Sessions[i].Liveness)
		}
	}
	return targets
}

// fillLiveness sets the fields of targets with at most one request to the leader. They remain
// unknown if the leader does not respond. It blocks, so it must not be called within State.View.
func (s *Service) fillLiveness(ctx context.Context, targets livenessTargets) {
	if len(targets.sessions) == 0 {
		return
	}
	list := s.opts.Router.Liveness(ctx, targets.sessions)
	if len(list) != len(targets.fields) {
		return
	}
	for i, field := range targets.fields {
		*field = list[i]
	}
}
