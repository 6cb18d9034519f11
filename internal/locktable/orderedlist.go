package locktable

import (
	"iter"
	"slices"
)

// orderedList is a list sorted by key. Values are appended in increasing key order and can be
// removed from anywhere. It stores waiters by queue position and holders by token, among other
// things.
//
// Lookups use binary search. A removal leaves a gap, which is an item with a nil value. The list is
// compacted when gaps make up more than half of it. Removal therefore takes amortized constant time
// after the lookup, and usually moves no elements.
type orderedList[T any] struct {
	// items is sorted by key. Its last item is never a gap, unless the list is empty.
	items []listItem[T]
	// start is the index of the first item that is not a gap, or len(items) if there is none.
	start int
	// gaps is the number of gaps in items[start:].
	gaps int
}

type listItem[T any] struct {
	key   uint64
	value *T // nil for a gap
}

const compactThreshold = 32

func (l *orderedList[T]) len() int { return len(l.items) - l.start - l.gaps }

// push appends a value. The key must be greater than all previous keys.
func (l *orderedList[T]) push(key uint64, value *T) {
	l.items = append(l.items, listItem[T]{key, value})
}

// insert adds a value whose key has never been in the list. It takes linear time.
func (l *orderedList[T]) insert(key uint64, value *T) {
	l.items = slices.Insert(l.items, l.search(key), listItem[T]{key, value})
}

// search returns the index of the first item whose key is at least key.
func (l *orderedList[T]) search(key uint64) int {
	lo, hi := l.start, len(l.items)
	if lo < hi && l.items[lo].key >= key {
		return lo
	}
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if l.items[mid].key < key {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// get returns the value with the given key, or nil.
func (l *orderedList[T]) get(key uint64) *T {
	if i := l.search(key); i < len(l.items) && l.items[i].key == key {
		return l.items[i].value
	}
	return nil
}

// remove removes the value with the given key, if present. It returns the index that the value had,
// and whether the list was compacted, which changes the indexes of the other items.
func (l *orderedList[T]) remove(key uint64) (index int, compacted bool) {
	i := l.search(key)
	if i == len(l.items) || l.items[i].key != key || l.items[i].value == nil {
		return i, false
	}
	l.items[i].value = nil
	l.gaps++
	for l.start < len(l.items) && l.items[l.start].value == nil {
		l.start++
		l.gaps--
	}
	for l.start < len(l.items) && l.items[len(l.items)-1].value == nil {
		l.items = l.items[:len(l.items)-1]
		l.gaps--
	}
	if l.gaps+l.start > compactThreshold && l.gaps+l.start > l.len() {
		l.compact()
		return i, true
	}
	return i, false
}

func (l *orderedList[T]) compact() {
	n := 0
	for _, it := range l.items[l.start:] {
		if it.value != nil {
			l.items[n] = it
			n++
		}
	}
	clear(l.items[n:])
	l.items = l.items[:n]
	l.start = 0
	l.gaps = 0
	if cap(l.items) > 4*compactThreshold && cap(l.items) > 4*n {
		l.items = append([]listItem[T](nil), l.items...)
	}
}

// first returns the value with the lowest key, or nil.
func (l *orderedList[T]) first() *T {
	if l.start == len(l.items) {
		return nil
	}
	return l.items[l.start].value
}

// last returns the value with the highest key, or nil.
func (l *orderedList[T]) last() *T {
	if l.start == len(l.items) {
		return nil
	}
	return l.items[len(l.items)-1].value
}

// after returns the first value whose key is greater than key, or nil. Use first and after to
// iterate over a list while modifying it.
func (l *orderedList[T]) after(key uint64) *T { return l.atOrAfter(key + 1) }

// atOrAfter returns the first value whose key is at least key, or nil.
func (l *orderedList[T]) atOrAfter(key uint64) *T {
	for i := l.search(key); i < len(l.items); i++ {
		if v := l.items[i].value; v != nil {
			return v
		}
	}
	return nil
}

// all iterates over the values in order. The list must not be modified during the iteration.
func (l *orderedList[T]) all(yield func(*T) bool) {
	for _, it := range l.items[l.start:] {
		if it.value != nil && !yield(it.value) {
			return
		}
	}
}

// allAfter iterates over the keys that are greater than key and their values. The list must not be
// modified during the iteration.
func (l *orderedList[T]) allAfter(key uint64) iter.Seq2[uint64, *T] {
	return func(yield func(uint64, *T) bool) {
		for _, it := range l.items[l.search(key+1):] {
			if it.value != nil && !yield(it.key, it.value) {
				return
			}
		}
	}
}

// before returns the last value whose key is less than key, or nil.
func (l *orderedList[T]) before(key uint64) *T {
	for i := l.search(key) - 1; i >= l.start; i-- {
		if v := l.items[i].value; v != nil {
			return v
		}
	}
	return nil
}
