package locktable

import (
	"math/bits"
	"slices"

	"github.com/lockd/lockd/session"
)

// requestFingerprint returns a hash of a request. It is used to detect a client that sends two
// different requests with the same sequence number by mistake. The result is nonzero, except at
// cluster version 1, which has no fingerprints.
func (t *Table) requestFingerprint(k kind, number uint64, names ...string) uint32 {
	if !t.hasFingerprints() {
		return 0
	}
	h := number<<8 | uint64(k)
	for _, name := range names {
		h = (h ^ uint64(len(name))) * fingerprintMultiplier
		for ; len(name) >= 8; name = name[8:] {
			word := uint64(name[0]) | uint64(name[1])<<8 | uint64(name[2])<<16 | uint64(name[3])<<24 |
				uint64(name[4])<<32 | uint64(name[5])<<40 | uint64(name[6])<<48 | uint64(name[7])<<56
			h = bits.RotateLeft64(h^word, 29) * fingerprintMultiplier
		}
		for i := range len(name) {
			h = (h ^ uint64(name[i])) * fingerprintMultiplier
		}
	}
	return uint32(h>>32) | 1
}

// fingerprintMultiplier is the odd constant that mixes the input bits of a fingerprint.
const fingerprintMultiplier = 0x9e3779b97f4a7c15

// startRequest finds the session of a request, processes the request's acknowledgments and checks
// its sequence number. If isNew is false, the caller must return reply, which is an error or the
// result of an earlier attempt.
func (t *Table) startRequest(req *Request, fingerprint uint32) (c *clientSession, reply Reply, isNew bool) {
	t.fingerprint = fingerprint
	c = t.sessions.Find(req.Session)
	if c == nil {
		return nil, Reply{Code: SessionUnknown}, false
	}
	acknowledged := c.Acknowledge(req.Acked)
	for _, seq := range req.Seen {
		if w := c.Held.bySeq[seq]; w != nil && w.outcome.Code != 0 {
			t.dropWaiter(w)
		}
	}
	reply, isNew = t.checkSeq(c, req.Seq, fingerprint)
	if acknowledged && !isNew {
		t.touch(&c.Held)
	}
	return c, reply, isNew
}

// checkSeq reports whether the request with this sequence number is new and must be executed. For a
// retry of a queued request, it returns the waiter's outcome or current queue position. A reused
// sequence number counts as a retry, unless the two requests have different nonzero fingerprints.
func (t *Table) checkSeq(c *clientSession, seq uint64, fingerprint uint32) (reply Reply, isNew bool) {
	stored, status := c.CheckSeq(seq)
	if status == session.Duplicate {
		var storedFingerprint uint32
		reply, storedFingerprint = decodeResult(stored)
		if fingerprint != 0 && storedFingerprint != 0 && fingerprint != storedFingerprint {
			return Reply{Code: Invalid}, false
		}
	}
	if w := c.Held.bySeq[seq]; w != nil {
		return t.waiterStatus(w), false
	}
	switch status {
	case session.Fresh:
		return Reply{}, true
	case session.Duplicate:
		// The stored reply is Queued if the request had to wait. Its waiter record is gone, so the
		// client has acknowledged the outcome and this retry is stale.
		if reply.Code != Queued {
			return reply, false
		}
	case session.OutOfWindow:
		return Reply{Code: WindowFull}, false
	case session.Stale:
	}
	return Reply{Code: Stale}, false
}

// waiterStatus returns the outcome of a waiter, or a Queued reply with its queue position.
func (t *Table) waiterStatus(w *waiter) Reply {
	for i := 0; i < len(w.locks); i++ {
		t.cleanUp(w.locks[i])
	}
	if w.outcome.Code != 0 {
		return w.outcome
	}
	return Reply{Code: Queued, Index: w.index(), Ahead: t.waitersAhead(w)}
}

// saveReply stores the reply to an executed request in the session's request window, and returns
// it.
func (t *Table) saveReply(c *clientSession, seq uint64, r Reply) Reply {
	r.Index = t.entry.index
	c.StoreResult(seq, encodeResult(&r, t.fingerprint))
	t.addDirtyBytes(session.MaxResult + 4)
	t.touch(&c.Held)
	return r
}

func (t *Table) acquire(a *Acquire) Reply {
	if a.Parent > t.issuer.lastToken {
		// This cluster has not issued the token, so ignore it.
		a.Parent = 0
	}
	c, reply, isNew := t.startRequest(&a.Request, t.requestFingerprint(kindAcquire, uint64(a.Mode), a.Names...))
	if !isNew {
		return t.withItem(t.withSlot(reply, a.Names[0]))
	}
	if !t.assignAccount(c, a.For) {
		return t.saveReply(c, a.Seq, Reply{Code: HoldQuota})
	}
	if a.options().IsForPool() {
		return t.withItem(t.saveReply(c, a.Seq, t.acquireFromPool(c, a)))
	}
	o, claim := a.options(), t.claimOf(a)
	if a.Options != nil {
		if code := t.checkClaim(a.Names[0], claim, o); code != 0 {
			return t.saveReply(c, a.Seq, Reply{Code: code})
		}
		t.markJobs(a.Names, a.Mode, o, claim)
	}
	t.findLocks(a.Names)
	if reply, done := t.checkAcquire(c, a); done {
		return t.saveReply(c, a.Seq, reply)
	}
	if claim.hasPeriod() {
		if code := t.startRun(c, a, claim); code != 0 {
			return t.saveReply(c, a.Seq, Reply{Code: code})
		}
	}
	isDone := o.RetryFailed && t.hasSucceeded(t.requestedLocks[0])
	if isDone || (o.NotStarted && !slices.ContainsFunc(a.Names, t.isJob)) {
		return t.saveReply(c, a.Seq, Reply{Code: Skipped})
	}
	// A request that cannot wait ignores the retry delay, because its caller has chosen the time.
	admitted := !t.inEmbargo() && t.admitsAll(a) && (a.Wait == 0 || t.retryTime(a.Names[0], claim) == 0)
	if admitted && t.leaseIDInUse(t.requestedLocks, a.LeaseID) {
		return t.saveReply(c, a.Seq, Reply{Code: AlreadyHeld})
	}
	if !admitted {
		if reply, done := t.checkCanQueue(c, a, claim); done {
			return t.saveReply(c, a.Seq, reply)
		}
		t.out.cycle = t.findCycle(c, a)
		if t.out.cycle != nil {
			return t.saveReply(c, a.Seq, Reply{Code: Deadlock})
		}
	}
	for i, name := range a.Names {
		t.requestedLocks[i] = t.getOrCreateLock(name, a.Limit)
	}
	if !admitted {
		return t.saveReply(c, a.Seq, t.enqueue(c, a, claim, t.requestedLocks))
	}
	x := newHoldExtra(t.requestedLocks, a.Delay, a.LeaseID, paddedTTL(a.LeaseTTL), slices.Clone(a.Value),
		slices.Clone(a.Metadata), newHoldDetails(a.Count, t.ownLimit(a), a.Parent, claim))
	x = t.withMinHold(x, c, a.MinHold, o.RetryFailed)
	t.out.recordWaitTime(t.requestedLocks[0].name, 0, Granted)
	reply = t.grant(c, a.Owner, a.Mode, t.requestedLocks, x)
	if o.NotStarted {
		t.endUnstarted(t.requestedLocks[0].holder(reply.Token), o)
		reply = Reply{Code: Skipped}
	}
	return t.saveReply(c, a.Seq, reply)
}

// withEmbargoEnd marks a Queued reply during an embargo, so that a client that gives up does not
// report the lock as busy. Stored replies do not include the mark.
func (t *Table) withEmbargoEnd(r Reply) Reply {
	if r.Code == Queued && t.inEmbargo() && t.reportsEmbargoToWaiters() {
		r.Deadline = t.issuer.embargoEnd
	}
	return r
}

// withSlot adds the slot number to a replayed reply, because stored replies do not include it.
func (t *Table) withSlot(r Reply, name string) Reply {
	if l := t.locks.byName[name]; l != nil && r.Code == Granted {
		if h := l.holder(r.Token); h != nil {
			r.Slot = h.slot
		}
	}
	return r
}

// findLocks cleans up the named locks and stores them in t.requestedLocks. The element for a lock
// that does not exist is nil.
func (t *Table) findLocks(names []string) {
	if t.hasObsolete() || t.scans.deferred.len() > 0 {
		for _, name := range names {
			if l := t.locks.byName[name]; l != nil {
				t.cleanUp(l)
			}
		}
	}
	t.requestedLocks = t.requestedLocks[:0]
	for _, name := range names {
		t.requestedLocks = append(t.requestedLocks, t.locks.byName[name])
	}
}

// checkAcquire handles reentrant requests, and rejects the requests that can be neither granted nor
// queued. A request is rejected if it is for the wrong kind of lock, if its owner already holds or
// waits for the lock, or if it exceeds a limit. The second result is true if the reply is final.
func (t *Table) checkAcquire(c *clientSession, a *Acquire) (Reply, bool) {
	for _, l := range t.requestedLocks {
		if l == nil {
			continue
		}
		if !t.matchesKind(l, a) {
			// Version 1 changes the kind of a lock that contains only obsolete records.
			if !t.skipsObsoleteRecords() || t.inUse(l) {
				return Reply{Code: WrongKind}, true
			}
			t.ensureExpanded(l)
			l.limit = a.Limit
			t.touch(l.expanded)
		}
		n, records := l.sessionRecords(c, a.Owner)
		if h := records.hold; a.Mode != Slot && h != nil {
			if a.Reentrant && h.mode == a.Mode && len(h.extras().otherLocks) == 0 {
				t.reenter(h, c, a)
				return Reply{Code: Reentered, Token: h.token, Floor: l.floor()}, true
			}
			return Reply{Code: AlreadyHeld, Token: h.token}, true
		}
		if a.Mode != Slot && records.waiters > 0 {
			return Reply{Code: AlreadyHeld}, true
		}
		if n >= MaxRecordsPerName && t.limitsRecordsPerName() {
			return Reply{Code: TooManyRecords}, true
		}
	}
	code := c.Held.checkHoldLimits(a.For)
	return Reply{Code: code}, code != 0
}

// checkHoldLimits returns the rejection of one more hold or waiter of the session, or 0.
func (h *holdings) checkHoldLimits(quotas *Account) Code {
	if h.holds+h.waiters+h.leases >= MaxSessionHolds {
		return TooManyHolds
	}
	if h.account.atHoldQuota(quotas) {
		return HoldQuota
	}
	return 0
}

// reenter adds a level to a hold, and extends its minimum hold time and lock-delay.
func (t *Table) reenter(h *hold, c *clientSession, a *Acquire) {
	h.levels++
	if !h.details().claim.hasPeriod() {
		h.extra = t.withMinHold(h.extra, c, a.MinHold, a.options().RetryFailed)
	}
	if t.reentryExtendsDelay() && a.Delay > h.extras().delay {
		if h.extra == nil {
			h.extra = &holdExtra{}
		}
		h.extra.delay = a.Delay
	}
	t.touch(h)
}

// inUse reports whether the lock is a pool, or has a fixed number of slots, a blocking hold or an
// active waiter. Otherwise it contains only obsolete records and is treated as nonexistent.
func (t *Table) inUse(l *lock) bool {
	if l.fixed || l.asPool() != nil {
		return true
	}
	if l.expanded == nil {
		return t.blocks(l.soleHold)
	}
	for h := range l.expanded.holders.all {
		if t.blocks(h) {
			return true
		}
	}
	for w := range l.expanded.queue.all {
		if t.isWaiting(w) {
			return true
		}
	}
	return false
}

// checkCanQueue checks a request that cannot be granted immediately. If the request cannot be
// queued either, it returns the rejection and true.
func (t *Table) checkCanQueue(c *clientSession, a *Acquire, claim *claim) (Reply, bool) {
	if a.Wait == 0 {
		r := Reply{Code: Held}
		if t.inEmbargo() {
			r.Code = Embargo
		} else if l := t.requestedLocks[0]; l != nil {
			r.Code, r.Ahead = t.refusal(l, claim, Held), t.queueLen(l)
		}
		return r, true
	}
	if c.Held.waiters >= MaxSessionWaits {
		return Reply{Code: TooManyWaits}, true
	}
	if a.For != nil && a.For.Waits > 0 && c.Held.account.Waits >= int(a.For.Waits) {
		return Reply{Code: WaitQuota}, true
	}
	for _, l := range t.requestedLocks {
		if l != nil && l.expanded != nil && l.expanded.queue.len() >= MaxWaiters {
			return Reply{Code: TooManyWaiters}, true
		}
	}
	return Reply{}, false
}

// admitsAll reports whether every lock in t.requestedLocks admits the new request, so that it can
// be granted immediately.
func (t *Table) admitsAll(a *Acquire) bool {
	for _, l := range t.requestedLocks {
		if l != nil && !t.admits(l, a, makePosition(a.Priority, t.entry.index)) {
			return false
		}
	}
	return true
}
