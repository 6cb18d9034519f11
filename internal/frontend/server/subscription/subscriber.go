package subscription

import (
	"sync/atomic"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// maxLeaseTopics is the maximum number of leases to which one connection is subscribed. Lease
// events are best effort, so exceeding the limit is not an error.
const maxLeaseTopics = 1024

// Subscriber is a connection that receives events. It is safe for concurrent use.
type Subscriber struct {
	hub       *Hub
	stream    *conn.Stream
	principal *policy.Principal

	// newestBreak is the highest fencing token among the broken session holds that this client has
	// been notified of. See recordBreak.
	newestBreak atomic.Uint64

	// The fields below are guarded by hub.mu.
	topics      map[request.Topic]topicState
	leaseTopics int  // number of topics that are leases
	closed      bool // no new subscriptions are accepted
}

// topicState is the state of one topic on one connection.
type topicState struct {
	index  uint64 // log index that opened the session; 0 if it is unknown
	synced bool   // the earlier breaks of the session have been sent
}

// NewSubscriber returns the subscriber of a new connection.
func (h *Hub) NewSubscriber(stream *conn.Stream, principal *policy.Principal) *Subscriber {
	return &Subscriber{hub: h, stream: stream, principal: principal}
}

// Send adds a message to the urgent queue. Session events and keepalive responses both use that
// queue, which preserves their order.
func (s *Subscriber) Send(event wire.Message) {
	if err := s.stream.Send(event, true); err != nil {
		s.hub.logger.Error("failed to encode event", "type", event.Type().String(), "error", err)
	}
}

// Subscribe subscribes the connection to a topic. For a session, index is the log index that opened
// it, or 0 if that is unknown. The result is false if the connection is closed or has reached its
// subscription limit.
func (s *Subscriber) Subscribe(t request.Topic, index uint64) bool {
	subscribed, isNew := s.add(t, index)
	if isNew && t.Session != (wire.ID{}) {
		s.syncBreaks(t.Session)
	}
	return subscribed
}

// add subscribes s to a topic. It reports whether s is now subscribed, and whether the subscription
// is new.
func (s *Subscriber) add(t request.Topic, index uint64) (subscribed, isNew bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	sub, ok := s.topics[t]
	if ok {
		if index != 0 && index != sub.index {
			sub.index = index
			s.topics[t] = sub
		}
		return true, false
	}
	if s.closed || len(s.topics) >= h.maxTopics || (t.Token != 0 && s.leaseTopics >= maxLeaseTopics) {
		return false, false
	}
	if t.Token != 0 {
		s.leaseTopics++
	}
	if s.topics == nil {
		s.topics = make(map[request.Topic]topicState, 1)
	}
	s.topics[t] = topicState{index: index}
	subs := h.clients[t]
	if subs.first == nil {
		subs.first = s
	} else {
		subs.others = append(subs.others, s)
	}
	h.clients[t] = subs
	h.inUse.Store(true)
	return true, true
}

// Unsubscribe ends the subscription of s to a topic, if there is one.
func (s *Subscriber) Unsubscribe(t request.Topic) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unsubscribeLocked(s, t)
}

// Close ends all subscriptions of a closed connection. It returns the connection's sessions in two
// lists: those that have no other subscriber, and those that still have one.
func (s *Subscriber) Close() (unsubscribed, stillSubscribed []session.Ref) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for t, sub := range s.topics {
		h.removeSubscriberLocked(s, t)
		ref := session.Ref{ID: t.Session, Index: sub.index}
		switch _, hasOthers := h.clients[t]; {
		case sub.index == 0:
		case hasOthers:
			stillSubscribed = append(stillSubscribed, ref)
		default:
			unsubscribed = append(unsubscribed, ref)
		}
	}
	s.topics, s.closed = nil, true
	return unsubscribed, stillSubscribed
}

// HasTopics reports whether s has any subscriptions.
func (s *Subscriber) HasTopics() bool {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(s.topics) > 0
}

// Sessions returns the IDs of the sessions to which s is subscribed.
func (s *Subscriber) Sessions() (ids []wire.ID) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for t := range s.topics {
		if t.Token == 0 {
			ids = append(ids, t.Session)
		}
	}
	return ids
}
