package server

import (
	"cmp"
	"math"
	"sort"
	"sync"
	"time"
	"unsafe"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// Sizes of the log of events.
const (
	eventsMost     = 100_000  // that are kept at most
	eventBytesMost = 16 << 20 // of them
	pageEvents     = 128      // of the log of events, that are allocated together
	pagesMost      = eventsMost/pageEvents + 2
	turnMost       = 256 // events that are looked at in one go, so that applying an entry never waits for long
)

// revision says which event of the log it is; the same on every node.
type revision struct {
	index uint64
	event uint64 // of that entry, from 1
}

func (p revision) compare(q revision) int {
	return cmp.Or(cmp.Compare(p.index, q.index), cmp.Compare(p.event, q.event))
}

// behind returns the revision behind all events of an entry.
func behind(index uint64) revision { return revision{index, math.MaxUint64} }

// record is an event with its revision, and its frame once somebody was told.
type record struct {
	locktable.Event
	revision
	frame []byte
}

func (r *record) size() int {
	return int(unsafe.Sizeof(*r)) + len(r.Name) + len(r.Value) + len(r.Metadata) + len(r.frame)
}

// eventLog keeps what happened to locks of late, for those who watch them. Every entry of the log adds to it, whether somebody watches or not, so
// that adding allocates nothing once it is full, and who reads holds mu for a short time only.
//
// Records are numbered. Numbers say nothing to others: a node that begins anew counts anew.
type eventLog struct {
	most      int // events that are kept
	mostBytes int // of them, with what they refer to and their frames

	coding sync.Mutex // held while a frame is made, so that it is made once; taken before mu
	frames int        // that were made; guarded by coding

	mu          sync.Mutex // guards the fields below
	pages       [pagesMost]*[pageEvents]record
	spare       *[pageEvents]record
	first, next uint64 // numbers of the oldest record, and of the one to come
	bytes       int
	last        uint64        // index of the last entry
	lost        revision      // what happened up to here is not known
	clock       time.Duration // cluster time of the last entry with an event
	heard       time.Time     // when that was added
}

func newEventLog() *eventLog {
	return &eventLog{most: eventsMost, mostBytes: eventBytesMost, first: 1, next: 1}
}

func (h *eventLog) at(number uint64) *record {
	return &h.pages[number/pageEvents%pagesMost][number%pageEvents]
}

// add notes what an entry did. It is called for every entry, in the order of the log.
func (h *eventLog) add(index uint64, clock time.Duration, events []locktable.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index != h.last+1 {
		h.restart(index - 1)
	}
	h.last = index
	if len(events) > 0 {
		h.clock, h.heard = clock, time.Now()
	}
	for i := range events {
		page := &h.pages[h.next/pageEvents%pagesMost]
		if *page == nil {
			if *page, h.spare = h.spare, nil; *page == nil {
				*page = new([pageEvents]record)
			}
		}
		r := h.at(h.next)
		r.Event, r.revision = events[i], revision{index, uint64(i) + 1}
		h.next++
		h.bytes += r.size()
		h.trim()
	}
}

// trim drops the oldest records while there are too many; the caller holds mu.
func (h *eventLog) trim() {
	for h.next-h.first > uint64(h.most) || h.bytes > h.mostBytes {
		r := h.at(h.first)
		h.bytes -= r.size()
		h.lost = r.revision
		*r = record{}
		h.first++
		if h.first%pageEvents == 0 {
			page := &h.pages[(h.first-1)/pageEvents%pagesMost]
			h.spare, *page = *page, nil
		}
	}
}

// reset forgets everything: the state was replaced by that after another entry.
func (h *eventLog) reset(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.restart(index)
}

// reach is reset, unless the entry is known.
func (h *eventLog) reach(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index > h.last {
		h.restart(index)
	}
}

// restart leaves out a number, so that whoever would go on with the next one finds that something is missing. The caller holds mu.
func (h *eventLog) restart(index uint64) {
	clear(h.pages[:])
	h.next++
	h.first, h.bytes, h.last, h.lost = h.next, 0, index, behind(index)
}

// clockNow returns cluster time as it is now, by what was heard last; 0 if nothing was.
func (h *eventLog) clockNow() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.heard.IsZero() {
		return 0
	}
	return h.clock + time.Since(h.heard)
}

// find returns the number of the first record behind a revision; ok is false if the log of events does not go back that far, or not up to there.
func (h *eventLog) find(after revision) (number uint64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if after.compare(h.lost) < 0 || after.index > h.last {
		return 0, false
	}
	n := sort.Search(int(h.next-h.first), func(i int) bool { return h.at(h.first+uint64(i)).compare(after) > 0 })
	return h.first + uint64(n), true
}

// end returns the number of the next record.
func (h *eventLog) end() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.next
}

// names appends the names that the next records are about, a few at a time. It returns the number of the first of them, which is a later one than
// asked for if some are gone.
func (h *eventLog) names(from uint64, names []string) (first uint64, _ []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	first = max(from, h.first)
	for n := first; n < min(h.next, first+turnMost); n++ {
		names = append(names, h.at(n).Name)
	}
	return first, names
}

// frame makes the frame of an event, unless it has one or is gone.
func (h *eventLog) frame(number uint64) {
	h.coding.Lock()
	defer h.coding.Unlock()
	h.mu.Lock()
	if number < h.first || h.at(number).frame != nil {
		h.mu.Unlock()
		return
	}
	r := *h.at(number)
	h.mu.Unlock()
	frame, err := wire.Append(nil, changedOf(&r.Event, r.revision))
	if err != nil {
		panic(err) // the lock table has checked what it holds
	}
	h.frames++
	h.mu.Lock()
	defer h.mu.Unlock()
	if number >= h.first {
		h.at(number).frame = frame
		h.bytes += len(frame)
		h.trim()
	}
}

func changedOf(e *locktable.Event, at revision) *wire.Changed {
	c := &wire.Changed{
		Kind: wire.EventKind(e.Kind), Index: at.index, Place: at.event, Clock: e.At, Name: e.Name, Life: e.Session.Shown(), Owner: e.Owner,
		Mode: e.Mode, Since: e.Since, Token: e.Token, Seq: e.Seq, How: e.How, Code: wire.Code(e.Code), Value: e.Value, Metadata: e.Metadata,
		Slots: e.Slots,
	}
	if e.Broken != nil {
		c.By, c.Reason, c.Until = e.Broken.By, e.Broken.Reason, e.Broken.At+e.Broken.Grace
	}
	return c
}
