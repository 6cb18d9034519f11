package locktable

// Estimated memory usage of each kind of record in bytes, excluding names and values. The estimates
// include the struct, its entries in maps and lists, and allocator overhead. TestSizeMatchesHeap
// compares them with the actual heap usage.
const (
	sessionMemory       = 230 // in addition to the encoded session record
	holdMemory          = 150
	holdExtraMemory     = 176
	keyRevisionMemory   = 24
	deadlineMemory      = 64
	waiterMemory        = 430
	queueEntryMemory    = 140 // per queue that a waiter is in
	lockMemory          = 110
	expandedStateMemory = 290
	tombstoneMemory     = 170
	revocationMemory    = 188
	leaseIDMemory       = 56 // per name of a lease in leaseIDs
	holdDetailsMemory   = 112
	childMemory         = 230 // per child in holdIndex.children
)

// Size returns the estimated memory usage of the state in bytes. It is computed from the records
// alone, so it is the same on every node.
func (t *Table) Size() int { return t.changes.memory }

// setMemory records the current memory usage of a record and updates the total.
func (c *changeTracker) setMemory(r row, memory int) {
	s := r.state()
	c.memory += memory - int(s.memory)
	s.memory = uint32(memory)
}

func (c *changeTracker) updateMemory(r row) {
	_, memory := r.size()
	c.setMemory(r, memory)
}

func (h *holdings) size() (encoded, memory int) {
	encoded = h.session.RecordSize()
	if h.account != nil {
		encoded += 2 + len(h.account.Name)
	}
	if h.liveness != 0 {
		encoded += 2
	}
	if h.removed {
		return encoded, 0
	}
	return encoded, sessionMemory + encoded
}

func (h *hold) size() (encoded, memory int) {
	encoded, memory = 140+len(h.lock.name), holdMemory+h.lock.memory()
	if x := h.extra; x != nil {
		encoded += len(x.value) + len(x.metadata)
		memory += holdExtraMemory + len(x.value) + len(x.metadata)
		if x.account != nil {
			encoded += 96 + len(x.account.Name)
		}
		if x.revision != nil {
			encoded, memory = encoded+30, memory+keyRevisionMemory
		}
		if x.expiresAt > 0 {
			memory += deadlineMemory
		}
		if h.needsLeaseIndex() {
			memory += leaseIDMemory * (1 + len(x.otherLocks))
		}
		for _, l := range x.otherLocks {
			encoded += len(l.name) + 2
			memory += l.memory()
		}
	}
	if h.slot != 0 {
		encoded += 16
	}
	if s := h.details(); !s.isZero() {
		// A slot number uses up to 5 bytes encoded, and 4 bytes plus overhead in memory.
		payload := 5*len(s.slots) + s.workEnd.size()
		if s.breakMark != nil {
			payload += 64 + len(s.breakMark.By) + len(s.breakMark.Reason) + len(s.breakMark.Account)
		}
		if s.claim != nil {
			payload += maxClaimSize
		}
		if s.hasMinHold() {
			encoded += 16
		}
		encoded, memory = encoded+80+payload, memory+holdDetailsMemory+payload
		if s.parent != 0 {
			memory += childMemory
		}
	}
	if s := h.details(); s.item != nil {
		encoded, memory = encoded+maxPoolDetailsSize, memory+holdDetailsMemory+itemGrantMemory
	} else if s.member != nil {
		encoded, memory = encoded+maxPoolDetailsSize, memory+holdDetailsMemory+memberMemory
	}
	if h.removed {
		return encoded, 0
	}
	return encoded, memory
}

// memory returns the memory usage that the lock adds to its hold. It returns 0 for a lock with an
// expandedState, because that record includes the lock's memory.
func (l *lock) memory() int {
	if l.expanded != nil {
		return 0
	}
	return lockMemory + len(l.name)
}

func (w *waiter) size() (encoded, memory int) {
	payload := len(w.value) + len(w.metadata)
	encoded, memory = 160+payload, waiterMemory+payload+queueEntryMemory*len(w.locks)
	for _, l := range w.locks {
		encoded += len(l.name) + 2
	}
	if w.outcome.Code == 0 && w.extras().limit != 0 {
		encoded += 4
	}
	if w.outcome.Code == 0 && w.extras().member != 0 {
		encoded += 12
	}
	if w.outcome.Code == 0 && w.extras().claim != nil {
		encoded, memory = encoded+maxClaimSize+10, memory+maxClaimSize
	}
	if w.hasOptions() {
		encoded += 32
		if w.extras().minHold != 0 {
			encoded += 10
		}
		if w.extras().parent != 0 {
			memory += childMemory
		}
	}
	if w.removed {
		return encoded, 0
	}
	return encoded, memory
}

func (s *expandedState) size() (encoded, memory int) {
	encoded = 48 + len(s.lock.name)
	if s.skipBefore != 0 {
		encoded += 11
	}
	if s.lock.removed {
		return encoded, 0
	}
	return encoded, expandedStateMemory + lockMemory + len(s.lock.name)
}

func (t *tombstone) size() (encoded, memory int) {
	encoded = 32 + len(t.name)
	if t.removed {
		return encoded, 0
	}
	return encoded, tombstoneMemory + len(t.name)
}
