package server

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// leasesMost is how many leases a connection can name: nobody may rely on being told of more, or of any.
const leasesMost = 1024

// topic is something that connections are told of: a session, by its id, as its index is not known when an Open is passed on, or
// a lease, by its token.
type topic struct {
	session wire.ID
	token   uint64
}

// subscriptions knows which connections named what. A connection is in it before its command is passed on: whatever that brings about
// is applied here later.
type subscriptions struct {
	most int // topics of one connection

	mu      sync.Mutex // guards the fields below, and topics of every client
	clients map[topic]subscribers
	local   localRevocations
}

// subscription is the state of one topic on one connection.
type subscription struct {
	index  uint64 // of the session's life; zero if it is unknown
	synced bool   // the earlier breaks of the session have been sent
}

// subscribers are the connections that named a topic: hardly ever more than one.
type subscribers struct {
	first *client
	more  []*client
}

func (s subscribers) each(f func(*client)) {
	if s.first != nil {
		f(s.first)
	}
	for _, c := range s.more {
		f(c)
	}
}

func (s subscribers) without(c *client) subscribers {
	kept := subscribers{}
	s.each(func(other *client) {
		switch {
		case other == c:
		case kept.first == nil:
			kept.first = other
		default:
			kept.more = append(kept.more, other)
		}
	})
	return kept
}

func newSubscriptions(most int) *subscriptions {
	return &subscriptions{most: most, clients: make(map[topic]subscribers)}
}

// subscribe notes that the connection named a topic, and the index of the life if it is known. It reports false if the connection has
// named as many as it may.
func (c *client) subscribe(t topic, index uint64) bool {
	named, fresh := c.server.subscriptions.add(c, t, index)
	if fresh && t.session != (wire.ID{}) {
		c.tellBreaks(t.session)
	}
	return named
}

// add notes that the connection named a topic, and reports whether that is new.
func (s *subscriptions) add(c *client, t topic, index uint64) (named, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, ok := c.topics[t]
	if ok {
		if index != 0 && index != known.index {
			known.index = index
			c.topics[t] = known
		}
		return true, false
	}
	if c.gone || len(c.topics) >= s.most || t.token != 0 && c.leases >= leasesMost {
		return false, false
	}
	if t.token != 0 {
		c.leases++
	}
	if c.topics == nil {
		c.topics = make(map[topic]subscription, 1)
	}
	c.topics[t] = subscription{index: index}
	l := s.clients[t]
	if l.first == nil {
		l.first = c
	} else {
		l.more = append(l.more, c)
	}
	s.clients[t] = l
	return true, true
}

// unsubscribe forgets that the connection named a topic.
func (s *subscriptions) unsubscribe(c *client, t topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(c, t)
}

// drop forgets that the connection named a topic; the caller holds mu.
func (s *subscriptions) drop(c *client, t topic) {
	if _, ok := c.topics[t]; !ok {
		return
	}
	delete(c.topics, t)
	s.remove(c, t)
	if t.token != 0 {
		c.leases--
	}
}

// remove takes a connection out of a topic; the caller holds mu.
func (s *subscriptions) remove(c *client, t topic) {
	if l := s.clients[t].without(c); l.first != nil {
		s.clients[t] = l
	} else {
		delete(s.clients, t)
	}
}

// close forgets a connection, and returns the lives that were named on it, those apart that other connections have named too.
func (s *subscriptions) close(c *client) (alone, shared []session.Life) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, sub := range c.topics {
		s.remove(c, t)
		life := session.Life{ID: t.session, Index: sub.index}
		switch _, others := s.clients[t]; {
		case sub.index == 0:
		case others:
			shared = append(shared, life)
		default:
			alone = append(alone, life)
		}
	}
	c.topics, c.gone = nil, true
	return alone, shared
}

// names reports whether the connection has named anything.
func (s *subscriptions) names(c *client) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(c.topics) > 0
}

// sessions returns the sessions that the connection has named.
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

// publish passes on what an entry did. It is called for every entry, in the order of the log.
func (s *subscriptions) publish(applied replica.Applied) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.local.record(applied)
	if len(s.clients) == 0 {
		return
	}
	for i := range applied.Effects {
		e := &applied.Effects[i]
		t, told := topicOf(e)
		l := s.clients[t]
		if !told || l.first == nil {
			continue
		}
		if e.Kind != locktable.Revoked || e.How != locktable.Released { // who released a lease knows
			event := eventOf(applied, e)
			l.each(func(c *client) {
				if t.token == 0 && event.Type() == wire.TypeRevoked {
					c.noteBreak(e.Token)
				}
				if t.token == 0 || c.sees(e.Name) { // anybody can guess a token
					c.tell(event)
				}
			})
		}
		if e.Kind == locktable.WaitOver && l.first.server.o.Events.Audit != nil {
			l.first.auditWait(applied, e)
		}
		if e.Kind == locktable.Ended {
			l.each(func(c *client) { s.ended(c, t, e.Session.Index) })
		}
	}
	for i := range applied.Effects { // of a lease with several names each was told
		if t, told := topicOf(&applied.Effects[i]); told && t.token != 0 && applied.Effects[i].Kind == locktable.Revoked {
			s.clients[t].each(func(c *client) { s.drop(c, t) })
		}
	}
}

// breaking returns the message for a pending break. A client that does not support grace periods
// treats it as the end of the hold.
func breaking(
	life session.Life, name string, token uint64, b locktable.BreakMark, index uint64, clock time.Duration,
) *wire.Revoked {
	return &wire.Revoked{
		Life: life, Name: name, Token: token, How: locktable.Broken, Index: index, Clock: clock,
		Pending: true, Grace: max(b.At+b.Grace-clock, 0), By: b.By, Reason: b.Reason,
	}
}

// ended forgets a session that has ended, unless another life of its id was named since.
func (s *subscriptions) ended(c *client, t topic, index uint64) {
	if known := c.topics[t].index; known == index || known == 0 {
		delete(c.topics, t)
		s.remove(c, t)
	}
}

// topicOf returns whom an effect concerns; told is false if it is nothing to clients.
func topicOf(e *locktable.Effect) (t topic, told bool) {
	switch e.Kind {
	case locktable.Revoked, locktable.Breaking:
		if e.Session == (session.Life{}) {
			return topic{token: e.Token}, true
		}
	case locktable.Ended, locktable.WaitOver, locktable.Nominated, locktable.SuccessorReady:
	default:
		return topic{}, false
	}
	return topic{session: e.Session.ID}, true
}

// eventOf returns the message about an effect that has a topic.
func eventOf(applied replica.Applied, e *locktable.Effect) wire.Message {
	life, index, clock := e.Session, uint64(applied.Index), applied.Table.Clock()
	switch e.Kind {
	case locktable.WaitOver:
		return &wire.WaitOver{Life: life, Seq: e.Seq, Index: index, Clock: clock, Outcome: outcomeOf(e.Reply)}
	case locktable.Revoked:
		return &wire.Revoked{Life: life, Name: e.Name, Token: e.Token, How: e.How, Index: index, Clock: clock}
	case locktable.Breaking:
		b, _ := applied.Table.BreakOf(e.Name, e.Token)
		return breaking(life, e.Name, e.Token, b, index, clock)
	case locktable.Nominated:
		return &wire.Nominated{Life: life, Seq: e.Seq, Name: e.Name, Index: index, Clock: clock}
	case locktable.SuccessorReady:
		return &wire.SuccessorReady{Life: life, Name: e.Name, Token: e.Token, Index: index, Clock: clock}
	default:
		return &wire.SessionEnded{Life: life, How: e.How, Index: index, Clock: clock}
	}
}
