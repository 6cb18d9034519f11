package session_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

func randomDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// startKeeper returns the Keeper of a leader that starts to serve at the monotonic time now.
func startKeeper(now, clusterTime time.Duration) *session.Keeper {
	k := session.NewKeeper(1, now)
	k.Start(now, clusterTime, slices.Values([]session.Params(nil)))
	return k
}

// TestDeadlinesNeverPassEarly checks that cluster time never advances faster than real time between
// any two requests, if the clocks are correct. A deadline is the stamp of a request plus a TTL, so
// no deadline can then pass before that TTL has elapsed.
func TestDeadlinesNeverPassEarly(t *testing.T) {
	for seed := range uint64(300) {
		if err := checkStampRate(rand.New(rand.NewPCG(seed, 2))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// checkStampRate simulates requests, a loop that is late at random, and leader changes.
func checkStampRate(r *rand.Rand) error {
	maxGap := []time.Duration{5 * ms, 25 * ms, 60 * ms, 150 * ms, time.Second}[r.IntN(5)]
	var realTime, applied, lastStamp, lastRequest time.Duration
	origin := randomDuration(r, time.Hour) // the leader's monotonic time at real time 0
	k := startKeeper(origin, 0)
	for range 1000 {
		if r.IntN(3) > 0 { // otherwise two events happen at the same instant
			realTime += randomDuration(r, maxGap)
		}
		switch n := r.IntN(100); {
		case n == 0:
			origin = randomDuration(r, time.Hour)
			k = startKeeper(origin+realTime, applied)
		case n < 50:
			k.Step(origin + realTime)
		default:
			// The table's clock is the highest stamp in the log.
			applied = max(applied, k.Stamp(origin+realTime))
			if early := applied - lastStamp - (realTime - lastRequest); early > 0 {
				return fmt.Errorf("a deadline set at %v can pass %v early at %v", lastRequest, early, realTime)
			}
			lastStamp, lastRequest = applied, realTime
		}
	}
	return nil
}

// TestStampsLoseNoTime checks that requests do not slow down cluster time while the intervals of
// the loop are short enough to count.
func TestStampsLoseNoTime(t *testing.T) {
	r, k := rand.New(rand.NewPCG(1, 3)), startKeeper(0, 0)
	for now, i := time.Duration(0), 0; i < 1000; i++ {
		now += randomDuration(r, session.MaxCountedInterval)
		if stamp := k.Stamp(now); stamp != now {
			t.Fatalf("iteration %d: Stamp(%v) = %v", i, now, stamp)
		}
		k.Step(now)
	}
}

// TestStampsDoNotAccumulateJumps stamps a request after each of many large clock jumps, before the
// loop has seen the jump. All jumps together must advance cluster time no more than one does.
func TestStampsDoNotAccumulateJumps(t *testing.T) {
	r, k := rand.New(rand.NewPCG(1, 4)), startKeeper(0, 0)
	var realTime, jumps time.Duration
	for i := range 1000 {
		realTime += randomDuration(r, session.MaxLoopInterval)
		if i%2 == 0 {
			jumps += session.MaxCountedInterval + 1 + randomDuration(r, time.Second)
		}
		if gain := k.Stamp(realTime+jumps) - realTime; gain > session.MaxCountedInterval {
			t.Fatalf("iteration %d: cluster time is %v ahead of real time", i, gain)
		}
		k.Step(realTime + jumps)
	}
}
