package locktable

// This file decides what counts: who is alive, what is due, and who may be granted.
//
// What belongs to a dead session, and what is due by t.now, counts as gone in every check, though its record may still be there.

// valid reports whether the hold has a living holder.
func (t *Table) valid(h *hold) bool {
	if h.client != nil {
		return h.client.Alive()
	}
	x := h.more()
	return x.nobody == NotEnded && t.now < x.until
}

// blocks reports whether the hold is valid, or its lock-delay or minimum has not passed.
func (t *Table) blocks(h *hold) bool {
	if t.valid(h) {
		return true
	}
	x := h.more()
	if h.client == nil && x.nobody != NotEnded {
		return t.now < x.until
	}
	return t.now < t.takenUntil(h)
}

// badly reports whether a holder may have left something undone.
func badly(how How) bool { return how == Expired || how == Forgotten || how == Broken }

// waiting reports whether the wait is undecided, its session alive and its limit ahead.
func (t *Table) waiting(w *wait) bool {
	return w.outcome.Code == 0 && w.client.Alive() && t.now < w.until
}

// anyGone reports whether there may be records of the dead, or of what is due.
func (t *Table) anyGone() bool {
	first := t.alarms.first()
	return t.sessions.Dead() != nil || first != nil && first.at <= t.now
}

// tally is what stands before a request in one lock.
type tally struct {
	holders   int  // of a lock of slots: how many slots are taken
	exclusive bool // one of them is exclusive
	ahead     int  // waiters before it; of a lock of slots: how many slots they want
	writers   bool // one of them is exclusive
	dead      bool // records of the dead, whose end will let waiters come forward
}

// admits reports whether a lock with nothing more in it than the tally grants a request. Who wants more slots than there are gets all there are.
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

// holders tallies who keeps others out of the lock.
func (t *Table) holders(l *lock) (n tally) {
	if l.shared == nil {
		if l.sole != nil && (t.version > VersionFirst || t.blocks(l.sole)) {
			n.holders, n.exclusive = 1, true
		}
		return n
	}
	if t.unsettled() {
		return t.holdersAmongGone(l)
	}
	if n.holders = l.shared.taken(); n.holders > 0 {
		n.exclusive = l.shared.holders.first().mode == Exclusive
	}
	return n
}

// admits reports whether the lock would grant a new request at this place. While earlier waiters may be granted but are not yet, it grants
// nobody: they come forward by a tick, or when the records of the dead are collected.
func (t *Table) admits(l *lock, a *Acquire, at place) bool {
	s := l.shared
	if s != nil && s.left != 0 {
		return false
	}
	if t.unsettled() {
		return t.admitsAmongGone(l, nil, a.Mode, l.limit)
	}
	n := t.holders(l)
	if s != nil {
		writer := s.queue.firstWriter()
		n.ahead, n.writers = s.queue.before(at), writer != nil && writer.place < at
	}
	return n.admits(a.Mode, l.limit, int(max(a.Count, 1)))
}

// admits reports whether the lock would grant a wait of its queue, as far as holders and those before it go.
func (s *sharedState) admits(w *wait) bool {
	holder := s.holders.first()
	switch w.mode {
	case Exclusive:
		return holder == nil && s.queue.first() == w
	case Shared:
		writer := s.queue.firstWriter()
		return (holder == nil || holder.mode != Exclusive) && (writer == nil || writer.place > w.place)
	default:
		return tally{holders: s.taken(), ahead: s.queue.before(w.place)}.admits(Slot, s.lock.limit, w.width())
	}
}

// firstShut returns the place of the first waiter that the lock does not admit, or that of who comes next. It admits none of those behind it.
func (s *sharedState) firstShut(next place) place {
	w := s.queue.first()
	if s.lock.limit > 0 {
		if w = s.queue.behind(max(int(s.lock.limit)-s.taken(), 0)); w != nil && s.admits(w) {
			w = s.queue.after(w.place) // it gets all slots there are
		}
	} else if holder := s.holders.first(); holder == nil || holder.mode != Exclusive {
		if w = s.queue.firstWriter(); w != nil && s.admits(w) {
			w = s.queue.after(w.place)
		}
	}
	if w == nil {
		return next
	}
	return w.place
}

// admitted reports whether every lock of the wait but one would grant it.
func (t *Table) admitted(w *wait, but *lock) bool {
	for _, l := range w.locks {
		if l != but && (l.shared.left != 0 && w.place >= l.shared.shut || !l.shared.admits(w)) {
			return false
		}
	}
	return true
}

// free notes that something is about to leave the lock.
func (t *Table) free(l *lock) {
	s := l.shared
	if !l.freed {
		l.freed = true
		t.freed = append(t.freed, l)
		t.unserved++
		if s.left == 0 {
			s.shut = s.firstShut(placeOf(0, t.index))
		}
	}
	if t.unsettled() {
		s.shut = 0 // some that it admits were not looked at
	}
}

// promoteFreed grants what the freed locks have to grant, and ends the locks that have nothing in them.
func (t *Table) promoteFreed() {
	if len(t.freed) == 0 {
		return
	}
	from := t.firstAdmitted()
	for i := 0; i < len(t.freed); i++ {
		l := t.freed[i]
		t.freed[i], l.freed = nil, false
		if l.gone {
			continue
		}
		t.unserved--
		t.cost.Steps++
		if t.unsettled() {
			t.promoteAmongGone(l)
		} else {
			t.promote(l, min(from, l.shared.shut))
		}
		if l.empty() && !l.gone {
			t.vanish(l, l.shared.last)
		}
	}
	t.freed, t.unserved = t.freed[:0], 0
}

// sweep ends those locks that were freed and have nothing in them any more. With cluster version 1 that waits until they are looked at.
func (t *Table) sweep(locks ...*lock) {
	for _, l := range locks {
		if t.version > VersionFirst && l.empty() {
			t.unserved--
			t.vanish(l, l.shared.last)
		}
	}
}

// promote grants the waiters of a lock in order, starting at a place, until one has to wait. It
// rejects those that would duplicate a lease ID. A request that still waits for another of its
// names blocks the conflicting requests behind it.
func (t *Table) promote(l *lock, from place) {
	s := l.shared
	next := s.queue.from(from)
	if t.version == VersionFirst {
		next = s.queue.first() // a lock that admits somebody is left, whether there is anybody new or not
	}
	if next == nil || !s.admits(next) {
		return
	}
	if t.clock < t.embargo || !t.hasRoom(roomForGrants) {
		t.leave(l, next.place)
		return
	}
	for w := s.queue.from(from); w != nil && s.admits(w); w = s.queue.after(w.place) {
		if !t.hasRoom(roomForGrants) {
			t.leave(l, w.place)
			return
		}
		t.cost.Steps += len(w.locks)
		if !t.waiting(w) || !t.admitted(w, l) {
			continue
		}
		if t.duplicate(w.locks, w.more().lease) {
			t.giveUp(w, AlreadyHeld)
		} else {
			t.grantWait(w)
		}
	}
}

// leave notes that waiters of the lock, from a place on, may be granted, which this entry may not do.
func (t *Table) leave(l *lock, from place) {
	if s := l.shared; s.left == 0 {
		if t.version == VersionFirst {
			from = 0
		}
		s.left, s.shut = t.ordinal(), from
		t.left.push(s.left, s)
		t.touch(s)
	}
}

func (t *Table) notLeft(l *lock) {
	if s := l.shared; s != nil && s.left != 0 {
		t.left.remove(s.left)
		s.left = 0
		t.touch(s)
	}
}

// vanish ends a lock that has nothing in it, whose last hold to end ended so.
func (t *Table) vanish(l *lock, last Ending) {
	l.gone = true
	delete(t.locks, l.name)
	t.catalog.remove(l)
	if l.shared != nil {
		t.notLeft(l)
		t.touch(l.shared)
	}
	if badly(last.How) {
		t.addTombstone(l.name, last)
	}
}
