package locktable

import (
	"slices"
	"time"

	"github.com/lockd/lockd/session"
)

// lockNamed returns the lock of this name, a new one if there is none.
func (t *Table) lockNamed(name string, limit uint32) *lock {
	l := t.locks[name]
	if l != nil {
		return l
	}
	l = &lock{name: name, limit: limit}
	t.locks[name] = l
	t.catalog.add(l)
	if last := t.takeTombstone(name); last.How != NotEnded {
		t.share(l).last = last
	}
	return l
}

func (t *Table) share(l *lock) *sharedState {
	if l.shared == nil {
		sole := l.sole
		l.share(t.counter)
		t.touch(l.shared)
		if sole != nil {
			t.weighAgain(sole)
		}
	}
	return l.shared
}

// newExtra returns what a hold has beyond the plain, nil if it has nothing. It keeps value and metadata.
func newExtra(locks []*lock, delay time.Duration, lease session.ID, ttl time.Duration, value, metadata []byte, s *steering) *extra {
	if len(locks) == 1 && delay == 0 && ttl == 0 && len(value)+len(metadata) == 0 && s == nil {
		return nil
	}
	return &extra{rest: slices.Clone(locks[1:]), delay: delay, lease: lease, ttl: ttl, value: value, metadata: metadata, steering: s}
}

// grant makes a hold of locks that all admit it.
func (t *Table) grant(c *client, owner uint64, mode Mode, locks []*lock, x *extra) Reply {
	t.counter++
	t.holds++
	h := &hold{token: t.counter, index: t.index, client: c, owner: owner, lock: locks[0], extra: x, since: t.clock, levels: 1, mode: mode}
	r := Reply{Code: Granted, Index: t.index, Token: h.token}
	if x != nil && x.ttl > 0 {
		h.client = nil
		if c != nil && t.version > VersionFirst {
			x.acquirer = c.Life().Index
			c.Held.leases++
			x.account = c.Held.account
		}
		t.count(x.account, 0, 1, 0)
		r.Deadline = addUntil(t.clock, x.ttl)
		t.alarmHold(h, r.Deadline)
		t.noteTakeover(h)
		t.leaseIDs.add(h, 1)
	} else {
		c.Held.chain(h)
		t.countOf(c, 1, 0)
		t.children.add(h.steered().parent, node{hold: h})
	}
	if mode == Slot && t.version >= VersionSteering {
		t.numberSlots(h)
		r.Slot = h.slot
	}
	for _, l := range locks {
		if mode != Exclusive || l.sole != nil {
			t.share(l)
		}
		if s := l.shared; s != nil {
			if last := t.lastEnding(s); worse(last.How, r.Previous.How) {
				r.Previous = last
			}
			if mode == Exclusive {
				s.floor = h.token
			}
			s.newest = h.token
			r.Behind = max(r.Behind, t.queued(l))
			t.touch(s)
		}
		l.add(h)
		if s := l.shared; s != nil && t.version > VersionFirst {
			s.floor = s.holders.first().token
		}
	}
	r.Floor = t.floorOf(h, locks[0])
	t.touch(h)
	t.tellHold(HoldBegan, h, NotEnded, t.now)
	t.changed(h)
	return r
}

// lastEnding returns how the lock's last hold ended, one of a dead session that is not collected yet included.
func (t *Table) lastEnding(s *sharedState) Ending {
	last := s.last
	if !t.unsettled() {
		return last
	}
	for h := range s.holders.all {
		t.cost.Steps++
		if h.client == nil || h.client.Alive() {
			continue
		}
		if how, _ := t.endOf(h); !worse(last.How, how) {
			last = Ending{How: how, Token: h.token}
		}
	}
	return last
}

// floor returns the lowest token that was held when the lock was granted last: no hold with a lower one is left, neither of this lock nor of
// one before of this name. With cluster version 1 only exclusive grants raise it.
func (l *lock) floor() uint64 {
	if l.shared != nil {
		return l.shared.floor
	}
	return l.sole.token
}

// floorOf returns the floor to report with a grant that was requested through l. From cluster
// version 5 on it is the highest floor among the names of the hold, which fences off the earlier
// writers of every name.
func (t *Table) floorOf(h *hold, l *lock) uint64 {
	floor := l.floor()
	if t.version >= VersionMinHold {
		for other := range h.locks {
			floor = max(floor, other.floor())
		}
	}
	return floor
}

// worse reports whether a next holder has more to fear from a than from b.
func worse(a, b How) bool {
	order := [...]uint8{NotEnded: 0, Released: 1, HandedOn: 2, Closed: 3, Broken: 4, Expired: 5, Forgotten: 6}
	return order[a] > order[b]
}

// queued returns how many wait in the lock's queue.
func (t *Table) queued(l *lock) (n int) {
	if l.shared == nil {
		return 0
	}
	if !t.unsettled() {
		return l.shared.queue.len()
	}
	for w := range l.shared.queue.all {
		if t.waiting(w) {
			n++
		}
	}
	return n
}

// end ends a hold as of the cluster time at. A hold whose minimum has not passed is retained
// instead. A hold that ended badly keeps its names, in the same mode, until its lock-delay is over.
func (t *Table) end(h *hold, how How, at time.Duration) {
	if t.mustRetain(h, how, at) {
		t.retain(h, how)
		return
	}
	x := h.more()
	t.unalarm(&x.alarm)
	ofNobody := x.nobody != NotEnded
	until, delayed := addUntil(at, x.delay), x.delay > 0 && badly(how)
	if h.steered().broken != nil && !badly(how) {
		how = Broken // its holder has left as it was told to
	}
	if !ofNobody {
		t.tellHold(HoldEnded, h, how, at)
	}
	if h.client == nil && !ofNobody {
		t.revoked(h, how)
	}
	if !ofNobody && delayed && t.now < until {
		t.leaveToNobody(h, how, until)
	} else {
		t.drop(h, Ending{How: how, Token: h.token})
	}
	if !ofNobody {
		t.held(h, at, how)
		t.changed(h)
	}
}

func (t *Table) leaveToNobody(h *hold, how How, until time.Duration) {
	for l := range h.locks {
		if s := l.shared; s != nil {
			s.leave(h)
			s.last = Ending{How: how, Token: h.token}
			t.touch(s)
		}
	}
	if h.client != nil {
		h.client.Held.unchain(h)
		t.countOf(h.client, -1, 0)
	}
	x := h.extra
	t.uncount(h)
	t.unsteer(h)
	h.client, x.nobody, x.ttl, x.value, x.metadata = nil, how, 0, nil, nil
	t.alarmHold(h, until)
	t.touch(h)
}

// uncount removes a lease from the indexes and from the counts of its account and its session.
func (t *Table) uncount(h *hold) {
	x := h.extra
	delete(t.takenOver, x.takenFrom)
	t.leaseIDs.add(h, -1)
	t.count(x.account, 0, -1, 0)
	x.account = nil
	if x.acquirer != 0 {
		if c := t.sessions.At(x.acquirer); c != nil {
			c.Held.leases--
		}
		x.acquirer = 0
	}
}

// drop takes a hold out of its locks.
func (t *Table) drop(h *hold, ending Ending) {
	if h.extra != nil {
		t.uncount(h)
		t.unsteer(h)
	}
	h.gone = true
	t.holds--
	t.touch(h)
	for l := range h.locks {
		if s := l.shared; s != nil {
			t.free(l)
			s.last = ending
			t.touch(s)
		}
		l.remove(h)
		if l.shared == nil {
			t.vanish(l, ending)
		} else {
			t.sweep(l)
		}
	}
	if h.client != nil {
		h.client.Held.unchain(h)
		t.countOf(h.client, -1, 0)
	}
}

// life returns the session of a hold, zero for a lease.
func (h *hold) life() session.Life {
	if h.client == nil {
		return session.Life{}
	}
	return h.client.Life()
}

func (t *Table) revoked(h *hold, how How) {
	for l := range h.locks {
		t.effect(Effect{Kind: Revoked, Session: h.life(), Name: l.name, Token: h.token, How: how})
	}
}

// alarmHold sets the end of a hold's lease or lock-delay.
func (t *Table) alarmHold(h *hold, at time.Duration) {
	x := h.extra
	x.until = at
	x.alarm = &alarm{at: at, index: h.index, token: h.token, hold: h}
	t.alarms.add(x.alarm)
}

func (t *Table) unalarm(a **alarm) {
	if *a == nil { // of a hold without an extra, which all tables share
		return
	}
	if (*a).set {
		t.alarms.remove(*a)
	}
	*a = nil
}

func (h *holdings) chain(held *hold) {
	held.prev = h.lastHold
	if held.prev == nil {
		h.firstHold = held
	} else {
		held.prev.next = held
	}
	h.lastHold = held
	h.holds++
}

func (h *holdings) unchain(held *hold) {
	if held.prev == nil {
		h.firstHold = held.next
	} else {
		held.prev.next = held.next
	}
	if held.next == nil {
		h.lastHold = held.prev
	} else {
		held.next.prev = held.prev
	}
	held.prev, held.next = nil, nil
	h.holds--
}
