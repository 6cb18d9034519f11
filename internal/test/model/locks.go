package model

import (
	"slices"

	"github.com/lockd/lockd/lockd/locktable"
)

// valid reports whether h belongs to a live session or is an unexpired lease.
func (m *Model) valid(h *hold) bool {
	if h.session != nil {
		return h.session.endReason == locktable.NotEnded
	}
	return h.delayReason == locktable.NotEnded && m.now < h.until
}

// blocks reports whether h keeps its locks unavailable, because it is valid or within its
// lock-delay or minimum hold.
func (m *Model) blocks(h *hold) bool {
	switch {
	case m.valid(h):
		return true
	case h.session != nil:
		return m.now < h.blockedUntil()
	case h.delayReason != locktable.NotEnded, h.retainedAs != locktable.NotEnded:
		return m.now < h.until
	default:
		return m.now < addSaturating(h.until, h.delay)
	}
}

func isAbnormal(reason locktable.EndReason) bool {
	return reason == locktable.Expired || reason == locktable.Forgotten || reason == locktable.Broken
}

func (m *Model) isWaiting(w *waiter) bool {
	return w.outcome.Code == 0 && w.session.endReason == locktable.NotEnded && m.now < w.until
}

// holdCounts and waiterCounts report whether a hold or waiter is considered when deciding a grant.
// In cluster version 1 it stops counting when it ends. From version 2 on, it counts until it is
// removed.

func (m *Model) holdCounts(h *hold) bool     { return m.version > 1 || m.blocks(h) }
func (m *Model) waiterCounts(w *waiter) bool { return m.version > 1 || m.isWaiting(w) }

// occupancy summarizes the holders and earlier waiters that are ahead of a request.
type occupancy struct {
	count     int // number of holders and waiters, or of their slots
	exclusive bool
}

func (a *occupancy) add(mode locktable.Mode, count int) {
	a.count += count
	a.exclusive = a.exclusive || mode == locktable.Exclusive
}

// slotCount returns the number of slots that req needs. A request for a read-write lock counts as
// one.
func slotCount(req *locktable.Acquire) int { return int(max(req.Count, 1)) }

// admits reports whether req can be granted without delaying any holder or waiter ahead of it. A
// request for more slots than the limit is granted when nothing is ahead of it.
func (a *occupancy) admits(req *locktable.Acquire, limit uint32) bool {
	switch req.Mode {
	case locktable.Exclusive:
		return a.count == 0
	case locktable.Shared:
		return !a.exclusive
	default:
		return a.count == 0 || a.count+slotCount(req) <= int(limit)
	}
}

// admitsNone reports whether no further request of any mode can be granted.
func (a *occupancy) admitsNone(limit uint32) bool {
	return a.exclusive || limit > 0 && a.count >= int(limit)
}

// holderOccupancy returns the occupancy of the holders of l.
func (m *Model) holderOccupancy(l *lock) occupancy {
	var a occupancy
	for _, h := range l.holders {
		if m.holdCounts(h) {
			a.add(h.mode, h.count)
		}
	}
	return a
}

// canGrant reports whether l can grant req at queue position pos now. A lock with deferred grants
// does not grant to other requests.
func (m *Model) canGrant(l *lock, req *locktable.Acquire, pos queuePos) bool {
	a := m.holderOccupancy(l)
	for _, w := range l.queue {
		if w.before(pos) && m.waiterCounts(w) {
			a.add(w.req.Mode, slotCount(w.req))
		}
	}
	return !slices.Contains(m.deferred, l) && a.admits(req, l.limit)
}

// slotsAhead returns the total slot count of the waiters ahead of pos.
func (m *Model) slotsAhead(l *lock, pos queuePos) int {
	n := 0
	for _, w := range l.queue {
		if w.before(pos) && m.waiterCounts(w) {
			n += slotCount(w.req)
		}
	}
	return n
}

func (m *Model) queueLen(l *lock) int {
	n := 0
	for _, w := range l.queue {
		if m.waiterCounts(w) {
			n++
		}
	}
	return n
}

// markFreed schedules l for promotion. It must be called before a hold or waiter is removed from l,
// because it records the first waiter that is blocked at that point.
func (m *Model) markFreed(l *lock) {
	if slices.Contains(m.freed, l) {
		return
	}
	m.freed = append(m.freed, l)
	if slices.Contains(m.deferred, l) {
		return
	}
	l.firstBlocked = queuePos{index: m.index}
	a := m.holderOccupancy(l)
	for _, w := range l.queue {
		if !a.admits(w.req, l.limit) {
			l.firstBlocked = w.queuePos
			return
		}
		if m.waiterCounts(w) {
			a.add(w.req.Mode, slotCount(w.req))
		}
	}
}

// promoteFreed grants the eligible waiters of each freed lock in order, and deletes the locks that
// are no longer in use.
func (m *Model) promoteFreed() {
	for len(m.freed) > 0 {
		l := m.freed[0]
		m.freed = m.freed[1:]
		m.promote(l)
		m.deleteIfUnused(l)
	}
}

// promote scans the queue of l and grants each eligible waiter. During an embargo it defers the
// grants.
func (m *Model) promote(l *lock) {
	// Copy l.firstBlocked, because rejecting a waiter changes it.
	a, firstBlocked := m.holderOccupancy(l), l.firstBlocked
	for i := 0; i < len(l.queue) && !a.admitsNone(l.limit); {
		w := l.queue[i]
		if m.isWaiting(w) && a.admits(w.req, l.limit) && (m.version < 2 || !w.before(firstBlocked)) {
			if m.clock < m.embargo {
				if !slices.Contains(m.deferred, l) {
					m.deferred, l.firstBlocked = append(m.deferred, l), w.queuePos
				}
				return
			}
			if m.otherLocksCanGrant(w, l) {
				if m.isDuplicateLease(w.req.Names, w.req.LeaseID) {
					m.failWaiter(w, locktable.AlreadyHeld) // removes w from the queue
					continue
				}
				m.grantWaiter(w) // removes w from the queue
				a.add(w.req.Mode, slotCount(w.req))
				continue
			}
		}
		if i++; m.waiterCounts(w) {
			a.add(w.req.Mode, slotCount(w.req))
		}
	}
}

// otherLocksCanGrant reports whether all of w's locks other than except can grant it now.
func (m *Model) otherLocksCanGrant(w *waiter, except *lock) bool {
	for _, name := range w.req.Names {
		if l := m.locks[name]; l != except && !m.canGrant(l, w.req, w.queuePos) {
			return false
		}
	}
	return true
}

// deleteIfUnused deletes l if it has no holders, no waiters and no fixed slot limit. If its last
// hold ended abnormally, the reason is saved for the next holder.
func (m *Model) deleteIfUnused(l *lock) {
	if m.locks[l.name] != l || len(l.holders)+len(l.queue) > 0 || l.fixed {
		return
	}
	delete(m.locks, l.name)
	m.deferred = without(m.deferred, l)
	if isAbnormal(l.lastEnd.How) {
		m.endings[l.name] = l.lastEnd
	}
}

// cleanUp removes the holds and waiters of ended sessions from the named lock and performs its
// deferred grants. It is called before a command accesses the lock.
func (m *Model) cleanUp(name string) {
	l := m.locks[name]
	if l == nil || len(m.endedSessions)+len(m.deferred) == 0 {
		return
	}
	for _, h := range slices.Clone(l.holders) {
		if h.session != nil && h.session.endReason != locktable.NotEnded {
			m.endHold(h, h.session.endReason, h.session.endedAt)
		}
	}
	for _, w := range slices.Clone(l.queue) {
		if w.session.endReason != locktable.NotEnded {
			m.dropWaiter(w)
		}
	}
	m.promoteFreed()
	if slices.Contains(m.deferred, l) && m.clock >= m.embargo {
		m.grantDeferred(l)
	}
}

// grantDeferred performs the grants of l that were deferred by an embargo.
func (m *Model) grantDeferred(l *lock) {
	m.markFreed(l)
	m.deferred = without(m.deferred, l)
	m.promoteFreed()
}

// getOrCreateLock returns the named lock, creating it if necessary.
func (m *Model) getOrCreateLock(name string, limit uint32) *lock {
	l := m.locks[name]
	if l == nil {
		l = &lock{name: name, limit: limit}
		m.locks[name] = l
		if last, ok := m.endings[name]; ok {
			l.lastEnd = last
			delete(m.endings, name)
			m.initFloor(l)
		}
	}
	return l
}

// initFloor sets the initial floor of a new lock to the most recently granted token. It does
// nothing if the floor is already set.
func (m *Model) initFloor(l *lock) {
	if !l.hasFloor {
		l.floor, l.hasFloor = m.counter, true
	}
}
