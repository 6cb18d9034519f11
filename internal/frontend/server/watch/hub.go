package watch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Hub records lock events and wakes the watchers that they match. It is safe for concurrent use.
type Hub struct {
	maxWatchers  int
	batchBytes   int // target size of one batch of frames; limits the memory of a slow watcher
	locksPerPage int // number of locks that a resync reads from the table at a time
	log          *eventLog
	view         func(func(t *locktable.Table))
	clock        func() time.Duration

	added         chan struct{} // see Added; capacity 1
	published     chan struct{} // wakes Run; capacity 1
	dispatchedSeq atomic.Uint64 // sequence number of the first record that has not been dispatched
	count         atomic.Int64  // number of watchers
	names         []string      // scratch space for dispatch

	mu         sync.Mutex // guards the fields below; held while wake callbacks run
	watchers   map[pattern]map[*Watcher]struct{}
	prefixLens map[int]int // number of watched prefixes by length
}

// NewHub returns a hub for up to maxWatchers watchers. The view function must call its argument
// with the lock table, and no entry may be applied during that call. The clock function returns the
// latest cluster time known to the node.
func NewHub(maxWatchers int, view func(func(t *locktable.Table)), clock func() time.Duration) *Hub {
	h := &Hub{
		maxWatchers:  maxWatchers,
		batchBytes:   8 << 10,
		locksPerPage: 64,
		log:          newEventLog(),
		view:         view,
		clock:        clock,
		added:        make(chan struct{}, 1),
		published:    make(chan struct{}, 1),
		watchers:     make(map[pattern]map[*Watcher]struct{}),
		prefixLens:   make(map[int]int),
	}
	h.dispatchedSeq.Store(1)
	return h
}

// Clock estimates the current cluster time, which clients use to convert event times to local time.
// An idle follower may receive no new cluster time for hours, so Clock extrapolates from the last
// event. Otherwise holds would appear younger than they are.
func (h *Hub) Clock() time.Duration { return max(h.clock(), h.log.estimateClock()) }

// Len returns the number of watchers.
func (h *Hub) Len() int { return int(h.count.Load()) }

// Added returns a channel that is signaled when a watcher is added. Signals are coalesced, so the
// channel should have only one receiver.
func (h *Hub) Added() <-chan struct{} { return h.added }

// Publish records the events of the log entry at index, which was applied at the given cluster
// time. It must be called for every entry, in log order. It does not block.
func (h *Hub) Publish(index uint64, clock time.Duration, events []locktable.Event) {
	h.log.append(index, clock, events)
	if len(events) > 0 && h.count.Load() > 0 {
		sleep.Wake(h.published)
	}
}

// Reset discards all events after a snapshot at index has replaced the state. All watchers resync.
func (h *Hub) Reset(index uint64) {
	h.log.reset(index)
	sleep.Wake(h.published)
}

// SkipTo records that the state already includes the entries up to index. If any of them were
// not published, the hub discards its events and continues after index.
func (h *Hub) SkipTo(index uint64) { h.log.skipTo(index) }

// Add registers a watcher for req, and returns it with the log index after which its events start.
// It returns a nil watcher if the hub is full. The argument incarnation is the current incarnation
// of the cluster. A request that resumes from another incarnation starts with a resync.
//
// The hub calls wake when [Watcher.AppendFrames] may have new output, but not before the first call
// to AppendFrames. The callback must not block or call the hub.
func (h *Hub) Add(req *wire.Watch, incarnation wire.ID, wake func()) (w *Watcher, index uint64) {
	w = &Watcher{pattern: pattern{req.Name, req.Prefix}, omitWaiters: req.OmitWaiters, hub: h, wake: wake}
	w.firstMatch.Store(1) // suppresses wake until the first call to AppendFrames
	start := endOfEntry(h.log.appliedIndex())
	switch {
	case req.InitialState:
		w.resyncReason = wire.ResyncRequested
	case req.Index == 0:
	case req.Incarnation != incarnation && req.Incarnation == wire.ID{}:
		// A client sends a zero incarnation if its previous resync was interrupted.
		w.resyncReason = wire.ResyncRequested
	case req.Incarnation != incarnation:
		w.resyncReason = wire.ResyncRestored
	default:
		start = revision{req.Index, req.Position}
	}
	next, ok := h.log.seek(start)
	if !ok && w.resyncReason == 0 {
		w.resyncReason = wire.ResyncBehind
	}
	w.nextSeq = next
	if !h.register(w) {
		return nil, 0
	}
	return w, start.index
}

// register adds w to the index of watchers. It returns false if the hub is full.
func (h *Hub) register(w *Watcher) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.Len() >= h.maxWatchers {
		return false
	}
	set := h.watchers[w.pattern]
	if set == nil {
		set = make(map[*Watcher]struct{}, 1)
		h.watchers[w.pattern] = set
		if w.prefix {
			h.prefixLens[len(w.name)]++
		}
	}
	set[w] = struct{}{}
	h.count.Add(1)
	sleep.Wake(h.added)
	sleep.Wake(h.published) // Run is not woken without watchers, so let it catch up
	return true
}

// Remove unregisters a watcher. It is idempotent.
func (h *Hub) Remove(w *Watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	set := h.watchers[w.pattern]
	if _, ok := set[w]; !ok {
		return
	}
	h.count.Add(-1)
	delete(set, w)
	if len(set) > 0 {
		return
	}
	delete(h.watchers, w.pattern)
	if w.prefix {
		h.prefixLens[len(w.name)]--
		if h.prefixLens[len(w.name)] == 0 {
			delete(h.prefixLens, len(w.name))
		}
	}
}

// Run wakes the watchers of new events until ctx is done. Only one goroutine may call it.
func (h *Hub) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.published:
		}
		for h.dispatch() {
			continue
		}
	}
}

// dispatch notifies the watchers of the next few events, and reports whether there were any events.
func (h *Hub) dispatch() bool {
	fromSeq := h.dispatchedSeq.Load()
	names, firstSeq := h.log.appendNames(h.names[:0], fromSeq)
	h.names = names
	h.mu.Lock()
	defer h.mu.Unlock()
	if firstSeq > fromSeq {
		h.notifyAllLocked(fromSeq) // the compacted events could have matched any watcher
	}
	for i, name := range names {
		seq := firstSeq + uint64(i)
		for w := range h.watchers[pattern{name: name}] {
			w.notify(seq)
		}
		for n := range h.prefixLens {
			if n <= len(name) {
				for w := range h.watchers[pattern{name[:n], true}] {
					w.notify(seq)
				}
			}
		}
	}
	h.dispatchedSeq.Store(firstSeq + uint64(len(names)))
	return len(names) > 0
}

func (h *Hub) notifyAllLocked(seq uint64) {
	for _, set := range h.watchers {
		for w := range set {
			w.notify(seq)
		}
	}
}

// RequestProgress makes every watcher send a progress notification once it has caught up. The
// notification carries the log index up to which the client has received all events.
func (h *Hub) RequestProgress() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, set := range h.watchers {
		for w := range set {
			w.progressRequested.Store(true)
		}
	}
	h.notifyAllLocked(h.dispatchedSeq.Load())
}
