package history

import (
	"iter"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// MaxHolds is the number of holds that are kept for each lock.
const MaxHolds = 20

// Memory accounting for the recorded holds, in bytes: the total limit, the overhead per lock, and
// the size of a hold without the data that it references.
const (
	maxHoldBytes      = 10 << 20
	lockOverheadBytes = 160
	holdBytes         = 128
)

// Hold is a hold that has ended.
type Hold struct {
	Session        session.Ref // zero for a lease
	Token          uint64
	Since, EndedAt time.Duration // start and end, in cluster time
	Mode           locktable.Mode
	EndReason      locktable.EndReason
	Retained       bool          // see locktable.Event
	Waited         time.Duration // Event.Waited of the end
	WorkEnd        *locktable.WorkEnd
	Metadata       []byte
	Account        string
}

// StoppedAt returns the cluster time at which the holder stopped. It is before EndedAt if the hold
// was then retained.
func (h *Hold) StoppedAt() time.Duration {
	if h.Retained && h.WorkEnd != nil {
		return h.WorkEnd.At
	}
	return h.EndedAt
}

// extraBytes returns the memory usage of the data that h references.
func (h *Hold) extraBytes() int {
	const workEndBytes = 112
	if h.WorkEnd == nil {
		return len(h.Metadata)
	}
	return len(h.Metadata) + workEndBytes + len(h.WorkEnd.Result.Message)
}

// holdStore keeps the most recent holds of each lock.
type holdStore struct {
	lru[holdRing]
	bytes int
	// completeSince is the latest end time of any evicted hold, or the start time of the Log. A
	// lock that is not in the store has had no hold that ended after this time.
	completeSince time.Duration
	freeList      *holdElem
}

// holdRing is a circular list of the most recent holds of one lock.
type holdRing struct {
	last  *holdElem
	count int
	// completeSince is the time since which the list contains every hold that ended.
	completeSince time.Duration
}

// holdElem is an element of a holdRing.
type holdElem struct {
	Hold
	next *holdElem // next newer hold; the newest links to the oldest
}

func (h *holdStore) add(e *locktable.Event) {
	lock := h.get(e.Name)
	if lock == nil {
		lock = h.lru.add(e.Name)
		lock.value.completeSince = h.completeSince
		h.bytes += lockOverheadBytes + len(e.Name)
	}
	ring := &lock.value
	var elem *holdElem
	if ring.count == MaxHolds {
		elem = ring.last.next
		ring.completeSince = max(ring.completeSince, elem.EndedAt)
		h.bytes -= elem.extraBytes()
	} else {
		elem = h.allocElem()
		if ring.last == nil {
			elem.next = elem
		} else {
			elem.next, ring.last.next = ring.last.next, elem
		}
		ring.count++
		h.bytes += holdBytes
	}
	ring.last = elem
	elem.Hold = Hold{
		Session:   e.Session,
		Token:     e.Token,
		Since:     e.Since,
		EndedAt:   e.At,
		Mode:      e.Mode,
		EndReason: e.How,
		Metadata:  e.Metadata,
		Account:   e.Account,
		Retained:  e.Retained,
		Waited:    e.Waited,
		WorkEnd:   e.WorkEnd,
	}
	for h.bytes += elem.extraBytes(); h.bytes > maxHoldBytes; {
		h.evict(h.oldest())
	}
}

// allocElem returns an element from the free list, or a new one.
func (h *holdStore) allocElem() *holdElem {
	elem := h.freeList
	if elem == nil {
		return new(holdElem)
	}
	h.freeList = elem.next
	return elem
}

// evict removes a lock. Its list elements become the new free list, and the previous free list is
// left to the garbage collector.
func (h *holdStore) evict(e *entry[holdRing]) {
	h.bytes -= lockOverheadBytes + len(e.name) + e.value.count*holdBytes
	h.completeSince = max(h.completeSince, e.value.last.EndedAt)
	first := e.value.last.next
	for elem := first; ; elem = elem.next {
		h.bytes -= elem.extraBytes()
		elem.Hold = Hold{}
		if elem == e.value.last {
			break
		}
	}
	e.value.last.next, h.freeList = nil, first
	h.remove(e)
}

// list returns the recorded holds of a lock in the order in which they ended, and the cluster time
// from which they are complete.
func (h *holdStore) list(name string) (holds iter.Seq[*Hold], completeSince time.Duration) {
	e := h.byName[name]
	if e == nil {
		return func(func(*Hold) bool) {}, h.completeSince
	}
	return func(yield func(*Hold) bool) {
		for elem := e.value.last.next; yield(&elem.Hold) && elem != e.value.last; elem = elem.next {
		}
	}, e.value.completeSince
}
