package locktable

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestOrderedListMatchesSortedSlice performs random insertions and removals and compares the list
// with a sorted slice.
func TestOrderedListMatchesSortedSlice(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var l orderedList[uint64]
		var want []uint64
		key := uint64(0)
		for range 400 {
			if rng.IntN(100) < 45+int(seed%20) {
				key += 1 + rng.Uint64N(3)
				k := key
				l.push(k, &k)
				want = append(want, k)
			} else {
				k := rng.Uint64N(key + 2)
				if rng.IntN(2) == 0 && len(want) > 0 {
					k = want[0]
				}
				l.remove(k)
				want = slices.DeleteFunc(want, func(w uint64) bool { return w == k })
			}
			checkList(t, &l, want, rng.Uint64N(key+2))
		}
	}
}

// TestQueueMatchesSortedSlice performs random insertions and removals on short and long queues, and
// compares each queue with a sorted slice.
func TestQueueMatchesSortedSlice(t *testing.T) {
	tier.Full(t)
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var q queue
		var want []*waiter
		for step := range uint64(1500) {
			if rng.IntN(100) < 40+int(seed) || len(want) == 0 {
				w := &waiter{pos: makePosition(0, 1+step), mode: Mode(1 + rng.IntN(2))}
				if rng.IntN(20) < int(seed) {
					w.extra = &waiterExtra{limit: 1 + rng.Uint32N(1000)}
				}
				q.push(w)
				want = append(want, w)
			} else {
				i := rng.IntN(len(want))
				if rng.IntN(3) == 0 {
					i = len(want) - 1
				}
				q.remove(want[i])
				want = slices.Delete(want, i, i+1)
			}
			checkQueue(t, &q, want, makePosition(0, rng.Uint64N(step+3)))
		}
	}
}

func checkQueue(t *testing.T, q *queue, want []*waiter, p position) {
	t.Helper()
	waiterAt := func(i int) *waiter {
		if i < 0 || i >= len(want) {
			return nil
		}
		return want[i]
	}
	i, _ := slices.BinarySearchFunc(want, p, func(w *waiter, p position) int { return cmp.Compare(w.pos, p) })
	writers := slices.DeleteFunc(slices.Clone(want), func(w *waiter) bool { return w.mode != Exclusive })
	var ahead demand
	for _, w := range want[:i] {
		ahead = ahead.plus(w.demand())
	}
	next := q.firstReaching(func(d demand) bool { return d.slots > i })
	if q.len() != len(want) || q.demandBefore(p) != ahead || q.atOrAfter(p) != waiterAt(i) ||
		next != waiterAt(i) || q.first() != waiterAt(0) || !slices.Equal(slices.Collect(q.writers.all), writers) {
		t.Fatalf("position %d among %d waiters: demandBefore = %+v, atOrAfter = %+v, firstReaching = %+v; "+
			"want demand %+v, waiter %+v", p, len(want), q.demandBefore(p), q.atOrAfter(p), next, ahead, waiterAt(i))
	}
}

func checkList(t *testing.T, l *orderedList[uint64], want []uint64, k uint64) {
	t.Helper()
	var got []uint64
	for x := range l.all {
		got = append(got, *x)
	}
	if !slices.Equal(got, want) || l.len() != len(want) {
		t.Fatalf("got length %d and values %v, want %v", l.len(), got, want)
	}
	value := func(x *uint64) uint64 {
		if x == nil {
			return 0
		}
		return *x
	}
	i, found := slices.BinarySearch(want, k)
	valueAt := func(i int) uint64 {
		if i < 0 || i >= len(want) {
			return 0
		}
		return want[i]
	}
	afterIndex := i
	if found {
		afterIndex++
	}
	for name, pair := range map[string][2]uint64{
		"first":  {value(l.first()), valueAt(0)},
		"last":   {value(l.last()), valueAt(len(want) - 1)},
		"after":  {value(l.after(k)), valueAt(afterIndex)},
		"before": {value(l.before(k)), valueAt(i - 1)},
		"get":    {value(l.get(k)), map[bool]uint64{true: k}[found]},
	} {
		if pair[0] != pair[1] {
			t.Fatalf("%s(%d) = %d, want %d in %v", name, k, pair[0], pair[1], want)
		}
	}
}
