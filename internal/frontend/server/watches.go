package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// watches knows who watches which locks. It wakes those whom an event concerns, apart from the goroutine that applies entries: so it does not
// matter to others how many there are.
type watches struct {
	most   int // watchers
	room   int // bytes sent to a watcher at a time, which limits the memory of a slow one
	atOnce int // locks whose state is read in one go
	log    *eventLog
	view   func(func(t *locktable.Table)) // lets look at the state, which no entry changes meanwhile
	clock  func() time.Duration           // cluster time

	begun   chan struct{} // has room for one: somebody watches
	news    chan struct{} // has room for one: there are events that nobody was woken for
	checked atomic.Uint64 // number of the first of them
	count   atomic.Int64  // of watchers
	names   []string      // of events that are being looked at

	mu      sync.Mutex // guards the fields below
	who     map[pattern]map[*watcher]struct{}
	lengths map[int]int // of prefixes, and how many there are of each
}

func newWatches(most int) *watches {
	w := &watches{
		most: most, room: 8 << 10, atOnce: 64, log: newEventLog(), news: make(chan struct{}, 1), begun: make(chan struct{}, 1),
		who: make(map[pattern]map[*watcher]struct{}), lengths: make(map[int]int),
	}
	w.checked.Store(1)
	return w
}

// applied returns the index of the last entry that the event log covers.
func (w *watches) applied() uint64 {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	return w.log.last
}

// publish takes what an entry did, at a cluster time.
func (w *watches) publish(index uint64, clock time.Duration, events []locktable.Event) {
	w.log.add(index, clock, events)
	if len(events) > 0 && w.count.Load() > 0 {
		signal(w.news)
	}
}

// reset tells that the state was replaced by that after another entry.
func (w *watches) reset(index uint64) {
	w.log.reset(index)
	signal(w.news)
}

// begin returns the watcher for a request and the revision after which its events start. No event
// wakes the watcher before its first read.
func (w *watches) begin(ask *wire.Watch, incarnation wire.ID) (*watcher, revision) {
	one := &watcher{pattern: pattern{ask.Name, ask.Prefix}}
	one.due.Store(1)
	from := behind(w.applied())
	switch {
	case ask.State:
		one.resync = wire.AskedFor
	case ask.Index == 0:
	case ask.Incarnation != incarnation && ask.Incarnation == wire.ID{}:
		one.resync = wire.AskedFor // clients mark the revisions of an unfinished resync this way
	case ask.Incarnation != incarnation:
		one.resync = wire.OtherIncarnation
	default:
		from = revision{ask.Index, ask.Place}
	}
	next, ok := w.log.find(from)
	if !ok && one.resync == 0 {
		one.resync = wire.Behind
	}
	one.next = next
	return one, from
}

// join adds a watcher, and reports false if there are as many as there may be.
func (w *watches) join(one *watcher) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if int(w.count.Load()) >= w.most {
		return false
	}
	same := w.who[one.pattern]
	if same == nil {
		same = make(map[*watcher]struct{}, 1)
		w.who[one.pattern] = same
		if one.prefix {
			w.lengths[len(one.name)]++
		}
	}
	same[one] = struct{}{}
	w.count.Add(1)
	signal(w.begun)
	signal(w.news) // for what came while nobody watched
	return true
}

// leave takes a watcher out.
func (w *watches) leave(one *watcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	same := w.who[one.pattern]
	if _, ok := same[one]; !ok {
		return
	}
	w.count.Add(-1)
	if delete(same, one); len(same) > 0 {
		return
	}
	delete(w.who, one.pattern)
	if one.prefix {
		if w.lengths[len(one.name)]--; w.lengths[len(one.name)] == 0 {
			delete(w.lengths, len(one.name))
		}
	}
}

// run wakes watchers until ctx ends.
func (w *watches) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.news:
		}
		for w.check() {
			continue
		}
	}
}

// check wakes those whom the next events concern, and reports whether there were any events. Only one goroutine calls it.
func (w *watches) check() bool {
	from := w.checked.Load()
	first, names := w.log.names(from, w.names[:0])
	w.names = names
	w.mu.Lock()
	defer w.mu.Unlock()
	if first > from {
		w.each(from) // some events are gone, and nobody knows whom they concerned
	}
	for i, name := range names {
		number := first + uint64(i)
		for one := range w.who[pattern{name: name}] {
			one.notify(number)
		}
		for n := range w.lengths {
			if n <= len(name) {
				for one := range w.who[pattern{name[:n], true}] {
					one.notify(number)
				}
			}
		}
	}
	w.checked.Store(first + uint64(len(names)))
	return len(names) > 0
}

// each notifies all; the caller holds mu.
func (w *watches) each(number uint64) {
	for _, same := range w.who {
		for one := range same {
			one.notify(number)
		}
	}
}

// confirm lets everybody hear how far they were told.
func (w *watches) confirm() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, same := range w.who {
		for one := range same {
			one.asks.Store(true)
		}
	}
	w.each(w.checked.Load())
}
