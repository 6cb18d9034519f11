package subscription

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
)

// Hub maps topics to the connections that receive their events. It is safe for concurrent use,
// except that only the goroutine that applies entries may call Publish and Reset.
type Hub struct {
	state     local.State
	logger    *slog.Logger
	maxTopics int         // limit per connection
	inUse     atomic.Bool // clients is not empty; written with mu held
	blockers  blockers

	mu           sync.Mutex // guards the fields below, and the topics of every subscriber
	clients      map[request.Topic]subscribers
	brokenLeases brokenLeases
}

// NewHub returns a hub that allows maxTopics subscriptions per connection.
func NewHub(state local.State, maxTopics int, logger *slog.Logger) *Hub {
	return &Hub{state: state, logger: logger, maxTopics: maxTopics, clients: make(map[request.Topic]subscribers)}
}

// InUse reports whether any connection has a subscription. It acquires no mutex.
func (h *Hub) InUse() bool { return h.inUse.Load() }

// Reset discards the traced waits after a snapshot has skipped entries.
func (h *Hub) Reset() { h.blockers = blockers{} }

// Publish sends the effects of an entry to their subscribers. It must be called for every entry, in
// log order. It does not block.
func (h *Hub) Publish(a replica.Applied) {
	h.blockers.record(a)
	if len(a.Effects) > 0 {
		h.publishEffects(a)
	}
	h.blockers.forget(a)
}

func (h *Hub) publishEffects(applied replica.Applied) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.brokenLeases.record(applied)
	if len(h.clients) == 0 {
		return
	}
	for i := range applied.Effects {
		e := &applied.Effects[i]
		t, ok := effectTopic(e)
		subs := h.clients[t]
		if !ok || subs.first == nil {
			continue
		}
		// Releasing a lease produces no event, because the holder requested it.
		if e.Kind != locktable.Revoked || e.How != locktable.Released {
			event := effectEvent(applied, e, &h.blockers)
			subs.forEach(func(s *Subscriber) {
				if t.Token == 0 && event.Type() == wire.TypeRevoked {
					s.recordBreak(e.Token)
				}
				if t.Token == 0 || s.principal.CanSee(e.Name) { // tokens are guessable, so check access
					s.Send(event)
				}
			})
		}
		if e.Kind == locktable.WaitEnded {
			subs.first.principal.AuditWait(applied, e)
		}
		if e.Kind == locktable.Ended {
			subs.forEach(func(s *Subscriber) { h.endSessionLocked(s, t, e.Session.Index) })
		}
	}
	// Unsubscribe from ended leases in a second pass, because a lease of several locks has one
	// effect per lock and all of them must be sent.
	for i := range applied.Effects {
		if t, ok := effectTopic(&applied.Effects[i]); ok && t.Token != 0 &&
			applied.Effects[i].Kind == locktable.Revoked {
			h.clients[t].forEach(func(s *Subscriber) { h.unsubscribeLocked(s, t) })
		}
	}
}

// endSessionLocked unsubscribes s from a session that has ended. It keeps the subscription if s now
// uses a different session with the same ID, that is, one opened at another log index.
func (h *Hub) endSessionLocked(s *Subscriber, t request.Topic, index uint64) {
	if subscribedIndex := s.topics[t].index; subscribedIndex == index || subscribedIndex == 0 {
		delete(s.topics, t)
		h.removeSubscriberLocked(s, t)
	}
}

// unsubscribeLocked ends the subscription of s to a topic, if there is one.
func (h *Hub) unsubscribeLocked(s *Subscriber, t request.Topic) {
	if _, ok := s.topics[t]; !ok {
		return
	}
	delete(s.topics, t)
	h.removeSubscriberLocked(s, t)
	if t.Token != 0 {
		s.leaseTopics--
	}
}

// removeSubscriberLocked removes s from the subscribers of a topic. It does not update s.topics.
func (h *Hub) removeSubscriberLocked(s *Subscriber, t request.Topic) {
	if subs := h.clients[t].without(s); subs.first != nil {
		h.clients[t] = subs
	} else {
		delete(h.clients, t)
		h.inUse.Store(len(h.clients) > 0)
	}
}

// subscribers is the set of connections that are subscribed to a topic. It is optimized for the
// common case of one connection.
type subscribers struct {
	first  *Subscriber
	others []*Subscriber
}

func (set subscribers) forEach(f func(*Subscriber)) {
	if set.first != nil {
		f(set.first)
	}
	for _, s := range set.others {
		f(s)
	}
}

func (set subscribers) without(s *Subscriber) subscribers {
	remaining := subscribers{}
	set.forEach(func(other *Subscriber) {
		switch {
		case other == s:
		case remaining.first == nil:
			remaining.first = other
		default:
			remaining.others = append(remaining.others, other)
		}
	})
	return remaining
}
