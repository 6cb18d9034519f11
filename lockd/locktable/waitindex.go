package locktable

// waitIndex lists the waiters of one priority level that can change the result of a deadlock
// search, so that the search does not have to visit the others. It is derived from the queue and is
// not stored. A nil index is empty.
type waitIndex struct {
	multi orderedList[wait] // waiters for several locks
	wide  orderedList[wait] // waiters for several slots of one lock
}

// add returns the index with w added, if w belongs in it. w.locks must be complete.
func (x *waitIndex) add(w *wait) *waitIndex {
	if len(w.locks) == 1 && w.width() == 1 {
		return x
	}
	if x == nil {
		x = new(waitIndex)
	}
	if len(w.locks) > 1 {
		x.multi.push(w.pos, w)
	} else {
		x.wide.push(w.pos, w)
	}
	return x
}

// remove returns the index without w, or nil if that is empty.
func (x *waitIndex) remove(w *wait) *waitIndex {
	if x == nil {
		return nil
	}
	x.multi.remove(w.pos)
	x.wide.remove(w.pos)
	if x.multi.len()+x.wide.len() == 0 {
		return nil
	}
	return x
}
