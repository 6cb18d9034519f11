package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/session"
)

// maxLeaseTopics is the maximum number of leases to which one connection is subscribed. Lease
// events are best effort, so exceeding the limit is not an error.
const maxLeaseTopics = 1024

// topic is a session or a lease whose events a connection can subscribe to. A lease is identified
// by its token. A session is identified by its ID rather than its full ref, because the log index
// in the ref is not known yet when the Open is submitted.
type topic struct {
	session wire.ID
	token   uint64
}

// subscriptions maps topics to the connections that receive their events. A connection subscribes
// before its command is submitted, so it cannot miss the events of that command.
type subscriptions struct {
	maxTopics int         // limit per connection
	inUse     atomic.Bool // clients is not empty; written with mu held

	mu           sync.Mutex // guards the fields below, and the topics of every client
	clients      map[topic]subscribers
	brokenLeases brokenLeases
}

// subscription is the state of one topic on one connection.
type subscription struct {
	index  uint64 // log index that opened the session; 0 if it is unknown
	synced bool   // the earlier breaks of the session have been sent
}

// subscribers is the set of connections that are subscribed to a topic. It is optimized for the
// common case of one connection.
type subscribers struct {
	first  *client
	others []*client
}

func (s subscribers) forEach(f func(*client)) {
	if s.first != nil {
		f(s.first)
	}
	for _, c := range s.others {
		f(c)
	}
}

func (s subscribers) without(c *client) subscribers {
	remaining := subscribers{}
	s.forEach(func(other *client) {
		switch {
		case other == c:
		case remaining.first == nil:
			remaining.first = other
		default:
			remaining.others = append(remaining.others, other)
		}
	})
	return remaining
}

func newSubscriptions(maxTopics int) *subscriptions {
	return &subscriptions{maxTopics: maxTopics, clients: make(map[topic]subscribers)}
}

// subscribe subscribes the connection to a topic. For a session, index is the log index that opened
// it, or 0 if that is unknown. The result is false if the connection is closed or has reached its
// subscription limit.
func (c *client) subscribe(t topic, index uint64) bool {
	subscribed, isNew := c.server.subscriptions.add(c, t, index)
	if isNew && t.session != (wire.ID{}) {
		c.syncBreaks(t.session)
	}
	return subscribed
}

// add subscribes c to a topic. It reports whether c is now subscribed, and whether the subscription
// is new.
func (s *subscriptions) add(c *client, t topic, index uint64) (subscribed, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub, ok := c.topics[t]
	if ok {
		if index != 0 && index != sub.index {
			sub.index = index
			c.topics[t] = sub
		}
		return true, false
	}
	if c.subscriptionsClosed || len(c.topics) >= s.maxTopics || (t.token != 0 && c.leaseTopics >= maxLeaseTopics) {
		return false, false
	}
	if t.token != 0 {
		c.leaseTopics++
	}
	if c.topics == nil {
		c.topics = make(map[topic]subscription, 1)
	}
	c.topics[t] = subscription{index: index}
	subs := s.clients[t]
	if subs.first == nil {
		subs.first = c
	} else {
		subs.others = append(subs.others, c)
	}
	s.clients[t] = subs
	s.inUse.Store(true)
	return true, true
}

// unsubscribe ends the subscription of c to a topic, if there is one.
func (s *subscriptions) unsubscribe(c *client, t topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsubscribeLocked(c, t)
}

// unsubscribeLocked is like unsubscribe, but the caller holds mu.
func (s *subscriptions) unsubscribeLocked(c *client, t topic) {
	if _, ok := c.topics[t]; !ok {
		return
	}
	delete(c.topics, t)
	s.removeSubscriberLocked(c, t)
	if t.token != 0 {
		c.leaseTopics--
	}
}

// removeSubscriberLocked removes c from the subscribers of a topic. It does not update c.topics.
func (s *subscriptions) removeSubscriberLocked(c *client, t topic) {
	if subs := s.clients[t].without(c); subs.first != nil {
		s.clients[t] = subs
	} else {
		delete(s.clients, t)
		s.inUse.Store(len(s.clients) > 0)
	}
}

// unsubscribeAll ends all subscriptions of a closed connection. It returns the connection's
// sessions in two lists: those that have no other subscriber, and those that still have one.
func (s *subscriptions) unsubscribeAll(c *client) (unsubscribed, stillSubscribed []session.Ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, sub := range c.topics {
		s.removeSubscriberLocked(c, t)
		ref := session.Ref{ID: t.session, Index: sub.index}
		switch _, hasOthers := s.clients[t]; {
		case sub.index == 0:
		case hasOthers:
			stillSubscribed = append(stillSubscribed, ref)
		default:
			unsubscribed = append(unsubscribed, ref)
		}
	}
	c.topics, c.subscriptionsClosed = nil, true
	return unsubscribed, stillSubscribed
}

// hasTopics reports whether c has any subscriptions.
func (s *subscriptions) hasTopics(c *client) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(c.topics) > 0
}

// sessions returns the IDs of the sessions to which c is subscribed.
func (s *subscriptions) sessions(c *client) (ids []wire.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := range c.topics {
		if t.token == 0 {
			ids = append(ids, t.session)
		}
	}
	return ids
}

// publish sends the effects of an entry to their subscribers. Entries must be published in log
// order.
func (s *subscriptions) publish(applied replica.Applied, blockers *blockers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.brokenLeases.record(applied)
	if len(s.clients) == 0 {
		return
	}
	for i := range applied.Effects {
		e := &applied.Effects[i]
		t, ok := effectTopic(e)
		subs := s.clients[t]
		if !ok || subs.first == nil {
			continue
		}
		// Releasing a lease produces no event, because the holder requested it.
		if e.Kind != locktable.Revoked || e.How != locktable.Released {
			event := effectEvent(applied, e, blockers)
			subs.forEach(func(c *client) {
				if t.token == 0 && event.Type() == wire.TypeRevoked {
					c.recordBreak(e.Token)
				}
				if t.token == 0 || c.canSee(e.Name) { // tokens are guessable, so check access
					c.sendUrgent(event)
				}
			})
		}
		if e.Kind == locktable.WaitEnded && subs.first.server.opts.Events.Audit != nil {
			subs.first.auditWait(applied, e)
		}
		if e.Kind == locktable.Ended {
			subs.forEach(func(c *client) { s.endSessionLocked(c, t, e.Session.Index) })
		}
	}
	// Unsubscribe from ended leases in a second pass, because a lease of several locks has one
	// effect per lock and all of them must be sent.
	for i := range applied.Effects {
		if t, ok := effectTopic(&applied.Effects[i]); ok && t.token != 0 &&
			applied.Effects[i].Kind == locktable.Revoked {
			s.clients[t].forEach(func(c *client) { s.unsubscribeLocked(c, t) })
		}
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

// endSessionLocked unsubscribes c from a session that has ended. It keeps the subscription if c now
// uses a different session with the same ID, that is, one opened at another log index.
func (s *subscriptions) endSessionLocked(c *client, t topic, index uint64) {
	if subscribedIndex := c.topics[t].index; subscribedIndex == index || subscribedIndex == 0 {
		delete(c.topics, t)
		s.removeSubscriberLocked(c, t)
	}
}

// effectTopic returns the topic of an effect. If clients are not notified of the effect, ok is
// false.
func effectTopic(e *locktable.Effect) (t topic, ok bool) {
	switch e.Kind {
	case locktable.Revoked, locktable.Breaking:
		if e.Session == (session.Ref{}) {
			return topic{token: e.Token}, true
		}
	case locktable.Ended, locktable.WaitEnded, locktable.Nominated, locktable.SuccessorReady:
	default:
		return topic{}, false
	}
	return topic{session: e.Session.ID}, true
}

// effectEvent returns the message for an effect that has a topic.
func effectEvent(applied replica.Applied, e *locktable.Effect, blockers *blockers) wire.Message {
	ref := e.Session
	index := uint64(applied.Index)
	clock := applied.Table.Clock()
	switch e.Kind {
	case locktable.WaitEnded:
		outcome := toWireOutcome(e.Reply)
		outcome.BlockedBy = blockers.of(applied.Table, e)
		if namesHolder(e.Reply.Code) {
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
