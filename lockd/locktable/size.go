package locktable

// What a record takes in memory besides its names and values: its struct, its place in the maps and lines, and what the allocator adds.
// TestSizeIsThatOfTheHeap compares them with the heap.
const (
	memoryOfSession    = 230 // besides its record
	memoryOfHold       = 132
	memoryOfExtra      = 176
	memoryOfAlarm      = 64
	memoryOfWait       = 430
	memoryOfPlace      = 140 // of a wait, in the queue of one of its locks
	memoryOfLock       = 110
	memoryOfShared     = 290
	memoryOfTombstone  = 170
	memoryOfRevocation = 140
	memoryOfLeaseID    = 56 // per name of a lease in leaseIDs
	memoryOfSteering   = 112
	memoryOfParent     = 230 // that it is known among the children of another hold
)

// Size returns about how many bytes of memory the records of the state take. It follows from the records alone, and is the same on every
// node.
func (t *Table) Size() int { return t.size }

// weigh notes what a record takes in memory now.
func (t *Table) weigh(r row, memory int) {
	s := r.state()
	t.size += memory - int(s.memory)
	s.memory = uint32(memory)
}

func (t *Table) weighAgain(r row) {
	_, memory := r.size()
	t.weigh(r, memory)
}

func (h *holdings) size() (encoded, memory int) {
	encoded = h.client.RecordSize()
	if h.account != nil {
		encoded += 2 + len(h.account.Name)
	}
	if h.gone {
		return encoded, 0
	}
	return encoded, memoryOfSession + encoded
}

func (h *hold) size() (encoded, memory int) {
	encoded, memory = 140+len(h.lock.name), memoryOfHold+h.lock.memory()
	if x := h.extra; x != nil {
		encoded += len(x.value) + len(x.metadata)
		memory += memoryOfExtra + len(x.value) + len(x.metadata)
		if x.account != nil {
			encoded += 96 + len(x.account.Name)
		}
		if x.until > 0 {
			memory += memoryOfAlarm
		}
		if h.indexed() {
			memory += memoryOfLeaseID * (1 + len(x.rest))
		}
		for _, l := range x.rest {
			encoded += len(l.name) + 2
			memory += l.memory()
		}
	}
	if h.slot != 0 {
		encoded += 16
	}
	if s := h.steered(); !s.isZero() {
		own := 5 * len(s.slots) // encoded; in memory 4 and what the allocator adds
		if s.broken != nil {
			own += 64 + len(s.broken.By) + len(s.broken.Reason)
		}
		if s.hasMinimum() {
			encoded += 16
		}
		encoded, memory = encoded+80+own, memory+memoryOfSteering+own
		if s.parent != 0 {
			memory += memoryOfParent
		}
	}
	if h.gone {
		return encoded, 0
	}
	return encoded, memory
}

// memory returns what the lock adds to its hold. A lock with shared state counts with that.
func (l *lock) memory() int {
	if l.shared != nil {
		return 0
	}
	return memoryOfLock + len(l.name)
}

func (w *wait) size() (encoded, memory int) {
	own := len(w.value) + len(w.meta)
	encoded, memory = 160+own, memoryOfWait+own+memoryOfPlace*len(w.locks)
	for _, l := range w.locks {
		encoded += len(l.name) + 2
	}
	if w.steered() {
		encoded += 32
		if w.more().minHold != 0 {
			encoded += 10
		}
		if w.more().parent != 0 {
			memory += memoryOfParent
		}
	}
	if w.gone {
		return encoded, 0
	}
	return encoded, memory
}

func (s *sharedState) size() (encoded, memory int) {
	encoded = 48 + len(s.lock.name)
	if s.lock.gone {
		return encoded, 0
	}
	return encoded, memoryOfShared + memoryOfLock + len(s.lock.name)
}

func (t *tombstone) size() (encoded, memory int) {
	encoded = 32 + len(t.name)
	if t.gone {
		return encoded, 0
	}
	return encoded, memoryOfTombstone + len(t.name)
}
