package holdorder

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// A Hold has the fields that determine the order of a record.
type Hold struct {
	Name      string
	Token     uint64 // 0 if unknown; only the times then count
	Exclusive bool
	// Began and Ended are in nanoseconds since any common epoch.
	Began, Ended   int64
	BeganEstimated bool // the grant may have been earlier than Began
}

// isMisdated reports whether the times of h contradict the end time of a later grant. A
// contradiction that is shorter than h does not count, because h may still have ended last.
func (h *Hold) isMisdated(laterEnded int64) bool {
	return !h.BeganEstimated && h.Began-laterEnded > h.Ended-h.Began
}

// Compare returns a negative number if a ended before b, a positive number if it ended after b, and
// otherwise 0. With wrong times, the relation is not transitive, so use [Sort] for a list.
func Compare(a, b Hold) int {
	if a.Token > b.Token {
		return -Compare(b, a)
	}
	areSerial := a.Name == b.Name && (a.Exclusive || b.Exclusive)
	if a.Token != 0 && a.Token < b.Token && (areSerial || a.isMisdated(b.Ended)) {
		return -1
	}
	return compareTimes(&a, &b)
}

func compareTimes(a, b *Hold) int {
	if a.Ended != b.Ended {
		return cmp.Compare(a.Ended, b.Ended)
	}
	return cmp.Or(cmp.Compare(a.Token, b.Token), strings.Compare(a.Name, b.Name))
}

// A key is the Hold of the record at an index.
type key struct {
	Hold
	index int
}

// Sort sorts records by their end, oldest first. It keeps the order of equal records, and calls
// describe once for each record.
func Sort[T any](records []T, describe func(*T) Hold) {
	storage := make([]key, len(records))
	keys := make([]*key, len(records))
	for i := range records {
		storage[i] = key{describe(&records[i]), i}
		keys[i] = &storage[i]
	}
	correctEnds(keys)
	slices.SortFunc(keys, func(a, b *key) int { return cmp.Or(compareTimes(&a.Hold, &b.Hold), a.index-b.index) })
	unsorted := slices.Clone(records)
	for i, k := range keys {
		records[i] = unsorted[k.index]
	}
}

// correctEnds moves the end of each hold back to the earliest end of the holds that follow it
// according to their tokens. It reorders keys.
func correctEnds(keys []*key) {
	slices.SortFunc(keys, func(a, b *key) int { return cmp.Compare(b.Token, a.Token) })
	// The following variables have the earliest ends of the holds with higher tokens.
	type lockEnds struct{ all, exclusive int64 }
	byLock := make(map[string]lockEnds, len(keys))
	var earliest int64
	for i, k := range keys {
		if k.Token == 0 {
			return
		}
		if i == 0 {
			earliest = k.Ended
		}
		if k.isMisdated(earliest) {
			k.Ended = earliest
		}
		later, ok := byLock[k.Name]
		if !ok {
			later = lockEnds{math.MaxInt64, math.MaxInt64}
		}
		k.Ended = min(k.Ended, later.exclusive)
		if k.Exclusive {
			k.Ended = min(k.Ended, later.all)
			later.exclusive = k.Ended
		}
		later.all = min(later.all, k.Ended)
		byLock[k.Name] = later
		earliest = min(earliest, k.Ended)
	}
}
