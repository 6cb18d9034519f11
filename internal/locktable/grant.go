package locktable

// This file determines which holds and waiters are in effect and which waiters can be granted.
//
// A lock admits a request if none of its holders and earlier waiters blocks that request. A request
// is granted when all its locks admit it.
//
// A record is obsolete if its session has ended or its deadline is not after t.now. An obsolete
// hold is not valid and an obsolete waiter is not granted, even though the record may still exist.

// isValid reports whether the hold belongs to a live session or is an unexpired lease.
func (t *Table) isValid(h *hold) bool {
	if h.session != nil {
		return h.session.Alive()
	}
	x := h.extras()
	return x.endReason == NotEnded && t.now < x.expiresAt
}

// blocks reports whether the hold blocks other requests. It does while it is valid, and until its
// lock-delay and its minimum hold time have passed.
func (t *Table) blocks(h *hold) bool {
	if t.isValid(h) {
		return true
	}
	x := h.extras()
	if h.session == nil && x.endReason != NotEnded {
		return t.now < x.expiresAt
	}
	return t.now < t.blockedUntil(h)
}

// isAbnormal reports whether the holder may have left unfinished work if its hold ended for this
// reason.
func isAbnormal(reason EndReason) bool {
	return reason == Expired || reason == Forgotten || reason == Broken
}

// isWaiting reports whether the waiter has no outcome, belongs to a live session and has neither
// timed out nor been skipped.
func (t *Table) isWaiting(w *waiter) bool {
	return w.outcome.Code == 0 && w.session.Alive() && t.now < w.timeoutAt && !w.isSkipped()
}

// hasObsolete reports whether the table may contain obsolete records.
func (t *Table) hasObsolete() bool {
	first := t.deadlines.first()
	return t.sessions.OldestEnded() != nil || (first != nil && first.at <= t.now)
}

// tally summarizes the holders of one lock and the waiters ahead of a request.
type tally struct {
	holders      int      // number of holders, or of taken slots for a semaphore
	hasExclusive bool     // a holder is exclusive
	waiters      int      // number of waiters, or of requested slots for a semaphore
	hasWriter    bool     // a waiter is exclusive
	hasOrphans   bool     // ended sessions have records whose removal will unblock waiters
	limits       limitSet // limits of the holders and waiters
}

// admits reports whether lock l with this tally admits a request. A waiter for more slots than
// SetSlots has left is admitted only if there are no holders and no waiters ahead of it.
func (n tally) admits(l *lock, mode Mode, d demand) bool {
	switch mode {
	case Exclusive:
		return n.holders == 0 && n.waiters == 0
	case Shared:
		return !n.hasExclusive && !n.hasWriter
	default:
		taken := n.holders + n.waiters
		return taken == 0 || taken+d.slots <= int(l.lowestLimit(n.limits.union(d.limits)))
	}
}

// addHold adds a holder to the tally.
func (n *tally) addHold(h *hold) {
	n.holders += h.slotCount()
	n.hasExclusive = n.hasExclusive || h.mode == Exclusive
	n.limits = n.limits.union(limitOf(h.details().limit))
}

// addWaiters adds the demand of waiters to the tally.
func (n *tally) addWaiters(d demand) {
	n.waiters += d.slots
	n.limits = n.limits.union(d.limits)
}

// demand returns the demand of a new request for an existing lock.
func (c *Acquire) demand() demand {
	return demand{slots: int(max(c.Count, 1)), limits: limitOf(c.Limit)}
}

// tallyHolders returns a tally of the holds that block other requests for the lock.
func (t *Table) tallyHolders(l *lock) (n tally) {
	if l.expanded == nil {
		if l.soleHold != nil && (!t.skipsObsoleteRecords() || t.blocks(l.soleHold)) {
			n.holders, n.hasExclusive = 1, true
		}
		return n
	}
	if t.hasObsoleteRecordsV1() {
		return t.tallyHoldersV1(l)
	}
	n.holders, n.limits = l.expanded.slotsInUse(), l.expanded.holderLimits()
	if n.holders > 0 {
		n.hasExclusive = l.expanded.holders.first().mode == Exclusive
	}
	return n
}

// admits reports whether the lock admits a new request at position pos. It returns false while the
// lock has deferred grants, so that the request does not overtake the waiters that are due to be
// granted. Those waiters are granted by a Tick or when obsolete records are removed.
func (t *Table) admits(l *lock, a *Acquire, pos position) bool {
	s := l.expanded
	if s != nil && s.deferredKey != 0 {
		return false
	}
	if t.hasObsoleteRecordsV1() {
		return t.admitsV1(l, nil, a.Mode)
	}
	n := t.tallyHolders(l)
	if s != nil {
		writer := s.queue.firstWriter()
		n.hasWriter = writer != nil && writer.pos < pos
		n.addWaiters(s.queue.demandBefore(pos))
	}
	return n.admits(l, a.Mode, a.demand())
}

// admits reports whether the holders of the lock and the waiters ahead of w allow w to be granted.
func (s *expandedState) admits(w *waiter) bool {
	holder := s.holders.first()
	switch w.mode {
	case Exclusive:
		return holder == nil && s.queue.first() == w
	case Shared:
		writer := s.queue.firstWriter()
		return (holder == nil || holder.mode != Exclusive) && (writer == nil || writer.pos > w.pos)
	default:
		n := tally{holders: s.slotsInUse(), limits: s.holderLimits()}
		n.addWaiters(s.queue.demandBefore(w.pos))
		return n.admits(s.lock, Slot, w.demand())
	}
}

// firstBlocked returns the position of the first waiter that the lock does not admit, or endPos if
// it admits all of them. The lock admits no waiter behind that position.
func (s *expandedState) firstBlocked(endPos position) position {
	w := s.queue.first()
	if s.lock.limit > 0 {
		inUse, limits := s.slotsInUse(), s.holderLimits()
		w = s.queue.firstReaching(func(d demand) bool {
			return d.slots > 0 && inUse+d.slots > int(s.lock.lowestLimit(limits.union(d.limits)))
		})
		if w != nil && s.admits(w) {
			// The waiter exceeds the limit, but is admitted because no slots are in use.
			w = s.queue.after(w.pos)
		}
	} else if holder := s.holders.first(); holder == nil || holder.mode != Exclusive {
		w = s.queue.firstWriter()
		if w != nil && s.admits(w) {
			w = s.queue.after(w.pos)
		}
	}
	if w == nil {
		return endPos
	}
	return w.pos
}

// admittedExcept reports whether all locks of the waiter, other than skipLock, admit it.
func (t *Table) admittedExcept(w *waiter, skipLock *lock) bool {
	for _, l := range w.locks {
		if l != skipLock && ((l.expanded.deferredKey != 0 && w.pos >= l.expanded.scanFrom) || !l.expanded.admits(w)) {
			return false
		}
	}
	return true
}

// markForScan schedules the lock for processFreed. It must be called before a hold or waiter is
// removed from the lock, because it records which waiters were blocked before the removal.
func (t *Table) markForScan(l *lock) {
	s := l.expanded
	if !l.freed {
		t.scans.addFreed(l)
		if s.deferredKey == 0 {
			s.scanFrom = s.firstBlocked(makePosition(0, t.entry.index))
		}
	}
	if t.hasObsoleteRecordsV1() {
		s.scanFrom = 0 // Version 1 may have skipped waiters that the lock admits.
	}
}

// processFreed grants the waiters of the locks in t.scans.freed and removes the locks that are
// empty.
func (t *Table) processFreed() {
	if len(t.scans.freed) == 0 {
		return
	}
	startPos := t.scanStartV1()
	for i := 0; i < len(t.scans.freed); i++ {
		l := t.scans.takeFreed(i)
		if l.removed {
			continue
		}
		t.scans.countScanned()
		t.budget.chargeSteps(1)
		if t.hasObsoleteRecordsV1() {
			t.grantWaitersV1(l)
		} else {
			t.grantWaiters(l, min(startPos, l.expanded.scanFrom))
		}
		if l.isEmpty() && !l.removed {
			t.removeLock(l, l.expanded.lastEnd)
		}
	}
	t.scans.clearFreed()
}

// removeIfEmpty removes each of the given freed locks if it is empty. Cluster version 1 leaves this
// to processFreed.
func (t *Table) removeIfEmpty(locks ...*lock) {
	for _, l := range locks {
		if t.removesEmptyLocksEarly() && l.isEmpty() {
			t.scans.countScanned()
			t.removeLock(l, l.expanded.lastEnd)
		}
	}
}

// grantWaiters grants the waiters of a lock in order, starting at position startPos, until it
// reaches a waiter that the lock does not admit. It rejects waiters that would duplicate a lease
// ID. A waiter that is still blocked on another lock stays in the queue, and blocks the conflicting
// requests behind it.
func (t *Table) grantWaiters(l *lock, startPos position) {
	s := l.expanded
	if s.pool != nil {
		return // see servePools
	}
	if s.skipBefore != 0 && !t.removeSkipped(s) {
		t.deferGrants(l, startPos)
		return
	}
	next := s.queue.atOrAfter(startPos)
	if t.defersWholeQueue() {
		// In version 1, the first waiter decides whether grants are deferred, even if the lock
		// already admitted that waiter before it was freed.
		next = s.queue.first()
	}
	if next == nil || !s.admits(next) {
		return
	}
	if t.inEmbargo() || !t.hasBudget(grantBudget) {
		t.deferGrants(l, next.pos)
		return
	}
	for w := s.queue.atOrAfter(startPos); w != nil && s.admits(w); w = s.queue.after(w.pos) {
		if !t.hasBudget(grantBudget) {
			t.deferGrants(l, w.pos)
			return
		}
		t.budget.chargeSteps(len(w.locks))
		if !t.isWaiting(w) || !t.admittedExcept(w, l) || t.holdsBackRun(w) {
			continue
		}
		if t.leaseIDInUse(w.locks, w.extras().leaseID) {
			t.failWaiter(w, AlreadyHeld)
		} else {
			t.grantWaiter(w)
		}
	}
}

// deferGrants records that the waiters of the lock, starting at position startPos, may be grantable
// but must be left to a later entry.
func (t *Table) deferGrants(l *lock, startPos position) {
	if s := l.expanded; s.deferredKey == 0 {
		if t.defersWholeQueue() {
			startPos = 0
		}
		t.scans.addDeferred(s, t.entry.nextOrdinal(), startPos)
		t.touch(s)
	}
}

func (t *Table) clearDeferred(l *lock) {
	if s := l.expanded; s != nil && s.deferredKey != 0 {
		t.scans.removeDeferred(s)
		t.touch(s)
	}
}

// removeLock removes an empty lock from the table. If its last hold ended abnormally, a tombstone
// preserves the end reason for the next holder.
func (t *Table) removeLock(l *lock, last lastEnd) {
	t.locks.remove(l)
	t.markItemFree(l.name)
	if l.expanded != nil {
		t.clearDeferred(l)
		t.touch(l.expanded)
	}
	if isAbnormal(last.How) {
		t.addTombstone(l.name, last)
	}
}
