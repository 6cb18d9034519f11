package locktable

import "math/bits"

// demand summarizes the requests of some waiters. A waiter for a read-write lock requests one slot.
type demand struct {
	slots  int
	limits limitSet
}

// demand returns the request of the waiter, or the zero value if w is nil.
func (w *waiter) demand() demand {
	if w == nil {
		return demand{}
	}
	return demand{slots: w.slotCount(), limits: limitOf(w.extras().limit)}
}

func (d demand) plus(other demand) demand {
	return demand{slots: d.slots + other.slots, limits: d.limits.union(other.limits)}
}

// demandTree is a Fenwick tree that has the demand of each prefix of a list of waiters. Element i
// is the demand of the lowestBit(i+1) items that end at index i.
type demandTree []demand

func lowestBit(i int) int { return i & -i }

// compute returns the element at index, given the waiter there, which is nil for a gap.
func (t demandTree) compute(index int, w *waiter) demand {
	d := w.demand()
	for span := 1; span < lowestBit(index+1); span <<= 1 {
		d = d.plus(t[index-span])
	}
	return d
}

func (t *demandTree) push(w *waiter) { *t = append(*t, t.compute(len(*t), w)) }

// remove accounts for the removal of w, which was at index in items. A minimum cannot be
// subtracted, so remove recomputes the limits of the elements until one of them is unchanged.
func (t demandTree) remove(items []listItem[waiter], index int, w *waiter) {
	limitsChanged := true
	for i := index; i < len(t); i += lowestBit(i + 1) {
		t[i].slots -= w.slotCount()
		if limitsChanged {
			old := t[i].limits
			t[i] = t.compute(i, items[i].value)
			limitsChanged = t[i].limits != old
		}
	}
}

// before returns the demand of the items before index.
func (t demandTree) before(index int) (d demand) {
	for i := index; i > 0; i -= lowestBit(i) {
		d = d.plus(t[i-1])
	}
	return d
}

// search returns the first index at which base plus the demand up to and including that index
// satisfies reached, or len(t). Once reached is true, it must be true for any greater demand.
func (t demandTree) search(base demand, reached func(demand) bool) (index int) {
	for step := 1 << bits.Len(uint(len(t))); step > 0; step >>= 1 {
		if next := index + step; next <= len(t) && !reached(base.plus(t[next-1])) {
			index, base = next, base.plus(t[next-1])
		}
	}
	return index
}
