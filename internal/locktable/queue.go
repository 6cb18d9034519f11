package locktable

import (
	"iter"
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
	demands demandTree          // nil for a short list
	index   *waiterIndex        // for deadlock detection; may be nil
}

// maxLinearScan is the maximum length of a level whose demand is summed without a demandTree.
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

// demandBefore returns the demand of the waiters ahead of position p.
func (q *queue) demandBefore(p position) (d demand) {
	for l := range q.levels {
		d = d.plus(l.demandBefore(p))
	}
	return d
}

// firstReaching returns the first waiter at which the running total of the demand satisfies
// reached, or nil. The function must be false for no demand. Once it is true, it must be true for
// any greater demand.
func (q *queue) firstReaching(reached func(demand) bool) *waiter {
	var ahead demand
	for l := range q.levels {
		if w := l.firstReaching(ahead, reached); w != nil {
			return w
		}
		ahead = ahead.plus(l.demandBefore(maxPosition))
	}
	return nil
}

func (l *level) push(w *waiter) {
	l.orderedList.push(w.pos, w)
	l.index = l.index.add(w)
	if w.mode == Exclusive {
		l.writers.push(w.pos, w)
	}
	if l.demands != nil {
		l.demands.push(w)
	} else if len(l.items) > maxLinearScan {
		l.compact()
		l.rebuildDemands()
	}
}

func (l *level) remove(w *waiter) {
	i, compacted := l.orderedList.remove(w.pos)
	l.index = l.index.remove(w)
	if w.mode == Exclusive {
		l.writers.remove(w.pos)
	}
	if compacted {
		l.rebuildDemands()
	} else if l.demands != nil {
		l.demands = l.demands[:len(l.items)] // The list has dropped its trailing gaps.
		l.demands.remove(l.items, i, w)
	}
}

func (l *level) rebuildDemands() {
	l.demands = l.demands[:0]
	if len(l.items) <= maxLinearScan {
		l.demands = nil
		return
	}
	for _, it := range l.items {
		l.demands.push(it.value)
	}
}

func (l *level) atOrAfter(p position) *waiter {
	i := l.search(p)
	if l.demands == nil || i == len(l.items) || l.items[i].value != nil {
		return l.orderedList.atOrAfter(p)
	}
	// Use the tree to skip a run of gaps in logarithmic time.
	ahead := l.demands.before(i).slots
	return l.firstReaching(demand{}, func(d demand) bool { return d.slots > ahead })
}

func (l *level) demandBefore(p position) (d demand) {
	end := l.search(p)
	if l.demands != nil {
		return l.demands.before(end)
	}
	for _, it := range l.items[l.start:end] {
		d = d.plus(it.value.demand())
	}
	return d
}

func (l *level) firstReaching(total demand, reached func(demand) bool) *waiter {
	if l.demands != nil {
		if i := l.demands.search(total, reached); i < len(l.items) {
			return l.items[i].value
		}
		return nil
	}
	for w := range l.all {
		total = total.plus(w.demand())
		if reached(total) {
			return w
		}
	}
	return nil
}
