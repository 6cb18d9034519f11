package locktable

import (
	"iter"
	"slices"

	"github.com/lockd/lockd/session"
)

// named returns the lock of this name, settled, or nil.
func (t *Table) named(name string) *lock {
	l := t.locks[name]
	if l == nil || !t.anyGone() && t.left.len() == 0 {
		return l
	}
	t.settle(l)
	return t.locks[name]
}

// holdOf returns the session's hold of this name and token, or nil. The token alone is not enough: it may be another's.
func (t *Table) holdOf(c *client, name string, token uint64) *hold {
	l := t.named(name)
	if l == nil {
		return nil
	}
	if h := l.holder(token); h != nil && h.client == c {
		return h
	}
	return nil
}

func (t *Table) release(q *Release) Reply {
	c, reply, run := t.request(&q.Request, t.markOf(kindRelease, q.Token, q.Name))
	if !run {
		return reply
	}
	h := t.holdOf(c, q.Name, q.Token)
	if h == nil {
		return t.keep(c, q.Seq, Reply{Code: NotHeld})
	}
	if h.levels > 1 || !t.handOver(h) {
		t.leaveLevel(h)
	}
	return t.keep(c, q.Seq, Reply{Code: OK, Token: q.Token})
}

// leaveLevel leaves a hold that was entered several times, or ends it.
func (t *Table) leaveLevel(h *hold) {
	if h.levels > 1 {
		h.levels--
		t.touch(h)
		return
	}
	t.end(h, Released, t.clock)
	t.promoteFreed()
}

// cancel ends what became of another request of the session. Cancel and grant are both entries, so one of them comes first.
func (t *Table) cancel(q *Cancel) Reply {
	c, reply, run := t.request(&q.Request, t.markOf(kindCancel, q.Target, q.Name))
	if !run {
		return reply
	}
	if w := c.Held.bySeq[q.Target]; w != nil {
		if w.outcome.Code == 0 && t.version > VersionFirst && !isOf(q.Name, slices.Values(w.locks)) {
			return t.keep(c, q.Seq, Reply{Code: Invalid})
		}
		reply = t.progress(w)
		if reply.Code == Queued {
			t.giveUp(w, Cancelled)
			t.promoteFreed()
			reply = w.outcome
		}
	} else if reply, run = t.judge(c, q.Target, 0); run {
		// Not seen yet: it overtook its target, which must not run when it comes.
		mark := t.mark
		t.mark = 0 // what the target will be is not known
		reply = t.keep(c, q.Target, Reply{Code: Cancelled})
		t.mark = mark
	}
	granted := reply.Code == Reentered || reply.Code == Granted
	if granted && t.version > VersionFirst && t.heldElsewhere(c, q.Name, reply.Token) {
		return t.keep(c, q.Seq, Reply{Code: Invalid})
	}
	if reply.Code == Reentered {
		reply = t.undoEntering(c, q, reply.Token)
	}
	if reply.Code == Granted {
		t.undo(c, q.Name, reply.Token)
	}
	return t.keep(c, q.Seq, reply)
}

func isOf(name string, locks iter.Seq[*lock]) bool {
	for l := range locks {
		if l.name == name {
			return true
		}
	}
	return false
}

// heldElsewhere reports whether the session has a hold with this token that does not include the
// name. It searches only the newest holds, and counts them as steps from cluster version 5 on.
func (t *Table) heldElsewhere(c *client, name string, token uint64) bool {
	held, n := c.Held.lastHold, 0
	for ; held != nil && held.token > token && n < EntryRecordsMax; n++ {
		held = held.prev
	}
	if t.version >= VersionMinHold {
		t.cost.Steps += n
	}
	return held != nil && held.token == token && !isOf(name, held.locks)
}

// undo ends the hold that a cancelled request made, and no newer one. A lease it made goes by the token alone: nobody else was
// told of it.
func (t *Table) undo(c *client, name string, token uint64) {
	l := t.named(name)
	if l == nil {
		return
	}
	h := l.holder(token)
	if h != nil && t.valid(h) && (h.client == c || h.client == nil) {
		h.dropMinimum()
		t.end(h, Released, t.clock)
		t.promoteFreed()
	}
}

// undoEntering leaves the level that a cancelled request entered, once: from now on that request counts as cancelled.
func (t *Table) undoEntering(c *client, q *Cancel, token uint64) Reply {
	if h := t.holdOf(c, q.Name, token); h != nil {
		t.leaveLevel(h)
	}
	cancelled := Reply{Code: Cancelled, Index: t.index, Token: token}
	c.Replace(q.Target, storeReply(&cancelled, 0))
	return cancelled
}

func (t *Table) setValue(q *SetValue) Reply {
	c, reply, run := t.request(&q.Request, t.markOf(kindSetValue, q.Token, q.Name))
	if !run {
		return reply
	}
	h := t.holdOf(c, q.Name, q.Token)
	if h == nil && q.LeaseID != (session.ID{}) {
		h = t.lease(q.Name, q.LeaseID, q.Token)
	}
	if h == nil {
		return t.keep(c, q.Seq, Reply{Code: NotHeld})
	}
	if h.extra == nil {
		h.extra = &extra{}
	}
	h.extra.value = slices.Clone(q.Value)
	t.touch(h)
	t.grown(len(q.Value))
	t.tellHold(ValueSet, h, NotEnded, t.now)
	t.changed(h)
	return t.keep(c, q.Seq, Reply{Code: OK, Token: h.token})
}

// lease returns the valid lease of this name, id and token, or nil.
func (t *Table) lease(name string, id session.ID, token uint64) *hold {
	l := t.named(name)
	if l == nil {
		return nil
	}
	h := l.holder(token)
	if h == nil || h.client != nil || h.more().lease != id || !t.valid(h) {
		return nil
	}
	return h
}

func (t *Table) renewLease(q *RenewLease) Reply {
	h := t.lease(q.Name, q.ID, q.Token)
	if h == nil {
		return Reply{Code: Gone}
	}
	if t.refusesRenewal(h, q.TTL) {
		return Reply{Code: BeingBroken, Token: h.token, Deadline: h.extra.until}
	}
	if until := addUntil(t.clock, q.TTL); until > h.extra.until {
		h.extra.until = until
		t.alarms.move(h.extra.alarm, until)
		t.touch(h)
	}
	return Reply{Code: OK, Token: h.token, Deadline: h.extra.until}
}

func (t *Table) releaseLease(q *ReleaseLease) Reply {
	h := t.lease(q.Name, q.ID, q.Token)
	if h == nil {
		return Reply{Code: Gone}
	}
	t.end(h, Released, t.clock)
	t.promoteFreed()
	return Reply{Code: OK, Token: q.Token}
}

// takeLease hands a lease on. It is a grant that passes the queue, since the locks never come free.
func (t *Table) takeLease(q *TakeLease) Reply {
	old := t.lease(q.Name, q.ID, q.Token)
	if old == nil {
		return t.takenBefore(q)
	}
	if t.clock < t.embargo {
		return Reply{Code: Embargo}
	}
	if old.steered().broken != nil {
		return Reply{Code: BeingBroken, Token: old.token, Deadline: old.extra.until}
	}
	locks := slices.Collect(old.locks)
	if t.duplicate(locks, q.NewID) {
		return Reply{Code: AlreadyHeld}
	}
	before := old.extra.account
	if q.For != nil && (before == nil || before.Name != q.For.Name) && t.accounts[q.For.Name].holdsAsMany(q.For) {
		return Reply{Code: HoldQuota}
	}
	x := newExtra(locks, old.extra.delay, q.NewID, q.TTL, old.extra.value, slices.Clone(q.Metadata), newSteering(old.steered().count, 0))
	x.takenFrom = old.token
	if t.version >= VersionMinHold {
		x.inheritSlots(old)
	}
	t.unalarm(&old.extra.alarm)
	t.uncount(old)
	if x.account = before; q.For != nil {
		x.account = t.accountNamed(q.For.Name)
	}
	t.revoked(old, HandedOn)
	t.held(old, t.clock, HandedOn)
	t.tellHold(HoldEnded, old, HandedOn, t.clock)
	old.gone = true
	t.holds--
	t.touch(old)
	for _, l := range locks {
		l.remove(old)
		if l.shared != nil {
			l.shared.last = Ending{How: HandedOn, Token: old.token}
		}
	}
	r := t.grant(nil, old.owner, old.mode, locks, x)
	r.Previous = Ending{How: HandedOn, Token: old.token}
	return r
}

// noteTakeover indexes a lease that resulted from a takeover, for takenBefore.
func (t *Table) noteTakeover(h *hold) {
	if from := h.extra.takenFrom; from != 0 {
		t.takenOver[from] = h
	}
}

// takenBefore returns the reply to a retry of a takeover that succeeded, and Gone otherwise.
func (t *Table) takenBefore(q *TakeLease) Reply {
	l := t.locks[q.Name]
	if l == nil {
		return Reply{Code: Gone}
	}
	h := t.takenOver[q.Token]
	if h == nil || l.holder(h.token) != h || h.extra.lease != q.NewID || !t.valid(h) {
		return Reply{Code: Gone}
	}
	return Reply{
		Code: Granted, Index: h.index, Token: h.token, Floor: t.floorOf(h, l), Deadline: h.extra.until, Slot: h.slot,
		Previous: Ending{How: HandedOn, Token: q.Token},
	}
}
