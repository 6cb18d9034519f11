package locktable

import (
	"encoding/binary"

	"github.com/lockd/lockd/session"
)

// From cluster version 8 on, an exclusive hold with unfinished work is pinned: it remains the
// previous hold of its locks until another exclusive hold ends. Other holders cannot repair that
// work, so their ends must not hide it.
//
// An abnormal end is pinned in the lock or its tombstone, and a reported outcome in the run record.

// lastEnd is the stored end of a lock's previous hold.
type lastEnd struct {
	HoldEnd
	pinned bool
}

// pinnedEnd is the flag for lastEnd.pinned in the byte of the end reason.
const pinnedEnd = 1 << 6

// canPin reports whether unfinished work under h is pinned.
func (t *Table) canPin(h *hold) bool { return h.mode == Exclusive && t.pinsFailures() }

// replacesPrevious reports whether h becomes the previous hold of l when it ends.
func (t *Table) replacesPrevious(l *lock, h *hold) bool {
	if h.mode == Exclusive {
		return true
	}
	if l.expanded != nil && l.expanded.lastEnd.pinned {
		return false
	}
	r := t.runs.byName[l.name]
	return r == nil || !r.pinned
}

func (t *Table) newLastEnd(h *hold, end HoldEnd) lastEnd {
	return lastEnd{HoldEnd: end, pinned: isAbnormal(end.How) && t.canPin(h)}
}

// setLastEnd stores the end of h in s, unless end is zero or an earlier hold stays pinned.
func (t *Table) setLastEnd(s *expandedState, h *hold, end HoldEnd) {
	if end != (HoldEnd{}) && t.replacesPrevious(s.lock, h) {
		s.lastEnd = t.newLastEnd(h, end)
	}
}

func (e lastEnd) appendTo(b []byte) []byte {
	packed := byte(e.How)
	if e.pinned {
		packed |= pinnedEnd
	}
	return binary.AppendUvarint(append(b, packed), e.Token)
}

func readLastEnd(c *session.Cursor) (lastEnd, error) {
	packed := c.Byte()
	end := HoldEnd{How: EndReason(packed &^ pinnedEnd), Token: c.Uint64()}
	if end.How > Forgotten {
		return lastEnd{}, session.ErrRange
	}
	return lastEnd{HoldEnd: end, pinned: packed&pinnedEnd != 0}, nil
}
