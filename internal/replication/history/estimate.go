package history

import (
	"slices"
	"time"
)

// MinSamples is the number of recent holds that EstimateWait requires.
const MinSamples = 5

// EstimateWait estimates how long a request will wait for a lock, assuming that future holds last
// as long as the recent ones. holdAges lists how long each current holder has held the lock, slots
// is the number of slots (1 for a plain lock), and waitersAhead is the number of earlier waiters.
//
// It returns false if there are too few recent holds, if any slot is free, or if every current hold
// has already lasted longer than all recent holds.
func EstimateWait(recentHolds, holdAges []time.Duration, slots, waitersAhead int) (wait time.Duration, ok bool) {
	if len(recentHolds) < MinSamples || len(holdAges) != slots || slots == 0 {
		return 0, false
	}
	remaining := make([]time.Duration, 0, slots)
	for _, elapsed := range holdAges {
		if mean, n := meanRemaining(recentHolds, elapsed); n > 0 {
			remaining = append(remaining, mean)
		}
	}
	if len(remaining) == 0 {
		return 0, false
	}
	// Waiters take the slots in the order in which they become free. Each full pass over the slots
	// adds one average hold.
	slices.Sort(remaining)
	mean, _ := meanRemaining(recentHolds, 0)
	return remaining[waitersAhead%len(remaining)] + time.Duration(waitersAhead/len(remaining))*mean, true
}

// meanRemaining considers the holds that lasted longer than elapsed. It returns their mean duration
// beyond elapsed, and their number.
func meanRemaining(holds []time.Duration, elapsed time.Duration) (mean time.Duration, n int) {
	for _, d := range holds {
		if d > elapsed {
			mean += d - elapsed
			n++
		}
	}
	return mean / time.Duration(max(n, 1)), n
}
