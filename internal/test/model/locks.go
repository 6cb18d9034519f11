package model

import (
	"slices"

	"github.com/lockd/lockd/lockd/locktable"
)

// valid reports whether the hold has a living holder.
func (m *Model) valid(h *hold) bool {
	if h.client != nil {
		return h.client.how == locktable.NotEnded
	}
	return h.nobody == locktable.NotEnded && m.now < h.until
}

// blocks reports whether the hold keeps others out: it is valid, or in its lock-delay.
func (m *Model) blocks(h *hold) bool {
	switch {
	case m.valid(h):
		return true
	case h.client != nil:
		return m.now < h.takenUntil()
	case h.nobody != locktable.NotEnded, h.retainedAs != locktable.NotEnded:
		return m.now < h.until
	default:
		return m.now < sum(h.until, h.delay)
	}
}

func bad(how locktable.How) bool {
	return how == locktable.Expired || how == locktable.Forgotten || how == locktable.Broken
}

func (m *Model) waiting(w *wait) bool {
	return w.outcome.Code == 0 && w.client.how == locktable.NotEnded && m.now < w.until
}

// Up to cluster version 1 what has ended counts as gone, from version 2 on it counts until it is removed.

func (m *Model) keepsOut(h *hold) bool { return m.version > 1 || m.blocks(h) }
func (m *Model) stands(w *wait) bool   { return m.version > 1 || m.waiting(w) }

// ahead is who stands in front of a request: holders and earlier waiters.
type ahead struct {
	count     int // of them, or of their slots
	exclusive bool
}

func (a *ahead) add(mode locktable.Mode, count int) {
	a.count += count
	a.exclusive = a.exclusive || mode == locktable.Exclusive
}

// countOf returns how many slots a request wants. In a lock without slots it counts as one.
func countOf(q *locktable.Acquire) int { return int(max(q.Count, 1)) }

// admit reports whether a request behind them may be granted: it harms nobody whom it overtakes. Who wants more slots than there are gets
// them when it is alone.
func (a *ahead) admit(q *locktable.Acquire, limit uint32) bool {
	switch q.Mode {
	case locktable.Exclusive:
		return a.count == 0
	case locktable.Shared:
		return !a.exclusive
	default:
		return a.count == 0 || a.count+countOf(q) <= int(limit)
	}
}

// admitNobody reports whether no request behind them may be granted, whatever it is.
func (a *ahead) admitNobody(limit uint32) bool {
	return a.exclusive || limit > 0 && a.count >= int(limit)
}

// holding returns who holds the lock.
func (m *Model) holding(l *lock) ahead {
	var a ahead
	for _, h := range l.holders {
		if m.keepsOut(h) {
			a.add(h.mode, h.count)
		}
	}
	return a
}

// grants reports whether the lock grants a request at this place now: while it has others to grant to that were left, it does not.
func (m *Model) grants(l *lock, q *locktable.Acquire, at place) bool {
	a := m.holding(l)
	for _, w := range l.queue {
		if w.before(at) && m.stands(w) {
			a.add(w.ask.Mode, countOf(w.ask))
		}
	}
	return !slices.Contains(m.left, l) && a.admit(q, l.limit)
}

// wanted returns what those want who wait before a place: slots, or the lock.
func (m *Model) wanted(l *lock, at place) int {
	n := 0
	for _, w := range l.queue {
		if w.before(at) && m.stands(w) {
			n += countOf(w.ask)
		}
	}
	return n
}

func (m *Model) queued(l *lock) int {
	n := 0
	for _, w := range l.queue {
		if m.stands(w) {
			n++
		}
	}
	return n
}

// free notes that something is about to leave a lock.
func (m *Model) free(l *lock) {
	if slices.Contains(m.freed, l) {
		return
	}
	m.freed = append(m.freed, l)
	if slices.Contains(m.left, l) {
		return
	}
	l.shut = place{index: m.index}
	a := m.holding(l)
	for _, w := range l.queue {
		if !a.admit(w.ask, l.limit) {
			l.shut = w.place
			return
		}
		if m.stands(w) {
			a.add(w.ask.Mode, countOf(w.ask))
		}
	}
}

// promoteFreed grants, lock after lock and waiter after waiter, what can be granted; and ends the locks with nothing in them.
func (m *Model) promoteFreed() {
	for len(m.freed) > 0 {
		l := m.freed[0]
		m.freed = m.freed[1:]
		m.serve(l)
		m.vanish(l)
	}
}

// serve walks along the queue of a lock.
func (m *Model) serve(l *lock) {
	a, shut := m.holding(l), l.shut // rejecting a waiter moves l.shut
	for i := 0; i < len(l.queue) && !a.admitNobody(l.limit); {
		w := l.queue[i]
		if m.waiting(w) && a.admit(w.ask, l.limit) && (m.version < 2 || !w.before(shut)) {
			if m.clock < m.embargo {
				if !slices.Contains(m.left, l) {
					m.left, l.shut = append(m.left, l), w.place
				}
				return
			}
			if m.everywhere(w, l) {
				if m.duplicate(w.ask.Names, w.ask.LeaseID) {
					m.giveUp(w, locktable.AlreadyHeld) // it leaves the queue
					continue
				}
				m.grantWait(w) // it leaves the queue
				a.add(w.ask.Mode, countOf(w.ask))
				continue
			}
		}
		if i++; m.stands(w) {
			a.add(w.ask.Mode, countOf(w.ask))
		}
	}
}

// everywhere reports whether every lock of the wait but one would grant it.
func (m *Model) everywhere(w *wait, but *lock) bool {
	for _, name := range w.ask.Names {
		if l := m.locks[name]; l != but && !m.grants(l, w.ask, w.place) {
			return false
		}
	}
	return true
}

// vanish ends a lock with nothing in it, unless its number of slots is fixed. If its last hold ended badly, that is remembered for the next holder.
func (m *Model) vanish(l *lock) {
	if m.locks[l.name] != l || len(l.holders)+len(l.queue) > 0 || l.fixed {
		return
	}
	delete(m.locks, l.name)
	m.left = without(m.left, l)
	if bad(l.last.How) {
		m.endings[l.name] = l.last
	}
}

// settle removes what the dead have at a lock, before somebody asks for it by its name.
func (m *Model) settle(name string) {
	l := m.locks[name]
	if l == nil || len(m.dead)+len(m.left) == 0 {
		return
	}
	for _, h := range slices.Clone(l.holders) {
		if h.client != nil && h.client.how != locktable.NotEnded {
			m.end(h, h.client.how, h.client.at)
		}
	}
	for _, w := range slices.Clone(l.queue) {
		if w.client.how != locktable.NotEnded {
			m.drop(w)
		}
	}
	m.promoteFreed()
	if slices.Contains(m.left, l) && m.clock >= m.embargo {
		m.readmit(l)
	}
}

// readmit grants what a lock could not grant in time.
func (m *Model) readmit(l *lock) {
	m.free(l)
	m.left = without(m.left, l)
	m.promoteFreed()
}

// create returns the lock of this name, a new one if there is none.
func (m *Model) create(name string, limit uint32) *lock {
	l := m.locks[name]
	if l == nil {
		l = &lock{name: name, limit: limit}
		m.locks[name] = l
		if last, ok := m.endings[name]; ok {
			l.last = last
			delete(m.endings, name)
			m.setFloor(l)
		}
	}
	return l
}

// setFloor says that what was granted before the lock came to be is below its floor.
func (m *Model) setFloor(l *lock) {
	if !l.floored {
		l.floor, l.floored = m.counter, true
	}
}
