package locktable

// This file determines which holds and waits are in effect and which waiters can be granted.
//
// A record is obsolete if its session has ended or its deadline is not after t.now. An obsolete
// hold is not valid and an obsolete wait is not granted, even though the record may still exist.

// isValid reports whether the hold belongs to a live session or is an unexpired lease.
func (t *Table) isValid(h *hold) bool {
	if h.session != nil {
		return h.session.Alive()
	}
	x := h.extras()
	return x.endReason == NotEnded && t.now < x.until
}

// blocks reports whether the hold is valid, or its lock-delay or minimum has not passed.
func (t *Table) blocks(h *hold) bool {
	if t.isValid(h) {
		return true
	}
	x := h.extras()
	if h.session == nil && x.endReason != NotEnded {
		return t.now < x.until
	}
	return t.now < t.blockedUntil(h)
}

// isAbnormal reports whether a hold that ended for this reason may have left unfinished work.
func isAbnormal(reason EndReason) bool {
	return reason == Expired || reason == Forgotten || reason == Broken
}

// isWaiting reports whether the wait has no outcome, belongs to a live session and has not timed
// out.
func (t *Table) isWaiting(w *wait) bool {
	return w.outcome.Code == 0 && w.session.Alive() && t.now < w.until
}

// hasObsolete reports whether the table may contain obsolete records.
func (t *Table) hasObsolete() bool {
	first := t.deadlines.first()
	return t.sessions.OldestEnded() != nil || first != nil && first.at <= t.now
}

// tally summarizes the holders of one lock and the waiters ahead of a request.
type tally struct {
	holders   int  // number of holders, or of taken slots for a semaphore
	exclusive bool // a holder is exclusive
	ahead     int  // number of waiters, or of requested slots for a semaphore
	writers   bool // a waiter is exclusive
	orphans   bool // ended sessions have records whose removal will unblock waiters
}

// admits reports whether a lock with this tally can grant a request. A request for more slots than
// the limit is granted once it has the lock to itself.
func (n tally) admits(mode Mode, limit uint32, slots int) bool {
	switch mode {
	case Exclusive:
		return n.holders == 0 && n.ahead == 0
	case Shared:
		return !n.exclusive && !n.writers
	default:
		taken := n.holders + n.ahead
		return taken == 0 || taken+slots <= int(limit)
	}
}

// tallyHolders returns a tally of the holds that block other requests for the lock.
func (t *Table) tallyHolders(l *lock) (n tally) {
	if l.shared == nil {
		if l.sole != nil && (t.version > VersionFirst || t.blocks(l.sole)) {
			n.holders, n.exclusive = 1, true
		}
		return n
	}
	if t.hasObsoleteV1() {
		return t.tallyHoldersV1(l)
	}
	if n.holders = l.shared.taken(); n.holders > 0 {
		n.exclusive = l.shared.holders.first().mode == Exclusive
	}
	return n
}

// admits reports whether the lock can grant a new request at position pos. It returns false while
// the lock has deferred grants, so that the request does not overtake those waiters. They are
// granted by a Tick or when obsolete records are removed.
func (t *Table) admits(l *lock, a *Acquire, pos position) bool {
	s := l.shared
	if s != nil && s.deferredKey != 0 {
		return false
	}
	if t.hasObsoleteV1() {
		return t.admitsV1(l, nil, a.Mode, l.limit)
	}
	n := t.tallyHolders(l)
	if s != nil {
		writer := s.queue.firstWriter()
		n.ahead, n.writers = s.queue.widthBefore(pos), writer != nil && writer.pos < pos
	}
	return n.admits(a.Mode, l.limit, int(max(a.Count, 1)))
}

// admits reports whether the holders of the lock and the waiters ahead of w allow w to be granted.
func (s *sharedState) admits(w *wait) bool {
	holder := s.holders.first()
	switch w.mode {
	case Exclusive:
		return holder == nil && s.queue.first() == w
	case Shared:
		writer := s.queue.firstWriter()
		return (holder == nil || holder.mode != Exclusive) && (writer == nil || writer.pos > w.pos)
	default:
		return tally{holders: s.taken(), ahead: s.queue.widthBefore(w.pos)}.admits(Slot, s.lock.limit, w.width())
	}
}

// firstBlocked returns the position of the first waiter that the lock does not admit, or next if it
// admits all of them. The lock admits no waiter behind that position.
func (s *sharedState) firstBlocked(next position) position {
	w := s.queue.first()
	if s.lock.limit > 0 {
		if w = s.queue.firstExceeding(max(int(s.lock.limit)-s.taken(), 0)); w != nil && s.admits(w) {
			w = s.queue.after(w.pos) // The waiter exceeds the limit but has the lock to itself.
		}
	} else if holder := s.holders.first(); holder == nil || holder.mode != Exclusive {
		if w = s.queue.firstWriter(); w != nil && s.admits(w) {
			w = s.queue.after(w.pos)
		}
	}
	if w == nil {
		return next
	}
	return w.pos
}

// admittedExcept reports whether all locks of the wait can grant it. It skips the lock except.
func (t *Table) admittedExcept(w *wait, except *lock) bool {
	for _, l := range w.locks {
		if l != except && (l.shared.deferredKey != 0 && w.pos >= l.shared.scanFrom || !l.shared.admits(w)) {
			return false
		}
	}
	return true
}

// markFreed schedules the lock for promoteFreed. It must be called before a hold or wait is removed
// from the lock, because it records which waiters are still blocked.
func (t *Table) markFreed(l *lock) {
	s := l.shared
	if !l.freed {
		l.freed = true
		t.freed = append(t.freed, l)
		t.unscanned++
		if s.deferredKey == 0 {
			s.scanFrom = s.firstBlocked(makePosition(0, t.index))
		}
	}
	if t.hasObsoleteV1() {
		s.scanFrom = 0 // Version 1 may have skipped waiters that the lock admits.
	}
}

// promoteFreed grants the waiters of the locks in t.freed and removes the locks that are empty.
func (t *Table) promoteFreed() {
	if len(t.freed) == 0 {
		return
	}
	from := t.scanStartV1()
	for i := 0; i < len(t.freed); i++ {
		l := t.freed[i]
		t.freed[i], l.freed = nil, false
		if l.removed {
			continue
		}
		t.unscanned--
		t.cost.Steps++
		if t.hasObsoleteV1() {
			t.promoteV1(l)
		} else {
			t.promote(l, min(from, l.shared.scanFrom))
		}
		if l.empty() && !l.removed {
			t.removeLock(l, l.shared.last)
		}
	}
	t.freed, t.unscanned = t.freed[:0], 0
}

// removeIfEmpty removes each of the given freed locks if it is empty. Cluster version 1 leaves this
// to promoteFreed.
func (t *Table) removeIfEmpty(locks ...*lock) {
	for _, l := range locks {
		if t.version > VersionFirst && l.empty() {
			t.unscanned--
			t.removeLock(l, l.shared.last)
		}
	}
}

// promote grants the waiters of a lock in order, starting at position from, until one has to wait.
// It rejects waiters that would duplicate a lease ID. A request that still waits for another of its
// names blocks the conflicting requests behind it.
func (t *Table) promote(l *lock, from position) {
	s := l.shared
	next := s.queue.atOrAfter(from)
	if t.version == VersionFirst {
		// Version 1 defers a lock that admits any waiter, even if it admitted that waiter before.
		next = s.queue.first()
	}
	if next == nil || !s.admits(next) {
		return
	}
	if t.clock < t.embargo || !t.hasBudget(grantBudget) {
		t.deferGrants(l, next.pos)
		return
	}
	for w := s.queue.atOrAfter(from); w != nil && s.admits(w); w = s.queue.after(w.pos) {
		if !t.hasBudget(grantBudget) {
			t.deferGrants(l, w.pos)
			return
		}
		t.cost.Steps += len(w.locks)
		if !t.isWaiting(w) || !t.admittedExcept(w, l) {
			continue
		}
		if t.leaseIDInUse(w.locks, w.extras().lease) {
			t.failWait(w, AlreadyHeld)
		} else {
			t.grantWait(w)
		}
	}
}

// deferGrants records that the waiters of the lock, starting at position from, may be grantable but
// must be left to a later entry.
func (t *Table) deferGrants(l *lock, from position) {
	if s := l.shared; s.deferredKey == 0 {
		if t.version == VersionFirst {
			from = 0
		}
		s.deferredKey, s.scanFrom = t.nextOrdinal(), from
		t.deferred.push(s.deferredKey, s)
		t.touch(s)
	}
}

func (t *Table) clearDeferred(l *lock) {
	if s := l.shared; s != nil && s.deferredKey != 0 {
		t.deferred.remove(s.deferredKey)
		s.deferredKey = 0
		t.touch(s)
	}
}

// removeLock removes an empty lock from the table. If its last hold ended abnormally, a tombstone
// preserves that ending.
func (t *Table) removeLock(l *lock, last Ending) {
	l.removed = true
	delete(t.locks, l.name)
	t.catalog.remove(l)
	if l.shared != nil {
		t.clearDeferred(l)
		t.touch(l.shared)
	}
	if isAbnormal(last.How) {
		t.addTombstone(l.name, last)
	}
}
