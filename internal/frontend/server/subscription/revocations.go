package subscription

import (
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// This file ensures that a client learns that an operator broke one of its holds before its next
// keepalive is confirmed. If a break was applied at or before the keepalive's read index, it is
// queued on the connection before the keepalive response. Three rules guarantee this order:
//
//   - A subscribed connection receives each break when its entry is applied.
//   - A new subscription first receives the pending breaks and the recent revocations, and is then
//     marked as synced. Only synced subscriptions receive keepalive confirmations.
//   - Installing a snapshot closes every subscribed connection.

// breakMessages returns the messages for the recent revocations and the pending breaks of a session.
// If token is nonzero, it returns only the messages for the hold with that token.
func breakMessages(t *locktable.Table, id wire.ID, token uint64) (messages []*wire.Revoked) {
	index, _ := t.Index()
	for r := range t.Revocations(id) {
		if token == 0 || r.Token == token {
			messages = append(messages, &wire.Revoked{
				Session:   r.Session,
				Name:      r.Name,
				Token:     r.Token,
				EndReason: locktable.Broken,
				Index:     r.Index,
				Clock:     t.Clock(),

				Operator: r.By, Reason: r.Reason, OperatorAccount: r.Account,
			})
		}
	}
	if token == 0 {
		for b := range t.BrokenOf(id) {
			messages = append(messages, pendingBreakEvent(b.Session, b.Name, b.Token, b.BreakMark, index, t.Clock()))
		}
	} else if b, ok := t.BrokenHold(token); ok {
		messages = append(messages, pendingBreakEvent(b.Session, b.Name, b.Token, b.BreakMark, index, t.Clock()))
	}
	return messages
}

// syncBreaks sends a new subscriber the breaks of a session, which the client may have missed on
// another connection, and marks the subscription as synced.
func (s *Subscriber) syncBreaks(id wire.ID) {
	s.hub.state.View(func(t *locktable.Table) {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		sub, ok := s.topics[request.Topic{Session: id}]
		if !ok {
			return
		}
		for _, m := range breakMessages(t, id, 0) {
			s.recordBreak(m.Token)
			s.Send(m)
		}
		sub.synced = true
		s.topics[request.Topic{Session: id}] = sub
	})
}

// SendKeepAliveResponse sends a keepalive response, and unsubscribes from a session that has ended.
// It drops a Renewed response if the connection is no longer subscribed to the session, or not yet
// synced, because the client may have missed a break. The client's next keepalive then subscribes
// the connection again.
func (s *Subscriber) SendKeepAliveResponse(resp *wire.KeepAliveResponse) {
	if resp.Result == wire.Renewed && !s.isSynced(resp.Session.ID) {
		return
	}
	s.Send(resp)
	if resp.Result == wire.Ended {
		s.Unsubscribe(request.Topic{Session: resp.Session.ID})
	}
}

// isSynced reports whether s has been sent every break of the session that this node has applied.
func (s *Subscriber) isSynced(id wire.ID) bool {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return s.topics[request.Topic{Session: id}].synced
}

// HasBreaks reports whether s has been sent the break of a session hold. If so, SendGrant may read
// the lock table.
func (s *Subscriber) HasBreaks() bool { return s.newestBreak.Load() != 0 }

// SendGrant sends the response that grants a session hold. The hold may already be broken, because
// the request was a retry or the response was slow. In that case the break is sent twice. It is
// sent before the response, so that the client never reports the hold as valid. It is sent again
// after the response, because some clients ignore the revocation of a token that they have not
// received yet.
//
// The response uses the urgent queue so that a later revocation cannot overtake it.
func (s *Subscriber) SendGrant(id wire.ID, r *wire.Reply) {
	s.resendBreak(id, r.Outcome.Token)
	s.Send(r)
	s.resendBreak(id, r.Outcome.Token)
}

// recordBreak updates newestBreak. It must be called before the break of a session hold is queued,
// with hub.mu held.
func (s *Subscriber) recordBreak(token uint64) { s.newestBreak.Store(max(s.newestBreak.Load(), token)) }

// resendBreak notifies the client again if the hold with the given token is broken. A hold whose
// token is above newestBreak cannot have been broken, so resendBreak returns early for new grants
// and does not search the session's revocations.
func (s *Subscriber) resendBreak(id wire.ID, token uint64) {
	if token > s.newestBreak.Load() {
		return
	}
	s.hub.state.View(func(t *locktable.Table) {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		for _, m := range breakMessages(t, id, token) {
			s.Send(m)
		}
	})
}
