package locktable

// holdIndex finds holds other than through their locks. It is derived from the records and is not
// stored.
type holdIndex struct {
	count      int               // number of holds, including lock-delays
	ofSessions orderedList[hold] // the holds of all sessions, by token
	broken     map[uint64]*hold  // session holds that await an EndBroken, by token
	// takeovers maps the token of a lease that was taken over to the lease that replaced it.
	takeovers map[uint64]*hold
	leaseIDs  leaseIDs
	children  childIndex
	// waitingChildren maps the token of a hold to the number of waiters among its children.
	waitingChildren map[uint64]int
	keysByOwner     map[keyOwner]int
}

// keyOwner identifies one client of a gateway.
type keyOwner struct{ session, owner uint64 }

func newHoldIndex() holdIndex {
	return holdIndex{
		takeovers:       make(map[uint64]*hold),
		leaseIDs:        make(leaseIDs),
		children:        make(childIndex),
		waitingChildren: make(map[uint64]int),
		keysByOwner:     make(map[keyOwner]int),
	}
}

// link adds a hold to the holds of its session and to the children of its parent. Its token must be
// the highest so far.
func (x *holdIndex) link(h *hold) {
	x.ofSessions.push(h.token, h)
	x.children.add(h.details().parent, vertex{hold: h})
	held := &h.session.Held
	h.prev = held.lastHold
	if h.prev == nil {
		held.firstHold = h
	} else {
		h.prev.next = h
	}
	held.lastHold = h
	held.holds++
}

// unlink removes a hold from the holds of its session.
func (x *holdIndex) unlink(h *hold) {
	x.ofSessions.remove(h.token)
	held := &h.session.Held
	if h.prev == nil {
		held.firstHold = h.next
	} else {
		h.prev.next = h.next
	}
	if h.next == nil {
		held.lastHold = h.prev
	} else {
		h.next.prev = h.prev
	}
	h.prev, h.next = nil, nil
	held.holds--
}

// addWaiter adds a waiter to the children of its parent, if it has one.
func (x *holdIndex) addWaiter(w *waiter) {
	if parent := w.extras().parent; parent != 0 {
		x.children.add(parent, vertex{waiter: w})
		x.waitingChildren[parent]++
	}
}

// removeWaiter undoes addWaiter.
func (x *holdIndex) removeWaiter(w *waiter) {
	parent := w.extras().parent
	if parent == 0 {
		return
	}
	x.children.remove(parent, vertex{waiter: w})
	x.waitingChildren[parent]--
	if x.waitingChildren[parent] == 0 {
		delete(x.waitingChildren, parent)
	}
}

// parentOf returns the token of the parent of a session's hold, or 0 if there is none.
func (x *holdIndex) parentOf(token uint64) uint64 {
	if h := x.ofSessions.get(token); h != nil {
		return h.details().parent
	}
	return 0
}

// indexBroken adds a broken session hold to x.broken, so that the leader can find it and
// propose an EndBroken. A broken lease is not indexed, because it expires by itself.
func (x *holdIndex) indexBroken(h *hold) {
	if h.session == nil || h.details().breakMark == nil {
		return
	}
	if x.broken == nil {
		x.broken = make(map[uint64]*hold)
	}
	x.broken[h.token] = h
}

// indexTakeover indexes a lease that resulted from a takeover, for replayTakeover.
func (x *holdIndex) indexTakeover(h *hold) {
	if oldToken := h.extra.takenFrom; oldToken != 0 {
		x.takeovers[oldToken] = h
	}
}

// countKey adds delta to the count of the owner of the lease h, if it is a key with an owner.
func (x *holdIndex) countKey(h *hold, delta int) {
	if !h.extra.isKey || h.owner == 0 {
		return
	}
	owner := keyOwner{h.extra.acquirer, h.owner}
	x.keysByOwner[owner] += delta
	if x.keysByOwner[owner] == 0 {
		delete(x.keysByOwner, owner)
	}
}

// clearHolderState clears the details that apply only while a hold has a holder. The hold keeps its
// slots and its limit.
func (x *holdIndex) clearHolderState(h *hold) {
	d := h.extra.details
	if d == nil {
		return
	}
	x.children.remove(d.parent, vertex{hold: h})
	delete(x.broken, h.token)
	d.parent = 0
	d.breakMark = nil
	d.successor = 0
	d.successorSeq = 0
	d.minHoldEnd = 0
	d.retryFailed = false
	d.retainedReason = NotEnded
	d.workEnd = nil
}
