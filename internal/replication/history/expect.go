package history

import (
	"slices"
	"time"
)

// ExpectLeast is from how many holds on a wait is expected.
const ExpectLeast = 5

// Expect returns how long a request will wait for a lock of so many slots, a plain lock having one, if holds take as long as recent ones did.
// held tells how long each holder has held it, ahead how many requests stand before. ok is false if nobody can tell: there were too few holds,
// or the lock is held for longer than any of them.
func Expect(recent, held []time.Duration, slots, ahead int) (wait time.Duration, ok bool) {
	if len(recent) < ExpectLeast || len(held) != slots || slots == 0 {
		return 0, false
	}
	rest := make([]time.Duration, 0, slots)
	for _, so := range held {
		if mean, n := meanBeyond(recent, so); n > 0 {
			rest = append(rest, mean)
		}
	}
	if len(rest) == 0 {
		return 0, false
	}
	// Who has nobody before him gets the slot that is free first, the next one the second, and so on, each time round after one hold more.
	slices.Sort(rest)
	mean, _ := meanBeyond(recent, 0)
	return rest[ahead%len(rest)] + time.Duration(ahead/len(rest))*mean, true
}

// meanBeyond returns how much longer than so those of the holds took that took longer, and how many that are.
func meanBeyond(holds []time.Duration, so time.Duration) (mean time.Duration, n int) {
	for _, took := range holds {
		if took > so {
			mean += took - so
			n++
		}
	}
	return mean / time.Duration(max(n, 1)), n
}
