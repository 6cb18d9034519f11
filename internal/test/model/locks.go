package model

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
)

// isValid reports whether h belongs to a live session or is an unexpired lease.
func (m *Model) isValid(h *hold) bool {
	if h.session != nil {
		return h.session.endReason == locktable.NotEnded
	}
	return h.delayReason == locktable.NotEnded && m.now < h.endTime
}

// blocksLocks reports whether h keeps its locks unavailable. That is the case while h is valid, and
// during its lock-delay or minimum hold time.
func (m *Model) blocksLocks(h *hold) bool {
	switch {
	case m.isValid(h):
		return true
	case h.session != nil:
		return m.now < h.blockedUntil()
	case h.delayReason != locktable.NotEnded, h.originalEndReason != locktable.NotEnded:
		return m.now < h.endTime
	default:
		return m.now < addSaturating(h.endTime, h.lockDelay)
	}
}

func isAbnormal(reason locktable.EndReason) bool {
	return reason == locktable.Expired || reason == locktable.Forgotten || reason == locktable.Broken
}

func (m *Model) isWaiting(w *waiter) bool {
	return w.outcome.Code == 0 && w.session.endReason == locktable.NotEnded && m.now < w.deadline
}

// isHoldCounted and isWaiterCounted report whether a hold or waiter is taken into account when
// deciding a grant. In cluster version 1, a hold or waiter is ignored as soon as it ends. From
// version 2 on, it is counted until it is removed.

func (m *Model) isHoldCounted(h *hold) bool     { return m.version > 1 || m.blocksLocks(h) }
func (m *Model) isWaiterCounted(w *waiter) bool { return m.version > 1 || m.isWaiting(w) }

// occupancy summarizes the holders and earlier waiters that are ahead of a request.
type occupancy struct {
	count     int // number of holders and waiters, or of their slots
	exclusive bool
	limits    []uint32 // own limits of the holders and waiters
}

func (o *occupancy) add(mode locktable.Mode, count int, limit uint32) {
	o.limits = append(o.limits, limit)
	o.count += count
	o.exclusive = o.exclusive || mode == locktable.Exclusive
}

// slotCount returns the number of slots that req needs. A request for a read-write lock counts as
// one.
func slotCount(req *locktable.Acquire) int { return int(max(req.Count, 1)) }

// admits reports whether req can be granted without delaying any holder or waiter ahead of it. A
// request for more slots than the limit is granted when nothing is ahead of it.
func (o *occupancy) admits(req *locktable.Acquire, l *lock) bool {
	switch req.Mode {
	case locktable.Exclusive:
		return o.count == 0
	case locktable.Shared:
		return !o.exclusive
	default:
		return o.count == 0 || o.count+slotCount(req) <= int(l.lowestLimit(append(o.limits, req.Limit)))
	}
}

// lowestLimit returns the number of slots for holds and requests with the given limits.
func (l *lock) lowestLimit(limits []uint32) uint32 {
	if l.limit == 0 || l.hasExplicitLimit || l.limitRemoved || len(limits) == 0 {
		return l.limit
	}
	return slices.Min(limits)
}

// admitsNone reports whether no further request of any mode can be granted.
func (o *occupancy) admitsNone(l *lock) bool {
	return o.exclusive || (l.limit > 0 && o.count >= int(l.lowestLimit(o.limits)))
}

// holderOccupancy returns the occupancy of the holders of l.
func (m *Model) holderOccupancy(l *lock) occupancy {
	var o occupancy
	for _, h := range l.holders {
		if m.isHoldCounted(h) {
			o.add(h.mode, h.slotCount, h.limit)
		}
	}
	return o
}

// canGrant reports whether req, at queue position pos, can acquire l now. It reports false while an
// embargo has deferred the grants to l's waiters.
func (m *Model) canGrant(l *lock, req *locktable.Acquire, pos queuePos) bool {
	o := m.holderOccupancy(l)
	for _, w := range l.queue {
		if w.before(pos) && m.isWaiterCounted(w) {
			o.add(w.req.Mode, slotCount(w.req), w.req.Limit)
		}
	}
	return !slices.Contains(m.deferredLocks, l) && o.admits(req, l)
}

// slotsAhead returns the total slot count of the waiters ahead of pos.
func (m *Model) slotsAhead(l *lock, pos queuePos) int {
	n := 0
	for _, w := range l.queue {
		if w.before(pos) && m.isWaiterCounted(w) {
			n += slotCount(w.req)
		}
	}
	return n
}

func (m *Model) queueLen(l *lock) int {
	n := 0
	for _, w := range l.queue {
		if m.isWaiterCounted(w) {
			n++
		}
	}
	return n
}

// markForScan schedules l for grantFreedLocks. It must be called before a hold or waiter is removed
// from l, because it records the first waiter that is blocked at that point.
func (m *Model) markForScan(l *lock) {
	if slices.Contains(m.freedLocks, l) {
		return
	}
	m.freedLocks = append(m.freedLocks, l)
	if slices.Contains(m.deferredLocks, l) {
		return
	}
	l.firstBlocked = queuePos{index: m.index}
	o := m.holderOccupancy(l)
	for _, w := range l.queue {
		if !o.admits(w.req, l) {
			l.firstBlocked = w.queuePos
			return
		}
		if m.isWaiterCounted(w) {
			o.add(w.req.Mode, slotCount(w.req), w.req.Limit)
		}
	}
}

// grantFreedLocks grants each freed lock to its eligible waiters, in order, and deletes the locks
// that are no longer in use.
func (m *Model) grantFreedLocks() {
	for len(m.freedLocks) > 0 {
		l := m.freedLocks[0]
		m.freedLocks = m.freedLocks[1:]
		m.grantWaiters(l)
		m.deleteIfUnused(l)
	}
}

// grantWaiters scans the queue of l and grants the lock to each eligible waiter. During an embargo,
// when the cluster must not grant locks, it defers the grants. A waiter that has ended but is still
// counted also causes that, which determines the order of the deferred locks.
func (m *Model) grantWaiters(l *lock) {
	// Copy l.firstBlocked, because rejecting a waiter changes it.
	o, firstBlocked := m.holderOccupancy(l), l.firstBlocked
	m.removeSkipped(l)
	for i := 0; i < len(l.queue) && !o.admitsNone(l); {
		w := l.queue[i]
		if m.isWaiterCounted(w) && o.admits(w.req, l) && (m.version < 2 || !w.before(firstBlocked)) {
			if m.clock < m.embargoEnd {
				if !slices.Contains(m.deferredLocks, l) {
					m.deferredLocks, l.firstBlocked = append(m.deferredLocks, l), w.queuePos
				}
				return
			}
			if m.isWaiting(w) && m.otherLocksCanGrant(w, l) {
				if m.holdsBackRun(w) {
					if w.outcome.Code == 0 {
						return // w stays at the head of the queue
					}
					continue
				}
				if m.isDuplicateLease(w.req.Names, w.req.LeaseID) {
					m.failWaiter(w, locktable.AlreadyHeld) // removes w from the queue
					continue
				}
				m.grantWaiter(w) // removes w from the queue
				o.add(w.req.Mode, slotCount(w.req), w.req.Limit)
				continue
			}
		}
		i++
		if m.isWaiterCounted(w) {
			o.add(w.req.Mode, slotCount(w.req), w.req.Limit)
		}
	}
}

// otherLocksCanGrant reports whether w can now acquire all of its locks, ignoring the lock except.
func (m *Model) otherLocksCanGrant(w *waiter, except *lock) bool {
	for _, name := range w.req.Names {
		if l := m.locks[name]; l != except && !m.canGrant(l, w.req, w.queuePos) {
			return false
		}
	}
	return true
}

// deleteIfUnused deletes l if it has no holders, no waiters and no slot limit set by SetSlots. If
// its last hold ended abnormally, the reason is saved for the next holder.
func (m *Model) deleteIfUnused(l *lock) {
	if m.locks[l.name] != l || len(l.holders)+len(l.queue) > 0 || l.hasExplicitLimit {
		return
	}
	delete(m.locks, l.name)
	m.deferredLocks = without(m.deferredLocks, l)
	if isAbnormal(l.lastEnd.How) {
		m.deletedLockEnds[l.name] = l.lastEnd
	}
}

// cleanUp removes the holds and waiters of ended sessions from the named lock and performs its
// deferred grants. It is called before a command accesses the lock.
func (m *Model) cleanUp(name string) {
	l := m.locks[name]
	if l == nil || len(m.endedSessions)+len(m.deferredLocks) == 0 {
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
	m.grantFreedLocks()
	if slices.Contains(m.deferredLocks, l) && m.clock >= m.embargoEnd {
		m.grantDeferred(l)
	}
}

// grantDeferred performs the grants of l that were deferred by an embargo.
func (m *Model) grantDeferred(l *lock) {
	m.markForScan(l)
	m.deferredLocks = without(m.deferredLocks, l)
	m.grantFreedLocks()
}

// getOrCreateLock returns the named lock, creating it if necessary.
func (m *Model) getOrCreateLock(name string, limit uint32) *lock {
	l := m.locks[name]
	if l == nil {
		l = &lock{name: name, limit: limit}
		m.locks[name] = l
		if last, ok := m.deletedLockEnds[name]; ok {
			l.lastEnd = last
			delete(m.deletedLockEnds, name)
			m.initFloor(l)
		}
	}
	return l
}

// initFloor sets the floor of a new lock to the most recently granted token. The floor is the
// lowest token that a fenced resource should still accept. initFloor does nothing if the floor is
// already set.
func (m *Model) initFloor(l *lock) {
	if !l.hasFloor {
		l.floor, l.hasFloor = m.lastToken, true
	}
}
