package pacing

import (
	"container/list"
	"iter"
	"time"
)

// A Backlog holds requests that wait to be sent. The zero value is an empty backlog.
//
// It is a FIFO queue until a caller gives up. In a FIFO queue that is longer than its callers
// wait, every request is sent just before its deadline, and none succeeds. From then on, the newest
// request therefore goes first, with two exceptions:
//
//   - Requests that share a lock name keep their order.
//   - A request that has waited twice as long as any caller that gave up goes first. Its caller has
//     a longer deadline or none, and must not starve.
type Backlog[T any] struct {
	all        list.List             // every entry, oldest first
	stack      list.List             // the entries that may overtake others; the last goes first
	byName     map[string]*list.List // the entries with each name, oldest first
	giveUpTime time.Duration         // longest wait of a caller that gave up; 0 in an empty backlog
}

// An Entry is a request in a [Backlog].
type Entry[T any] struct {
	value   T
	since   time.Duration
	names   []string
	inAll   *list.Element
	inStack *list.Element   // nil if the entry is not in the stack
	inNames []*list.Element // one for each name
}

func entryOf[T any](e *list.Element) *Entry[T] {
	return e.Value.(*Entry[T]) //nolint:errcheck // the lists hold no other type
}

// Len returns the number of requests.
func (b *Backlog[T]) Len() int { return b.all.Len() }

// Push adds a request for the given distinct lock names. It retains names.
func (b *Backlog[T]) Push(now time.Duration, value T, names []string) *Entry[T] {
	e := b.PushBehind(now, value)
	e.names = names
	for _, name := range names {
		if b.byName == nil {
			b.byName = make(map[string]*list.List)
		}
		if b.byName[name] == nil {
			b.byName[name] = list.New()
		}
		e.inNames = append(e.inNames, b.byName[name].PushBack(e))
	}
	b.stackIfFirst(e)
	return e
}

// PushBehind adds a request without lock names that overtakes no other request.
func (b *Backlog[T]) PushBehind(now time.Duration, value T) *Entry[T] {
	e := &Entry[T]{value: value, since: now}
	e.inAll = b.all.PushBack(e)
	return e
}

// stackIfFirst puts e on the stack, unless an earlier request shares one of its names.
func (b *Backlog[T]) stackIfFirst(e *Entry[T]) {
	for _, element := range e.inNames {
		if element.Prev() != nil {
			return
		}
	}
	if e.inStack == nil {
		e.inStack = b.stack.PushBack(e)
	}
}

// GaveUp records that a caller has stopped waiting after the given time, before its request got a
// reply. The request may be in the backlog or in flight.
func (b *Backlog[T]) GaveUp(waited time.Duration) {
	if b.Len() > 0 {
		b.giveUpTime = max(b.giveUpTime, waited)
	}
}

// Pop removes and returns the request to send next. The backlog must not be empty.
func (b *Backlog[T]) Pop(now time.Duration) T {
	oldest := entryOf[T](b.all.Front())
	if b.stack.Len() == 0 || now-oldest.since >= 2*b.giveUpTime {
		return b.take(oldest)
	}
	return b.take(entryOf[T](b.stack.Back()))
}

// GiveUpTime returns the longest wait of a caller that gave up since the backlog was empty, or 0.
func (b *Backlog[T]) GiveUpTime() time.Duration { return b.giveUpTime }

// Has reports whether a request for the named lock is waiting.
func (b *Backlog[T]) Has(name string) bool { return b.byName[name] != nil }

// PopOldest removes and returns the oldest request. The backlog must not be empty.
func (b *Backlog[T]) PopOldest() T { return b.take(entryOf[T](b.all.Front())) }

// take removes an entry that is being sent. The next requests for its locks go on top of the stack,
// so that those locks catch up with their newest requests.
func (b *Backlog[T]) take(e *Entry[T]) T {
	b.Remove(e)
	for _, name := range e.names {
		if rest := b.byName[name]; rest != nil {
			b.stackIfFirst(entryOf[T](rest.Front()))
		}
	}
	return e.value
}

// Remove removes an entry, which must be in the backlog.
func (b *Backlog[T]) Remove(e *Entry[T]) {
	b.all.Remove(e.inAll)
	if e.inStack != nil {
		b.stack.Remove(e.inStack)
	}
	for i, name := range e.names {
		b.byName[name].Remove(e.inNames[i])
		if b.byName[name].Len() == 0 {
			delete(b.byName, name)
		}
	}
	if b.Len() == 0 {
		b.giveUpTime = 0
	}
}

// All returns the requests, oldest first. The loop may remove the current request.
func (b *Backlog[T]) All() iter.Seq[T] {
	return func(yield func(T) bool) {
		for element := b.all.Front(); element != nil; {
			next := element.Next()
			if !yield(entryOf[T](element).value) {
				return
			}
			element = next
		}
	}
}
