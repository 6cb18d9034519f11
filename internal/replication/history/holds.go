package history

import (
	"iter"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// MaxHolds is the number of holds that are kept for each lock.
const MaxHolds = 20

// Memory accounting for the recorded holds, in bytes: the total limit, the overhead per lock, and
// the size of a hold without its metadata.
const (
	maxHoldBytes = 10 << 20
	nameBytes    = 160
	holdBytes    = 112
)

// Hold is a hold that has ended.
type Hold struct {
	Session      session.Ref // zero for a lease
	Token        uint64
	Since, Ended time.Duration // cluster time
	Mode         locktable.Mode
	EndReason    locktable.EndReason
	Metadata     []byte
}

// holdStore keeps the most recent holds of each lock.
type holdStore struct {
	lru[holdRing]
	bytes int
	// completeSince is the time since which a lock without an entry has had no holds.
	completeSince time.Duration
	freeList      *holdNode
}

// holdRing is a circular list of the most recent holds of one lock.
type holdRing struct {
	last  *holdNode
	count int
	// completeSince is the time since which the list contains every hold that ended.
	completeSince time.Duration
}

// holdNode is an element of a holdRing.
type holdNode struct {
	Hold
	next *holdNode // next newer hold; the newest links to the oldest
}

func (h *holdStore) add(e *locktable.Event) {
	lock := h.get(e.Name)
	if lock == nil {
		lock = h.lru.add(e.Name)
		lock.value.completeSince = h.completeSince
		h.bytes += nameBytes + len(e.Name)
	}
	ring := &lock.value
	var node *holdNode
	if ring.count == MaxHolds {
		node = ring.last.next
		ring.completeSince = max(ring.completeSince, node.Ended)
		h.bytes -= len(node.Metadata)
	} else {
		node = h.allocNode()
		if ring.last == nil {
			node.next = node
		} else {
			node.next, ring.last.next = ring.last.next, node
		}
		ring.count++
		h.bytes += holdBytes
	}
	ring.last = node
	node.Hold = Hold{
		Session:   e.Session,
		Token:     e.Token,
		Since:     e.Since,
		Ended:     e.At,
		Mode:      e.Mode,
		EndReason: e.How,
		Metadata:  e.Metadata,
	}
	for h.bytes += len(e.Metadata); h.bytes > maxHoldBytes; {
		h.evict(h.oldest())
	}
}

// allocNode returns a node from the free list, or a new one.
func (h *holdStore) allocNode() *holdNode {
	node := h.freeList
	if node == nil {
		return new(holdNode)
	}
	h.freeList = node.next
	return node
}

// evict removes a lock. Its nodes replace the free list, so that the previous free nodes can be
// garbage collected.
func (h *holdStore) evict(e *entry[holdRing]) {
	h.bytes -= nameBytes + len(e.name) + e.value.count*holdBytes
	h.completeSince = max(h.completeSince, e.value.last.Ended)
	first := e.value.last.next
	for node := first; ; node = node.next {
		h.bytes -= len(node.Metadata)
		node.Hold = Hold{}
		if node == e.value.last {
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
		for node := e.value.last.next; yield(&node.Hold) && node != e.value.last; node = node.next {
		}
	}, e.value.completeSince
}
