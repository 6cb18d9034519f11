package locktable

import (
	"iter"
	"math/bits"
	"slices"
)

// queue holds the waiters of a lock in position order, with one level per priority. The cost of a
// query is at most logarithmic in the number of waiters and linear in the number of levels.
type queue struct {
	level                // priority 0, which is the last level
	higher *higherLevels // nil for nearly all locks
}

// higherLevels contains the non-empty levels above priority 0, highest priority first.
type higherLevels []*level

// level holds the waiters of one priority.
type level struct {
	orderedList[wait]
	writers orderedList[wait] // the subset of exclusive waiters
	widths  fenwickTree       // prefix sums of the waiters' widths; nil for a short list
	index   *waitIndex        // for deadlock detection; nil if the level is empty
}

// maxLinearScan is the maximum length of a level whose widths are summed without a Fenwick tree.
const maxLinearScan = 64

// levels iterates over the levels, highest priority first.
func (q *queue) levels(yield func(*level) bool) {
	if q.higher != nil {
		for _, l := range *q.higher {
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
	if q.higher == nil {
		q.higher = new(higherLevels)
	}
	i, found := slices.BinarySearchFunc(*q.higher, p, func(l *level, p position) int {
		return int(priorityOf(p)) - int(priorityOf(l.last().pos))
	})
	if !found {
		*q.higher = slices.Insert(*q.higher, i, new(level))
	}
	return (*q.higher)[i]
}

func (q *queue) push(w *wait) { q.levelOf(w.pos).push(w) }

func (q *queue) remove(w *wait) {
	l := q.levelOf(w.pos)
	l.remove(w)
	if l.len() > 0 || l == &q.level {
		return
	}
	*q.higher = slices.DeleteFunc(*q.higher, func(other *level) bool { return other == l })
	if len(*q.higher) == 0 {
		q.higher = nil
	}
}

func (q *queue) len() (n int) {
	for l := range q.levels {
		n += l.len()
	}
	return n
}

func (q *queue) first() *wait { return q.atOrAfter(0) }

// atOrAfter returns the first waiter at or behind position p, or nil.
func (q *queue) atOrAfter(p position) *wait {
	for l := range q.levels {
		if w := l.atOrAfter(p); w != nil {
			return w
		}
	}
	return nil
}

// after returns the first waiter behind position p, or nil.
func (q *queue) after(p position) *wait { return q.atOrAfter(p + 1) }

// all iterates over the waiters in order. The queue must not be modified during the iteration.
func (q *queue) all(yield func(*wait) bool) {
	for l := range q.levels {
		for w := range l.all {
			if !yield(w) {
				return
			}
		}
	}
}

// allAfter iterates over the waiters behind position p, with their positions.
func (q *queue) allAfter(p position) iter.Seq2[position, *wait] {
	return func(yield func(position, *wait) bool) {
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
func (q *queue) firstWriter() *wait {
	for l := range q.levels {
		if w := l.writers.first(); w != nil {
			return w
		}
	}
	return nil
}

// widthBefore returns the total width of the waiters ahead of position p. The width of a waiter is
// the number of slots that it requests, or 1 for a read-write lock.
func (q *queue) widthBefore(p position) (n int) {
	for l := range q.levels {
		n += l.widthBefore(p)
	}
	return n
}

// firstExceeding returns the first waiter at which the cumulative width exceeds n, or nil.
func (q *queue) firstExceeding(n int) *wait {
	for l := range q.levels {
		if w := l.firstExceeding(n); w != nil {
			return w
		}
		n -= l.widthBefore(maxPosition)
	}
	return nil
}

func (q *level) push(w *wait) {
	q.orderedList.push(w.pos, w)
	q.index = q.index.add(w)
	if w.mode == Exclusive {
		q.writers.push(w.pos, w)
	}
	if q.widths != nil {
		q.widths.push(w.width())
	} else if len(q.items) > maxLinearScan {
		q.compact()
		q.rebuildWidths()
	}
}

func (q *level) remove(w *wait) {
	i, compacted := q.orderedList.remove(w.pos)
	q.index = q.index.remove(w)
	if w.mode == Exclusive {
		q.writers.remove(w.pos)
	}
	if compacted {
		q.rebuildWidths()
	} else if q.widths != nil {
		q.widths.remove(i, w.width())
		q.widths = q.widths[:len(q.items)] // The list has dropped its trailing gaps.
	}
}

// rebuildWidths rebuilds the Fenwick tree. The list must have no gaps.
func (q *level) rebuildWidths() {
	q.widths = q.widths[:0]
	if len(q.items) <= maxLinearScan {
		q.widths = nil
		return
	}
	for _, it := range q.items {
		q.widths.push(it.value.width())
	}
}

func (q *level) atOrAfter(p position) *wait {
	i := q.search(p)
	if q.widths == nil || i == len(q.items) || q.items[i].value != nil {
		return q.orderedList.atOrAfter(p)
	}
	// Use the tree to skip a run of gaps in logarithmic time.
	return q.items[q.widths.search(q.widths.sumBefore(i))].value
}

func (q *level) widthBefore(p position) (n int) {
	end := q.search(p)
	if q.widths != nil {
		return q.widths.sumBefore(end)
	}
	for _, it := range q.items[q.head:end] {
		if it.value != nil {
			n += it.value.width()
		}
	}
	return n
}

func (q *level) firstExceeding(n int) *wait {
	if q.widths != nil {
		if i := q.widths.search(n); i < len(q.items) {
			return q.items[i].value
		}
		return nil
	}
	for w := range q.all {
		if n -= w.width(); n < 0 {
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
func (r *fenwickTree) push(n int) {
	i := len(*r) + 1
	for below := 1; below < lowestBit(i); below <<= 1 {
		n += (*r)[i-below-1]
	}
	*r = append(*r, n)
}

// remove subtracts n from the value at index.
func (r fenwickTree) remove(index, n int) {
	for i := index + 1; i <= len(r); i += lowestBit(i) {
		r[i-1] -= n
	}
}

// sumBefore returns the sum of the values before index.
func (r fenwickTree) sumBefore(index int) (n int) {
	for i := index; i > 0; i -= lowestBit(i) {
		n += r[i-1]
	}
	return n
}

// search returns the first index at which the inclusive prefix sum exceeds n.
func (r fenwickTree) search(n int) (index int) {
	for step := 1 << bits.Len(uint(len(r))); step > 0; step >>= 1 {
		if next := index + step; next <= len(r) && r[next-1] <= n {
			index, n = next, n-r[next-1]
		}
	}
	return index
}
