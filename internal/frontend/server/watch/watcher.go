package watch

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// maxStateEntries is the maximum number of holders, and separately of waiters, that a resync
// reports per lock. Queries have the same limit. A resync also stops adding locks to a page once
// the page has more than this many messages.
const maxStateEntries = 1000

// pattern selects a lock name, or all names with a prefix.
type pattern struct {
	name   string
	prefix bool
}

func (p pattern) matches(name string) bool {
	return name == p.name || (p.prefix && strings.HasPrefix(name, p.name))
}

// Watcher is one client's cursor into the event log of a [Hub].
type Watcher struct {
	pattern
	omitWaiters bool // see wire.Watch
	hub         *Hub
	wake        func()

	// firstMatch is the sequence number of the first possibly matching record that the hub has
	// dispatched since the last call to AppendFrames. It is 0 if there is no such record. The wake
	// callback is called only when firstMatch changes from 0 to another value.
	firstMatch        atomic.Uint64
	progressRequested atomic.Bool // set by Hub.RequestProgress

	// The remaining fields are owned by the caller of AppendFrames.
	nextSeq     uint64 // sequence number of the next record to examine
	backlogged  bool   // the last call to AppendFrames stopped before the end of the log
	progressDue bool   // a Progress message is due once the watcher has caught up

	resyncReason   wire.ResyncReason // if nonzero, a resync has to start
	resyncing      bool              // more pages of the state remain to be loaded
	lastLoadedName string            // name of the last lock that the resync has loaded
	page           []*wire.Changed   // loaded state that has not been sent yet
	pageBytes      int               // approximate size of page
}

// Name returns the watched lock name or prefix.
func (w *Watcher) Name() string { return w.name }

// Buffered returns the approximate size in bytes of the state that w has loaded but not yet sent.
// It must not be called concurrently with [Watcher.AppendFrames].
func (w *Watcher) Buffered() int { return w.pageBytes }

// notify records that the record at seq may match, and wakes the watcher unless a wake-up is
// already pending.
func (w *Watcher) notify(seq uint64) {
	if w.firstMatch.CompareAndSwap(0, seq) {
		w.wake()
	}
}

// AppendFrames appends the next batch of encoded messages to b. If more is true, the caller must
// call it again without waiting for a wake-up. It must not be called concurrently.
func (w *Watcher) AppendFrames(b []byte) (_ []byte, more bool) {
	h := w.hub
	// The order of the following loads matters. dispatchedSeq is read before firstMatch, so if
	// firstMatch is 0, no record before dispatchedSeq matches and the watcher can skip those
	// records. progressRequested is read last, because RequestProgress sets it before it sets
	// firstMatch.
	skipTo := h.dispatchedSeq.Load()
	if seq := w.firstMatch.Swap(0); seq != 0 {
		skipTo = seq
	}
	w.progressDue = w.progressRequested.Swap(false) || w.progressDue
	if !w.backlogged {
		w.nextSeq = max(w.nextSeq, skipTo)
	}
	w.backlogged = true
	for len(b) < h.batchBytes {
		if w.resyncReason != 0 {
			b = appendFrame(b, &wire.Resync{Reason: w.resyncReason, Index: h.log.appliedIndex()})
			w.resyncReason = 0
			w.resyncing = true
			w.lastLoadedName = ""
			w.page = nil
			w.pageBytes = 0
			w.nextSeq = h.log.nextSeq()
		}
		if len(w.page) > 0 {
			b = appendFrame(b, w.page[0])
			w.pageBytes -= messageSize(w.page[0])
			w.page[0], w.page = nil, w.page[1:]
			continue
		}
		index := h.log.appliedIndex()
		var result scanResult
		b, result = w.appendEvents(b, h.batchBytes)
		switch {
		case result == scanCompacted:
			w.resyncReason = wire.ResyncBehind
		case result == scanBufferFull:
			return b, true
		case w.resyncing:
			b = w.loadPage(b)
		default:
			if w.progressDue {
				b = appendFrame(b, &wire.Changed{Kind: wire.Progress, Index: index, Clock: h.Clock()})
			}
			w.progressDue, w.backlogged = false, false
			return b, false
		}
	}
	return b, true
}

// scanResult is the reason why a scan of the event log stopped.
type scanResult uint8

const (
	scanPaused     scanResult = iota // maxScan records were examined
	scanUnencoded                    // the next matching record has no frame yet
	scanBufferFull                   // the next matching record does not fit
	scanCaughtUp                     // the end of the log was reached
	scanCompacted                    // the next record is no longer in the log
)

// appendEvents appends the frames of the matching events to b, up to a length of maxBytes.
func (w *Watcher) appendEvents(b []byte, maxBytes int) (_ []byte, result scanResult) {
	for result == scanPaused || result == scanUnencoded {
		if result == scanUnencoded {
			w.hub.log.encode(w.nextSeq)
		}
		b, result = w.scan(b, maxBytes)
	}
	return b, result
}

// scan examines up to maxScan records for appendEvents. During a resync it skips the events of
// locks that have not been loaded yet, because the state of those locks will reflect the events.
func (w *Watcher) scan(b []byte, maxBytes int) ([]byte, scanResult) {
	l := w.hub.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.nextSeq < l.firstSeq {
		return b, scanCompacted
	}
	for range maxScan {
		if w.nextSeq == l.next {
			return b, scanCaughtUp
		}
		r := l.recordLocked(w.nextSeq)
		isOmitted := w.omitWaiters && r.isWait()
		if w.matches(r.name) && !isOmitted && (!w.resyncing || r.name <= w.lastLoadedName) {
			frame := l.frameLocked(w.nextSeq)
			switch {
			case frame == nil:
				return b, scanUnencoded
			case len(b) > 0 && len(b)+len(frame) > maxBytes:
				return b, scanBufferFull
			}
			b = append(b, frame...)
		}
		w.nextSeq++
	}
	return b, scanPaused
}

// loadPage loads the next page of locks for a resync. No log entry is applied while it reads the
// table. Before it loads the page, it appends the pending events for the locks of earlier pages to
// b. The client's state of all loaded locks then refers to the same log index. From then on, the
// watcher also sends the events of the newly loaded locks.
func (w *Watcher) loadPage(b []byte) []byte {
	h := w.hub
	h.view(func(t *locktable.Table) {
		// The table is ahead of the event log between the installation of a snapshot and Hub.Reset.
		index, _ := t.Index()
		h.log.skipTo(index)
		const unlimited = 1 << 30 // the caller has just caught up, so few events are pending
		var result scanResult
		b, result = w.appendEvents(b, unlimited)
		if result != scanCaughtUp {
			return
		}
		names, lastPage := []string{w.name}, true
		if w.prefix {
			names = t.NamesAfter(w.name, w.lastLoadedName, h.locksPerPage)
			lastPage = len(names) < h.locksPerPage
		}
		for _, name := range names {
			if len(w.page) > maxStateEntries {
				lastPage = false
				break
			}
			for _, m := range lockState(t, name, w.omitWaiters) {
				w.page = append(w.page, m)
				w.pageBytes += messageSize(m)
			}
			w.lastLoadedName = name
		}
		w.resyncing, w.progressDue = !lastPage, w.progressDue || lastPage
	})
	return b
}

// messageSize returns the approximate memory used by m.
func messageSize(m *wire.Changed) int { return int(unsafe.Sizeof(*m)) + len(m.Value) + len(m.Metadata) }

// lockState returns the current state of a lock as a sequence of events that would produce it.
func lockState(t *locktable.Table, name string, omitWaiters bool) (state []*wire.Changed) {
	lock, ok := t.LockHolders(name, maxStateEntries)
	if !ok {
		return nil
	}
	omitted := lock.Held - len(lock.Holders)
	if !omitWaiters {
		lock.Waiters = t.Waiters(name, maxStateEntries)
		omitted += lock.Queue - len(lock.Waiters)
	}
	index, _ := t.Index()
	add := func(e locktable.Event) {
		e.Name = name
		state = append(state, eventMessage(&e, revision{index: index}))
	}
	if lock.Fixed {
		add(locktable.Event{Kind: locktable.SlotsSet, At: t.Clock(), Mode: locktable.Slot, Slots: lock.Limit})
	}
	for _, h := range lock.Holders {
		if h.Ended != locktable.NotEnded { // the hold has ended and is in its lock-delay
			continue
		}
		e := locktable.Event{
			Kind: locktable.HoldStarted, At: h.Since, Session: h.Session, Owner: h.Owner, Mode: h.Mode,
			Since: h.Since, Token: h.Token, Value: h.Value, Metadata: h.Metadata, Account: h.Account,
		}
		add(e)
		if h.Broken != nil {
			e.Kind = locktable.BreakStarted
			e.At = h.Broken.At
			e.Broken = h.Broken
			add(e)
		}
	}
	for _, w := range lock.Waiters {
		add(locktable.Event{
			Kind: locktable.WaitStarted, At: w.Since, Session: w.Session, Owner: w.Owner, Mode: w.Mode,
			Since: w.Since, Seq: w.Seq, Value: w.Value, Metadata: w.Metadata, Account: w.Account,
		})
	}
	if omitted > 0 && len(state) > 0 {
		state[len(state)-1].Omitted = uint64(omitted)
	}
	return state
}
