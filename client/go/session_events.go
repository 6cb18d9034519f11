package client

import (
	"iter"
	"sync"
	"time"
)

// maxBufferedEvents is the number of events that are buffered for a slow listener.
const maxBufferedEvents = 64

// A listener buffers events for one iteration over Session.Events.
type listener struct {
	wake chan struct{} // buffer of one

	mu     sync.Mutex // guards events
	events []SessionEvent
}

// Events returns an iterator over the session's events, from the start of the iteration until the
// session is closed. If the consumer falls more than 64 events behind, the oldest events are
// dropped.
//
// Once an iteration has started, the session no longer skips keepalives while it is idle, because
// a brief outage could otherwise cause a [SessionJeopardy] event.
func (s *Session) Events() iter.Seq[SessionEvent] {
	return func(yield func(SessionEvent) bool) {
		l := &listener{wake: make(chan struct{}, 1)}
		s.mu.Lock()
		s.listeners[l] = struct{}{}
		s.mu.Unlock()
		s.driver.step(func(d *driver, now time.Duration) { d.core.StopPostponing(now) })
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.listeners, l)
		}()
		for {
			if e, ok := l.next(); ok {
				if !yield(e) {
					return
				}
				continue
			}
			select {
			case <-l.wake:
			case <-s.closing:
				for e, ok := l.next(); ok && yield(e); e, ok = l.next() {
				}
				return
			}
		}
	}
}

func (l *listener) next() (SessionEvent, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.events) == 0 {
		return SessionEvent{}, false
	}
	e := l.events[0]
	l.events = l.events[1:]
	return e, true
}

// broadcast delivers e to all listeners without blocking.
func (s *Session) broadcast(e SessionEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.listeners {
		l.mu.Lock()
		if len(l.events) == maxBufferedEvents {
			l.events = l.events[1:]
		}
		l.events = append(l.events, e)
		l.mu.Unlock()
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}
