package locktable

// fireDue ends what is due by the clock, in the order of (deadline, index), as far as there is room. Each one is decided at its
// own time, so that a waiter whose lock came free before its limit is granted, though both are found due in one entry.
func (t *Table) fireDue() {
	for a := t.alarms.first(); a != nil && a.at <= t.clock && t.hasRoom(roomForDue); a = t.alarms.first() {
		t.fire(a)
	}
	t.now = t.clock
}

func (t *Table) fire(a *alarm) {
	t.now = max(t.now, a.at)
	t.alarms.remove(a) // it is what happens now, not what is due besides
	if a.hold != nil {
		t.endDue(a.hold)
	} else {
		t.dropGone(a.wait)
	}
	t.promoteFreed()
}

// endDue ends a lease or a lock-delay whose time is over.
func (t *Table) endDue(h *hold) {
	how := h.extra.nobody
	if how == NotEnded {
		how, _ = t.endOf(h)
	}
	if h.retained() {
		h.extra.delay = 0 // it ran from the end of the session
	}
	t.end(h, how, h.extra.until)
}

// dropGone takes a wait out of its queues that waits no more: its session is dead, or its time is over.
func (t *Table) dropGone(w *wait) {
	if w.client.Alive() {
		t.giveUp(w, TimedOut)
	} else {
		t.dropWait(w)
	}
}

// settle removes from a lock what counts as gone, before a command looks at it. What the entry has no room for stays.
func (t *Table) settle(l *lock) {
	first := t.alarms.first()
	due, dead := first != nil && first.at <= t.clock, t.sessions.Dead() != nil
	switch {
	case t.version == VersionFirst:
		t.settleAmongGone(l, due, dead)
	case due || dead:
		t.removeGone(l)
	}
	if s := l.shared; s != nil && s.left != 0 && t.clock >= t.embargo && t.hasRoom(roomForName) {
		t.free(l)
		t.notLeft(l)
		t.promoteFreed()
	}
}

func (t *Table) removeGone(l *lock) {
	end := func(h *hold) {
		t.cost.Steps++
		if a := h.more().alarm; a != nil && a.at <= t.clock {
			t.endDue(h)
		} else {
			t.bury(h)
		}
	}
	if l.sole != nil && t.hasRoom(roomForName) {
		end(l.sole)
	}
	if s := l.shared; s != nil {
		for h := s.holders.first(); h != nil && t.hasRoom(roomForName); h = s.holders.after(h.token) {
			end(h)
		}
		for w := s.queue.first(); w != nil && t.hasRoom(roomForName); w = s.queue.after(w.place) {
			if t.cost.Steps++; !t.waiting(w) {
				t.dropGone(w)
			}
		}
	}
	t.promoteFreed()
}

// bury ends a hold whose session is dead.
func (t *Table) bury(h *hold) {
	if h.client != nil && !h.client.Alive() {
		how, at := t.endOf(h)
		t.end(h, how, at)
	}
}
