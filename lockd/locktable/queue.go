package locktable

import (
	"iter"
	"math/bits"
	"slices"
)

// queue holds the waiters of a lock in position order, with one level per priority. The cost of a
// query is at most logarithmic in the number of waiters and linear in the number of levels.
type queue struct {
	level                      // priority 0, which is the last level
	higherLevels *higherLevels // nil for nearly all locks
}

// higherLevels contains the non-empty levels above priority 0, highest priority first.
type higherLevels []*level

// level holds the waiters of one priority.
type level struct {
	orderedList[waiter]
	writers orderedList[waiter] // the subset of exclusive waiters
	// slotSums has the prefix sums of the waiters' slot counts. It is nil for a short list.
	slotSums fenwickTree
	index    *waiterIndex // for deadlock detection; may be nil
}

// maxLinearScan is the maximum length of a level whose slot counts are summed without a Fenwick
// tree.
const maxLinearScan = 64

// levels iterates over the levels, highest priority first.
func (q *queue) levels(yield func(*level) bool) {
	if q.higherLevels != nil {
		for _, l := range *q.higherLevels {
			if !yield(l) {
				return
			}
		}
	}
	yield(&q.level)
}

// levelOf returns the level for position p, creating it if necessary.
func (q *queue) levelOf(p position) *level {
	if priorityOf(p) == 0 {
		return &q.level
	}
	if q.higherLevels == nil {
		q.higherLevels = new(higherLevels)
	}
	i, found := slices.BinarySearchFunc(*q.higherLevels, p, func(l *level, p position) int {
		return int(priorityOf(p)) - int(priorityOf(l.last().pos))
	})
	if !found {
		*q.higherLevels = slices.Insert(*q.higherLevels, i, new(level))
	}
	return (*q.higherLevels)[i]
}

func (q *queue) push(w *waiter) { q.levelOf(w.pos).push(w) }

func (q *queue) remove(w *waiter) {
	l := q.levelOf(w.pos)
	l.remove(w)
	if l.len() > 0 || l == &q.level {
		return
	}
	*q.higherLevels = slices.DeleteFunc(*q.higherLevels, func(other *level) bool { return other == l })
	if len(*q.higherLevels) == 0 {
		q.higherLevels = nil
	}
}

func (q *queue) len() (n int) {
	for l := range q.levels {
		n += l.len()
	}
	return n
}

func (q *queue) first() *waiter { return q.atOrAfter(0) }

// atOrAfter returns the first waiter at or behind position p, or nil.
func (q *queue) atOrAfter(p position) *waiter {
	for l := range q.levels {
		if w := l.atOrAfter(p); w != nil {
			return w
		}
	}
	return nil
}

// after returns the first waiter behind position p, or nil.
func (q *queue) after(p position) *waiter { return q.atOrAfter(p + 1) }

// all iterates over the waiters in order. The queue must not be modified during the iteration.
func (q *queue) all(yield func(*waiter) bool) {
	for l := range q.levels {
		for w := range l.all {
			if !yield(w) {
				return
			}
		}
	}
}

// allAfter iterates over the waiters behind position p, with their positions.
func (q *queue) allAfter(p position) iter.Seq2[position, *waiter] {
	return func(yield func(position, *waiter) bool) {
		for l := range q.levels {
			for pos, w := range l.allAfter(p) {
				if !yield(pos, w) {
					return
				}
			}
		}
	}
}

// firstWriter returns the first exclusive waiter, or nil.
func (q *queue) firstWriter() *waiter {
	for l := range q.levels {
		if w := l.writers.first(); w != nil {
			return w
		}
	}
	return nil
}

// slotsBefore returns the total number of slots that the waiters ahead of position p have
// requested. A waiter for a read-write lock counts as one slot.
func (q *queue) slotsBefore(p position) (n int) {
	for l := range q.levels {
		n += l.slotsBefore(p)
	}
	return n
}

// firstExceeding returns the first waiter at which the running total of requested slots exceeds n,
// or nil.
func (q *queue) firstExceeding(n int) *waiter {
	for l := range q.levels {
		if w := l.firstExceeding(n); w != nil {
			return w
		}
		n -= l.slotsBefore(maxPosition)
	}
	return nil
}

func (l *level) push(w *waiter) {
	l.orderedList.push(w.pos, w)
	l.index = l.index.add(w)
	if w.mode == Exclusive {
		l.writers.push(w.pos, w)
	}
	if l.slotSums != nil {
		l.slotSums.push(w.slotCount())
	} else if len(l.items) > maxLinearScan {
		l.compact()
		l.rebuildSlotSums()
	}
}

func (l *level) remove(w *waiter) {
	i, compacted := l.orderedList.remove(w.pos)
	l.index = l.index.remove(w)
	if w.mode == Exclusive {
		l.writers.remove(w.pos)
	}
	if compacted {
		l.rebuildSlotSums()
	} else if l.slotSums != nil {
		l.slotSums.subtract(i, w.slotCount())
		l.slotSums = l.slotSums[:len(l.items)] // The list has dropped its trailing gaps.
	}
}

// rebuildSlotSums rebuilds the Fenwick tree. The list must have no gaps.
func (l *level) rebuildSlotSums() {
	l.slotSums = l.slotSums[:0]
	if len(l.items) <= maxLinearScan {
		l.slotSums = nil
		return
	}
	for _, it := range l.items {
		l.slotSums.push(it.value.slotCount())
	}
}

func (l *level) atOrAfter(p position) *waiter {
	i := l.search(p)
	if l.slotSums == nil || i == len(l.items) || l.items[i].value != nil {
		return l.orderedList.atOrAfter(p)
	}
	// Use the tree to skip a run of gaps in logarithmic time.
	return l.items[l.slotSums.search(l.slotSums.sumBefore(i))].value
}

func (l *level) slotsBefore(p position) (n int) {
	end := l.search(p)
	if l.slotSums != nil {
		return l.slotSums.sumBefore(end)
	}
	for _, it := range l.items[l.start:end] {
		if it.value != nil {
			n += it.value.slotCount()
		}
	}
	return n
}

func (l *level) firstExceeding(n int) *waiter {
	if l.slotSums != nil {
		if i := l.slotSums.search(n); i < len(l.items) {
			return l.items[i].value
		}
		return nil
	}
	for w := range l.all {
		n -= w.slotCount()
		if n < 0 {
			return w
		}
	}
	return nil
}

// fenwickTree maintains prefix sums over the indexes of an orderedList. Element i is the sum of the
// lowestBit(i+1) values that end at index i.
type fenwickTree []int

func lowestBit(i int) int { return i & -i }

// push appends the value n.
func (t *fenwickTree) push(n int) {
	i := len(*t) + 1
	for span := 1; span < lowestBit(i); span <<= 1 {
		n += (*t)[i-span-1]
	}
	*t = append(*t, n)
}

// subtract subtracts n from the value at index.
func (t fenwickTree) subtract(index, n int) {
	for i := index + 1; i <= len(t); i += lowestBit(i) {
		t[i-1] -= n
	}
}

// sumBefore returns the sum of the values before index.
func (t fenwickTree) sumBefore(index int) (n int) {
	for i := index; i > 0; i -= lowestBit(i) {
		n += t[i-1]
	}
	return n
}

// search returns the first index at which the inclusive prefix sum exceeds n.
func (t fenwickTree) search(n int) (index int) {
	for step := 1 << bits.Len(uint(len(t))); step > 0; step >>= 1 {
		if next := index + step; next <= len(t) && t[next-1] <= n {
			index, n = next, n-t[next-1]
		}
	}
	return index
}
