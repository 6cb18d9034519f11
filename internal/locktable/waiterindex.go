package locktable

// waiterIndex lists the waiters of one priority level that can change the result of a deadlock
// search, so that the search does not have to visit the others. It is derived from the queue and is
// not stored. A nil index is empty.
type waiterIndex struct {
	multiLock orderedList[waiter] // waiters for several locks
	multiSlot orderedList[waiter] // waiters for several slots of one lock
	nested    orderedList[waiter] // waiters for one lock that have a parent
}

// add adds w to the index if w waits for several locks or slots or has a parent, and returns the
// resulting index. The caller must have filled in w.locks.
func (x *waiterIndex) add(w *waiter) *waiterIndex {
	if len(w.locks) == 1 && w.slotCount() == 1 && w.extras().parent == 0 {
		return x
	}
	if x == nil {
		x = new(waiterIndex)
	}
	if len(w.locks) > 1 {
		x.multiLock.push(w.pos, w)
		return x
	}
	if w.slotCount() > 1 {
		x.multiSlot.push(w.pos, w)
	}
	if w.extras().parent != 0 {
		x.nested.push(w.pos, w)
	}
	return x
}

// remove removes w and returns the resulting index, which is nil if it is empty.
func (x *waiterIndex) remove(w *waiter) *waiterIndex {
	if x == nil {
		return nil
	}
	x.multiLock.remove(w.pos)
	x.multiSlot.remove(w.pos)
	x.nested.remove(w.pos)
	if x.multiLock.len()+x.multiSlot.len()+x.nested.len() == 0 {
		return nil
	}
	return x
}
