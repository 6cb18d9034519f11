package shed

import (
	"container/list"
	"time"
)

// A waiter is a request that waits for admission.
type waiter struct {
	lane    *Lane
	names   []string
	since   time.Time
	decided chan struct{} // closed when the request is admitted or rejected
	ticket  *Ticket       // nil unless the request is admitted

	source           *source // nil once the request has left the queue
	inGate, inSource *list.Element
	inNames          []*list.Element // one for each name
}

// A source holds the waiters of one host or caller.
type source struct {
	key     any
	waiters list.List // oldest first
	inTurns *list.Element
}

// A queue holds the waiters of a lane.
type queue struct {
	sources map[any]*source
	turns   list.List             // the sources, in round-robin order
	byName  map[string]*list.List // the waiters for each lock, oldest first
}

func valueOf[T any](e *list.Element) *T {
	return e.Value.(*T) //nolint:errcheck // each list holds one type
}

func (q *queue) isEmpty() bool { return len(q.sources) == 0 }

func (q *queue) push(key any, w *waiter) {
	if q.sources == nil {
		q.sources, q.byName = make(map[any]*source), make(map[string]*list.List)
	}
	s := q.sources[key]
	if s == nil {
		s = &source{key: key}
		s.inTurns = q.turns.PushBack(s)
		q.sources[key] = s
	}
	w.source, w.inSource = s, s.waiters.PushBack(w)
	for _, name := range w.names {
		if q.byName[name] == nil {
			q.byName[name] = list.New()
		}
		w.inNames = append(w.inNames, q.byName[name].PushBack(w))
	}
}

// takeTurn returns the waiter to admit next. A waiter yields its turn to an earlier one that shares
// a lock with it. The queue must not be empty.
func (q *queue) takeTurn() *waiter {
	s := valueOf[source](q.turns.Front())
	q.turns.MoveToBack(s.inTurns)
	return q.firstInLine(valueOf[waiter](s.waiters.Front()))
}

func (q *queue) firstInLine(w *waiter) *waiter {
	for _, name := range w.names {
		if first := valueOf[waiter](q.byName[name].Front()); first != w {
			return q.firstInLine(first)
		}
	}
	return w
}

func (q *queue) remove(w *waiter) {
	s := w.source
	w.source = nil
	s.waiters.Remove(w.inSource)
	if s.waiters.Len() == 0 {
		q.turns.Remove(s.inTurns)
		delete(q.sources, s.key)
	}
	for i, name := range w.names {
		q.byName[name].Remove(w.inNames[i])
		if q.byName[name].Len() == 0 {
			delete(q.byName, name)
		}
	}
}
