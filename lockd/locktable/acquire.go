package locktable

import (
	"math/bits"
	"slices"

	"github.com/lockd/lockd/session"
)

// markOf returns a number that tells a request from others that a client may send under the same seq by mistake. It is never 0. Cluster
// version 1 has none.
func (t *Table) markOf(k kind, number uint64, names ...string) uint32 {
	if t.version == VersionFirst {
		return 0
	}
	h := number<<8 | uint64(k)
	for _, name := range names {
		h = (h ^ uint64(len(name))) * markPrime
		for ; len(name) >= 8; name = name[8:] {
			eight := uint64(name[0]) | uint64(name[1])<<8 | uint64(name[2])<<16 | uint64(name[3])<<24 | uint64(name[4])<<32 |
				uint64(name[5])<<40 | uint64(name[6])<<48 | uint64(name[7])<<56
			h = bits.RotateLeft64(h^eight, 29) * markPrime
		}
		for i := range len(name) {
			h = (h ^ uint64(name[i])) * markPrime
		}
	}
	return uint32(h>>32) | 1
}

// markPrime spreads what it multiplies over all bits.
const markPrime = 0x9e3779b97f4a7c15

// request judges a request of a session before it runs. If it does not run, the reply says why, or repeats what was answered.
func (t *Table) request(q *Request, mark uint32) (c *client, reply Reply, run bool) {
	t.mark = mark
	c = t.sessions.Find(q.Session)
	if c == nil {
		return nil, Reply{Code: SessionUnknown}, false
	}
	acknowledged := c.Acknowledge(q.Acked)
	for _, seq := range q.Seen {
		if w := c.Held.bySeq[seq]; w != nil && w.outcome.Code != 0 {
			t.dropWait(w)
		}
	}
	reply, run = t.judge(c, q.Seq, mark)
	if acknowledged && !run {
		t.touch(&c.Held)
	}
	return c, reply, run
}

// judge says whether a request runs. A repeat of a wait attaches to the wait: it is told the outcome, or where it stands. Without a mark it
// is taken for a repeat, whatever it was.
func (t *Table) judge(c *client, seq uint64, mark uint32) (reply Reply, run bool) {
	stored, verdict := c.Judge(seq)
	if verdict == session.Repeat {
		var before uint32
		if reply, before = loadReply(stored); mark != 0 && before != 0 && mark != before {
			return Reply{Code: Invalid}, false
		}
	}
	if w := c.Held.bySeq[seq]; w != nil {
		return t.progress(w), false
	}
	switch verdict {
	case session.Fresh:
		return Reply{}, true
	case session.Repeat:
		// A wait that is gone was seen: nobody asks for its outcome any more.
		if reply.Code != Queued {
			return reply, false
		}
	case session.TooFar:
		return Reply{Code: WindowFull}, false
	case session.Stale:
	}
	return Reply{Code: Stale}, false
}

// progress returns the outcome of a wait, or its place.
func (t *Table) progress(w *wait) Reply {
	for i := 0; i < len(w.locks); i++ {
		t.settle(w.locks[i])
	}
	if w.outcome.Code != 0 {
		return w.outcome
	}
	return Reply{Code: Queued, Index: w.index(), Ahead: t.position(w)}
}

// keep stores the result of a request that ran.
func (t *Table) keep(c *client, seq uint64, r Reply) Reply {
	r.Index = t.index
	c.Keep(seq, storeReply(&r, t.mark))
	t.grown(session.ResultMax + 4)
	t.touch(&c.Held)
	return r
}

func (t *Table) acquire(a *Acquire) Reply {
	if a.Parent > t.counter {
		a.Parent = 0 // it is of another cluster
	}
	c, reply, run := t.request(&a.Request, t.markOf(kindAcquire, uint64(a.Mode), a.Names...))
	if !run {
		return t.withSlot(reply, a.Names[0])
	}
	if !t.belongs(c, a.For) {
		return t.keep(c, a.Seq, Reply{Code: HoldQuota})
	}
	t.find(a.Names)
	if reply, refused := t.refuse(c, a); refused {
		return t.keep(c, a.Seq, reply)
	}
	admitted := t.clock >= t.embargo && t.admitsAll(a)
	if admitted && t.duplicate(t.found, a.LeaseID) {
		return t.keep(c, a.Seq, Reply{Code: AlreadyHeld})
	}
	if !admitted {
		if reply, refused := t.cannotWait(c, a); refused {
			return t.keep(c, a.Seq, reply)
		}
		if t.cycle = t.closesCycle(c, a); t.cycle != nil {
			return t.keep(c, a.Seq, Reply{Code: Deadlock})
		}
	}
	for i, name := range a.Names {
		t.found[i] = t.lockNamed(name, a.Limit)
	}
	if !admitted {
		return t.keep(c, a.Seq, t.enqueue(c, a, t.found))
	}
	x := newExtra(t.found, a.Delay, a.LeaseID, a.LeaseTTL, slices.Clone(a.Value), slices.Clone(a.Metadata), newSteering(a.Count, a.Parent))
	x = t.withMinimum(x, c, a.MinHold)
	t.waited(t.found[0].name, 0, Granted)
	return t.keep(c, a.Seq, t.grant(c, a.Owner, a.Mode, t.found, x))
}

// withSlot completes a repeated answer: the number of a slot is not kept with it.
func (t *Table) withSlot(r Reply, name string) Reply {
	if l := t.locks[name]; l != nil && r.Code == Granted {
		if h := l.holder(r.Token); h != nil {
			r.Slot = h.slot
		}
	}
	return r
}

// find settles the names and puts their locks into t.found, nil for those that do not exist.
func (t *Table) find(names []string) {
	if t.anyGone() || t.left.len() > 0 {
		for _, name := range names {
			if l := t.locks[name]; l != nil {
				t.settle(l)
			}
		}
	}
	t.found = t.found[:0]
	for _, name := range names {
		t.found = append(t.found, t.locks[name])
	}
}

// refuse answers what neither a grant nor a wait can help: another kind of lock, an owner that is here already, a limit.
func (t *Table) refuse(c *client, a *Acquire) (Reply, bool) {
	for _, l := range t.found {
		if l == nil {
			continue
		}
		if !l.is(a.Limit) {
			if t.version > VersionFirst || t.exists(l) { // what the dead have left there is of another kind
				return Reply{Code: WrongKind}, true
			}
			t.share(l)
			l.limit = a.Limit
			t.touch(l.shared)
		}
		n, h, w := l.partOf(c, a.Owner)
		if a.Mode != Slot && h != nil {
			if a.Reentrant && h.mode == a.Mode && len(h.more().rest) == 0 {
				h.levels++
				h.extra = t.withMinimum(h.extra, c, a.MinHold)
				t.touch(h)
				return Reply{Code: Reentered, Token: h.token, Floor: l.floor()}, true
			}
			return Reply{Code: AlreadyHeld, Token: h.token}, true
		}
		if a.Mode != Slot && w != nil {
			return Reply{Code: AlreadyHeld}, true
		}
		if n >= RecordsPerNameMax {
			return Reply{Code: TooManyHere}, true
		}
	}
	if c.Held.holds+c.Held.waits+c.Held.leases >= HoldsMax {
		return Reply{Code: TooManyHolds}, true
	}
	if c.Held.account.holdsAsMany(a.For) {
		return Reply{Code: HoldQuota}, true
	}
	return Reply{}, false
}

// exists reports whether anything in the lock counts. If not, only the records of the dead are left, and the lock is begun anew.
func (t *Table) exists(l *lock) bool {
	if l.fixed {
		return true
	}
	if l.shared == nil {
		return t.blocks(l.sole)
	}
	for h := range l.shared.holders.all {
		if t.blocks(h) {
			return true
		}
	}
	for w := range l.shared.queue.all {
		if t.waiting(w) {
			return true
		}
	}
	return false
}

// cannotWait answers a request that is not granted now and cannot be queued.
func (t *Table) cannotWait(c *client, a *Acquire) (Reply, bool) {
	if a.Wait == 0 {
		r := Reply{Code: Held}
		if t.clock < t.embargo {
			r.Code = Embargo
		} else if l := t.found[0]; l != nil {
			r.Ahead = t.queued(l)
		}
		return r, true
	}
	if c.Held.waits >= WaitsMax {
		return Reply{Code: TooManyWaits}, true
	}
	if a.For != nil && a.For.Waits > 0 && c.Held.account.Waits >= int(a.For.Waits) {
		return Reply{Code: WaitQuota}, true
	}
	for _, l := range t.found {
		if l != nil && l.shared != nil && l.shared.queue.len() >= WaitersMax {
			return Reply{Code: TooManyWaiters}, true
		}
	}
	return Reply{}, false
}

// admitsAll reports whether all of t.found would grant a request that comes now.
func (t *Table) admitsAll(a *Acquire) bool {
	for _, l := range t.found {
		if l != nil && !t.admits(l, a, placeOf(a.Priority, t.index)) {
			return false
		}
	}
	return true
}
