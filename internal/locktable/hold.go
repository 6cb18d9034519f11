package locktable

import (
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// getOrCreateLock returns the named lock, creating it with the given limit if it does not exist.
func (t *Table) getOrCreateLock(name string, limit uint32) *lock {
	l := t.locks.byName[name]
	if l != nil {
		return l
	}
	l = &lock{name: name, limit: limit}
	t.locks.add(l)
	t.markItemUsed(name)
	if last := t.takeTombstone(name); last.How != NotEnded {
		t.ensureExpanded(l).lastEnd = last
	}
	return l
}

func (t *Table) ensureExpanded(l *lock) *expandedState {
	if l.expanded == nil {
		sole := l.soleHold
		l.ensureExpanded(t.issuer.lastToken)
		t.touch(l.expanded)
		if sole != nil {
			t.changes.updateMemory(sole)
		}
	}
	return l.expanded
}

// newHoldExtra returns the optional fields of a hold, or nil if none is set. It takes ownership of
// value and metadata.
func newHoldExtra(
	locks []*lock,
	delay time.Duration,
	lease session.ID,
	ttl time.Duration,
	value, metadata []byte,
	details *holdDetails,
) *holdExtra {
	if len(locks) == 1 && delay == 0 && ttl == 0 && len(value)+len(metadata) == 0 && details == nil {
		return nil
	}
	return &holdExtra{
		otherLocks: slices.Clone(locks[1:]),
		delay:      delay,
		leaseID:    lease,
		ttl:        ttl,
		value:      value,
		metadata:   metadata,
		details:    details,
	}
}

// grant creates a hold on the given locks. The caller must have checked that all of them admit it.
func (t *Table) grant(c *clientSession, owner uint64, mode Mode, locks []*lock, x *holdExtra) Reply {
	t.holds.count++
	h := &hold{
		token:   t.issuer.nextToken(),
		index:   t.entry.index,
		session: c,
		owner:   owner,
		lock:    locks[0],
		extra:   x,
		since:   t.clock,
		levels:  1,
		mode:    mode,
	}
	r := Reply{Code: Granted, Index: t.entry.index, Token: h.token}
	if x != nil && x.ttl > 0 {
		h.session = nil
		if c != nil && t.recordsLeaseAcquirer() {
			x.acquirer = c.Ref().Index
			c.Held.leases++
			x.account = c.Held.account
		}
		t.addUsage(x.account, 0, 1, 0)
		r.Deadline = addSaturating(t.clock, x.ttl)
		t.setHoldDeadline(h, r.Deadline)
		t.holds.indexTakeover(h)
		t.holds.leaseIDs.add(h, 1)
	} else {
		t.linkHold(h)
	}
	if mode == Slot && t.numbersSlots() {
		t.assignSlots(h)
		r.Slot = h.slot
	}
	for _, l := range locks {
		if mode != Exclusive || l.soleHold != nil {
			t.ensureExpanded(l)
		}
	}
	t.setPrevious(&r, locks)
	for _, l := range locks {
		if s := l.expanded; s != nil {
			if mode == Exclusive {
				s.floor = h.token
			}
			s.newestToken = h.token
			r.Behind = max(r.Behind, t.queueLen(l))
			t.touch(s)
		}
		l.add(h)
		if s := l.expanded; s != nil && t.floorFollowsOldestHolder() {
			s.floor = s.holders.first().token
		}
	}
	r.Floor = t.floorOf(h, locks[0])
	t.touch(h)
	t.out.emitHoldEvent(HoldStarted, h, NotEnded, t.now, nil)
	t.notifyChanged(h)
	return r
}

// lastHoldEnd returns how the lock's most recent hold ended. At cluster version 1 it also considers
// the holds of ended sessions that have not been removed yet.
func (t *Table) lastHoldEnd(s *expandedState) HoldEnd {
	last := s.lastEnd.HoldEnd
	if !t.hasObsoleteRecordsV1() {
		return last
	}
	for h := range s.holders.all {
		t.budget.chargeSteps(1)
		if h.session == nil || h.session.Alive() {
			continue
		}
		if reason, _ := t.endOf(h); !moreSevere(last.How, reason) {
			last = HoldEnd{How: reason, Token: h.token}
		}
	}
	return last
}

// floor returns the lock's token floor: the lowest token among its holders at the time of its last
// grant. All holds with lower tokens have ended, including those of an earlier lock with the same
// name. At cluster version 1, only exclusive grants raise the floor.
func (l *lock) floor() uint64 {
	if l.expanded != nil {
		return l.expanded.floor
	}
	return l.soleHold.token
}

// floorOf returns the token floor to report with a grant that was requested through l. From cluster
// version 5 on, it is the highest floor among all locks of the hold, so that it fences off the
// earlier writers of each lock.
func (t *Table) floorOf(h *hold, l *lock) uint64 {
	floor := l.floor()
	if t.floorCoversAllLocks() {
		for other := range h.locks {
			floor = max(floor, other.floor())
		}
	}
	return floor
}

// moreSevere reports whether end reason a poses a greater risk to the next holder than b.
func moreSevere(a, b EndReason) bool {
	severity := [...]uint8{NotEnded: 0, Released: 1, HandedOver: 2, Closed: 3, Broken: 4, Expired: 5, Forgotten: 6}
	return severity[a] > severity[b]
}

// queueLen returns the number of waiters in the lock's queue.
func (t *Table) queueLen(l *lock) (n int) {
	if l.expanded == nil {
		return 0
	}
	if !t.hasObsoleteRecordsV1() {
		return l.expanded.queue.len()
	}
	for w := range l.expanded.queue.all {
		if t.isWaiting(w) {
			n++
		}
	}
	return n
}

// endHold ends a hold as of the cluster time endTime. If its minimum hold time has not passed,
// endHold retains the hold as a lease; see retain. A hold that ended abnormally keeps its locks, in
// the same mode, until its lock-delay has passed.
func (t *Table) endHold(h *hold, reason EndReason, endTime time.Duration) {
	t.endHoldWith(h, reason, endTime, h.workEnd())
}

// endHoldWith is like endHold, with the given details of the end. They may be nil.
func (t *Table) endHoldWith(h *hold, reason EndReason, endTime time.Duration, workEnd *WorkEnd) {
	t.claimOldRun(h, workEnd)
	if h.details().retryFailed && workEnd.isSuccess() {
		h.extra.details.retryFailed = false
	}
	if t.mustRetain(h, reason, endTime) {
		t.retain(h, reason, endTime, workEnd)
		return
	}
	if h.extras().endReason == NotEnded {
		t.recordRun(h, h.finalReason(reason), endTime, workEnd)
	}
	t.freeHold(h, reason, endTime, workEnd, HoldEnd{How: h.finalReason(reason), Token: h.token})
}

// finalReason returns the reason to report for a hold that ends for the given reason.
func (h *hold) finalReason(reason EndReason) EndReason {
	if h.details().breakMark != nil && !isAbnormal(reason) {
		return Broken // The holder released the lock in response to a break.
	}
	return reason
}

// freeHold reports the end of a hold, and removes the hold or starts its lock-delay. See
// removeHold for end.
func (t *Table) freeHold(h *hold, reason EndReason, endTime time.Duration, workEnd *WorkEnd, end HoldEnd) {
	x := h.extras()
	t.cancelDeadline(&x.deadline)
	inLockDelay := x.endReason != NotEnded
	delayEnd, needsDelay := addSaturating(endTime, x.delay), x.delay > 0 && isAbnormal(reason)
	reason = h.finalReason(reason)
	isShard := h.isShard()
	if isShard && !inLockDelay {
		if restartAt := t.endShard(h, end.How, workEnd); restartAt != 0 {
			delayEnd, needsDelay = restartAt, true
		}
	}
	if !inLockDelay {
		t.out.emitHoldEvent(HoldEnded, h, reason, endTime, workEnd)
	}
	if h.session == nil && !inLockDelay {
		t.out.notifyRevoked(h, reason)
	}
	if !inLockDelay && needsDelay && t.now < delayEnd {
		t.startLockDelay(h, reason, delayEnd)
	} else {
		t.removeHold(h, end)
	}
	if !inLockDelay {
		t.out.recordHoldTime(h, endTime, reason)
		t.notifyChanged(h)
	}
	if isShard && h.removed {
		t.retryElsewhere(h)
	}
}

func (t *Table) startLockDelay(h *hold, reason EndReason, delayEnd time.Duration) {
	for l := range h.locks {
		if s := l.expanded; s != nil {
			s.owners.addHold(h, -1)
			t.setLastEnd(s, h, HoldEnd{How: reason, Token: h.token})
			t.touch(s)
		}
	}
	if h.session != nil {
		t.unlinkHold(h)
	}
	x := h.extra
	t.unindexLease(h)
	t.holds.clearHolderState(h)
	h.session = nil
	x.endReason = reason
	x.ttl = 0
	x.value = nil
	x.metadata = nil
	t.setHoldDeadline(h, delayEnd)
	t.touch(h)
}

// unindexLease removes a lease from the indexes and from the counts of its account and its session.
func (t *Table) unindexLease(h *hold) {
	x := h.extra
	delete(t.holds.takeovers, x.takenFrom)
	t.holds.leaseIDs.add(h, -1)
	t.addUsage(x.account, 0, -1, 0)
	x.account = nil
	if x.acquirer != 0 {
		t.holds.countKey(h, -1)
		if c := t.sessions.At(x.acquirer); c != nil {
			c.Held.leases--
		}
		x.acquirer = 0
	}
}

// removeHold removes a hold from its locks and its session. See setLastEnd for end.
func (t *Table) removeHold(h *hold, end HoldEnd) {
	if h.extra != nil {
		t.unindexLease(h)
		t.unindexPoolHold(h)
		t.holds.clearHolderState(h)
	}
	h.removed = true
	t.holds.count--
	t.touch(h)
	for l := range h.locks {
		if s := l.expanded; s != nil {
			t.markForScan(l)
			t.setLastEnd(s, h, end)
			t.touch(s)
		}
		l.remove(h)
		if l.expanded == nil {
			t.removeLock(l, t.newLastEnd(h, end))
		} else {
			t.removeIfEmpty(l)
		}
	}
	if h.session != nil {
		t.unlinkHold(h)
	}
}

// sessionRef returns the session of a hold, or the zero value for a lease.
func (h *hold) sessionRef() session.Ref {
	if h.session == nil {
		return session.Ref{}
	}
	return h.session.Ref()
}

// setHoldDeadline schedules the end of a hold's lease or lock-delay.
func (t *Table) setHoldDeadline(h *hold, at time.Duration) {
	x := h.extra
	x.expiresAt = at
	x.deadline = &deadline{at: at, index: h.index, token: h.token, hold: h}
	t.deadlines.add(x.deadline)
}

func (t *Table) cancelDeadline(d **deadline) {
	// Do not write to *d if it is nil. It may be a field of emptyHoldExtra, which all tables share.
	if *d == nil {
		return
	}
	if (*d).inHeap {
		t.deadlines.remove(*d)
	}
	*d = nil
}

// linkHold adds a hold to its session and its parent. Its token must be the highest so far.
func (t *Table) linkHold(h *hold) {
	t.holds.link(h)
	t.addSessionUsage(h.session, 1, 0)
}

// unlinkHold removes a hold from its session.
func (t *Table) unlinkHold(h *hold) {
	t.holds.unlink(h)
	t.addSessionUsage(h.session, -1, 0)
}
