package pacing_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/pacing"
)

func TestBacklogIsFIFOUntilCallerGivesUp(t *testing.T) {
	var b pacing.Backlog[int]
	for _, test := range []struct {
		gaveUpAfter time.Duration
		want        []int
	}{{0, []int{0, 1, 2}}, {time.Second, []int{2, 1, 0}}, {0, []int{0, 1, 2}}} {
		for i := range 3 {
			b.Push(0, i, nil)
		}
		b.GaveUp(test.gaveUpAfter)
		if got := []int{b.Pop(1), b.Pop(1), b.Pop(1)}; !slices.Equal(got, test.want) {
			t.Errorf("caller gave up after %v: got order %v, want %v", test.gaveUpAfter, got, test.want)
		}
	}
}

// TestBacklogUnderOverload offers ten requests for each that is sent. Most callers have a deadline.
func TestBacklogUnderOverload(t *testing.T) {
	const requests, deadline, latency = 50_000, 2000, 200 // one request arrives per unit of time
	for _, test := range []struct{ locks, maxNames int }{{100, 1}, {1000, 2}, {1 << 30, 3}} {
		var b pacing.Backlog[time.Duration]
		random := rand.New(rand.NewPCG(1, 2))
		entries, names := map[time.Duration]*pacing.Entry[time.Duration]{}, map[time.Duration][]string{}
		lastSent, inTime := map[string]time.Duration{}, 0
		hasDeadline := func(start time.Duration) bool { return start%2000 != 0 }
		for now := range time.Duration(requests) {
			first := random.IntN(test.locks)
			for i := range 1 + random.IntN(test.maxNames) {
				names[now] = append(names[now], strconv.Itoa(first+i))
			}
			entries[now] = b.Push(now, now, names[now])
			if e := entries[now-deadline]; e != nil && hasDeadline(now-deadline) {
				b.Remove(e)
				b.GaveUp(deadline)
				delete(entries, now-deadline)
			}
			if entries[now-2*deadline-latency] != nil {
				t.Fatalf("%+v: a request without a deadline is still waiting at %d", test, now)
			}
			if now%10 != 0 {
				continue
			}
			start := b.Pop(now)
			delete(entries, start)
			for _, name := range names[start] {
				if start < lastSent[name] {
					t.Fatalf("%+v: request %d for lock %s was sent after %d", test, start, name, lastSent[name])
				}
				lastSent[name] = start
			}
			if now+latency < start+deadline || !hasDeadline(start) {
				inTime++
			}
		}
		if got := 100 * inTime / (requests / 10); got < 80 {
			t.Errorf("%+v: %d%% of the sent requests can meet their deadline, want at least 80%%", test, got)
		}
	}
}
