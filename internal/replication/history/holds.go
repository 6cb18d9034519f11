package history

import (
	"iter"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// HoldsMost is how many holds of one lock are remembered.
const HoldsMost = 20

// What is remembered of all locks, in bytes: at most, for each name, and for each hold besides its metadata.
const (
	holdsBytes = 10 << 20
	nameBytes  = 160
	holdBytes  = 112
)

// Hold is a hold that has ended.
type Hold struct {
	Session      session.Life // zero for a lease
	Token        uint64
	Since, Ended time.Duration // cluster time
	Mode         locktable.Mode
	How          locktable.How
	Metadata     []byte
}

// holds are the last holds of each lock.
type holds struct {
	names[past]
	bytes int
	from  time.Duration // of a lock that is not known, nothing is since then
	spare *ended
}

// past is what is known of one lock.
type past struct {
	last  *ended
	count int
	from  time.Duration // all that ended since then is known
}

// ended is a hold in the circle of those of one lock.
type ended struct {
	Hold
	next *ended // the one that ended after this one; of the last one: the first
}

func (h *holds) add(e *locktable.Event) {
	lock := h.use(e.Name)
	if lock == nil {
		lock = h.names.add(e.Name)
		lock.value.from = h.from
		h.bytes += nameBytes + len(e.Name)
	}
	p := &lock.value
	var one *ended
	if p.count == HoldsMost {
		one = p.last.next
		p.from = max(p.from, one.Ended)
		h.bytes -= len(one.Metadata)
	} else {
		one = h.take()
		if p.last == nil {
			one.next = one
		} else {
			one.next, p.last.next = p.last.next, one
		}
		p.count++
		h.bytes += holdBytes
	}
	p.last = one
	one.Hold = Hold{Session: e.Session, Token: e.Token, Since: e.Since, Ended: e.At, Mode: e.Mode, How: e.How, Metadata: e.Metadata}
	for h.bytes += len(e.Metadata); h.bytes > holdsBytes; {
		h.forget(h.longestUnused())
	}
}

// take returns a hold to be filled.
func (h *holds) take() *ended {
	one := h.spare
	if one == nil {
		return new(ended)
	}
	h.spare = one.next
	return one
}

// forget forgets a lock. Its holds are used again, but for those of the time before.
func (h *holds) forget(e *entry[past]) {
	h.bytes -= nameBytes + len(e.name) + e.value.count*holdBytes
	h.from = max(h.from, e.value.last.Ended)
	first := e.value.last.next
	for one := first; ; one = one.next {
		h.bytes -= len(one.Metadata)
		one.Hold = Hold{}
		if one == e.value.last {
			break
		}
	}
	e.value.last.next, h.spare = nil, first
	h.remove(e)
}

// of returns what is known of a lock, in the order in which the holds ended, and since when that is all.
func (h *holds) of(name string) (known iter.Seq[*Hold], from time.Duration) {
	e := h.byName[name]
	if e == nil {
		return func(func(*Hold) bool) {}, h.from
	}
	return func(yield func(*Hold) bool) {
		for one := e.value.last.next; yield(&one.Hold) && one != e.value.last; one = one.next {
		}
	}, e.value.from
}
