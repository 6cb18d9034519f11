package locktable

import (
	"iter"
	"math/bits"
	"slices"
)

// queue is the line of a lock's waiters, by place: level after level of equal priority. What is asked of it costs no more than the logarithm of
// its length, and the number of levels.
type queue struct {
	level                // of those without a priority, the last one
	higher *higherLevels // nil for nearly all locks
}

// higherLevels are those with a priority, the highest first; none is empty.
type higherLevels []*level

// level is the line of the waiters of one priority.
type level struct {
	line[wait]
	writers line[wait] // the exclusive ones among them
	ranks   ranks      // nil while the line is short
	index   *waitIndex // for deadlock detection; nil if the level is empty
}

// ranksMin is up to how many items of a line are counted one by one.
const ranksMin = 64

// levels iterates over all, the first waiters first.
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

// levelOf returns the level to which a place belongs, a new one if there is none.
func (q *queue) levelOf(p place) *level {
	if priorityOf(p) == 0 {
		return &q.level
	}
	if q.higher == nil {
		q.higher = new(higherLevels)
	}
	i, found := slices.BinarySearchFunc(*q.higher, p, func(l *level, p place) int {
		return int(priorityOf(p)) - int(priorityOf(l.last().place))
	})
	if !found {
		*q.higher = slices.Insert(*q.higher, i, new(level))
	}
	return (*q.higher)[i]
}

func (q *queue) push(w *wait) { q.levelOf(w.place).push(w) }

func (q *queue) remove(w *wait) {
	l := q.levelOf(w.place)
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

func (q *queue) first() *wait { return q.from(0) }

// from returns the first waiter at a place or behind it, or nil.
func (q *queue) from(p place) *wait {
	for l := range q.levels {
		if w := l.from(p); w != nil {
			return w
		}
	}
	return nil
}

// after returns the first waiter behind a place, or nil.
func (q *queue) after(p place) *wait { return q.from(p + 1) }

// all iterates over a queue that does not change on the way.
func (q *queue) all(yield func(*wait) bool) {
	for l := range q.levels {
		for w := range l.all {
			if !yield(w) {
				return
			}
		}
	}
}

// beyond iterates over those behind a place, with their places.
func (q *queue) beyond(p place) iter.Seq2[place, *wait] {
	return func(yield func(place, *wait) bool) {
		for l := range q.levels {
			for at, w := range l.beyond(p) {
				if !yield(at, w) {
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

// before returns how much is wanted before a place: how many waiters there are, each counted as often as the slots that it wants.
func (q *queue) before(p place) (n int) {
	for l := range q.levels {
		n += l.before(p)
	}
	return n
}

// behind returns the first waiter that does not get all it wants if there is so much for them, or nil.
func (q *queue) behind(n int) *wait {
	for l := range q.levels {
		if w := l.behind(n); w != nil {
			return w
		}
		n -= l.before(noPlace)
	}
	return nil
}

func (q *level) push(w *wait) {
	q.line.push(w.place, w)
	q.index = q.index.add(w)
	if w.mode == Exclusive {
		q.writers.push(w.place, w)
	}
	if q.ranks != nil {
		q.ranks.push(w.width())
	} else if len(q.items) > ranksMin {
		q.close()
		q.rank()
	}
}

func (q *level) remove(w *wait) {
	at, closed := q.line.remove(w.place)
	q.index = q.index.remove(w)
	if w.mode == Exclusive {
		q.writers.remove(w.place)
	}
	if closed {
		q.rank()
	} else if q.ranks != nil {
		q.ranks.remove(at, w.width())
		q.ranks = q.ranks[:len(q.items)] // gaps at the end are gone
	}
}

// rank counts a line anew that has no gaps.
func (q *level) rank() {
	q.ranks = q.ranks[:0]
	if len(q.items) <= ranksMin {
		q.ranks = nil
		return
	}
	for _, it := range q.items {
		q.ranks.push(it.thing.width())
	}
}

func (q *level) from(p place) *wait {
	at := q.search(p)
	if q.ranks == nil || at == len(q.items) || q.items[at].thing != nil {
		return q.line.from(p)
	}
	return q.items[q.ranks.at(q.ranks.before(at))].thing // however long the gap is
}

func (q *level) before(p place) (n int) {
	at := q.search(p)
	if q.ranks != nil {
		return q.ranks.before(at)
	}
	for _, it := range q.items[q.head:at] {
		if it.thing != nil {
			n += it.thing.width()
		}
	}
	return n
}

func (q *level) behind(n int) *wait {
	if q.ranks != nil {
		if at := q.ranks.at(n); at < len(q.items) {
			return q.items[at].thing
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

// ranks counts what is wanted at the positions of a line. It is a Fenwick tree: element i has the sum of as many positions, up to i, as the
// lowest bit of i+1 says.
type ranks []int

func lowestBit(i int) int { return i & -i }

// push adds a position with a thing that counts as so many.
func (r *ranks) push(n int) {
	i := len(*r) + 1
	for below := 1; below < lowestBit(i); below <<= 1 {
		n += (*r)[i-below-1]
	}
	*r = append(*r, n)
}

// remove empties a position.
func (r ranks) remove(at, n int) {
	for i := at + 1; i <= len(r); i += lowestBit(i) {
		r[i-1] -= n
	}
}

// before returns the sum before a position.
func (r ranks) before(at int) (n int) {
	for i := at; i > 0; i -= lowestBit(i) {
		n += r[i-1]
	}
	return n
}

// at returns the first position up to which the sum, its own part included, is above n.
func (r ranks) at(n int) (at int) {
	for step := 1 << bits.Len(uint(len(r))); step > 0; step >>= 1 {
		if next := at + step; next <= len(r) && r[next-1] <= n {
			at, n = next, n-r[next-1]
		}
	}
	return at
}
