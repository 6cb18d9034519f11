package session

import (
	"slices"
	"testing"
	"time"
)

// TestTimersOfEndedSessionsAreDropped checks that short-lived sessions do not leave their timers in
// the heap for a full TTL, and that compaction preserves the timer of a live session.
func TestTimersOfEndedSessionsAreDropped(t *testing.T) {
	const ttl = 10 * time.Minute
	k := NewKeeper(1, 0)
	k.Start(0, 0, slices.Values([]Params{{Life: Ref{Index: 1}, TTL: ttl}}))
	for i := range uint64(100_000) {
		params := Params{Life: Ref{Index: 2 + i}, TTL: ttl - time.Second}
		k.Opened(0, params)
		k.Ended(params.Life)
		if len(k.timers) > 2*maxStaleTimers {
			t.Fatalf("got %d timers for %d sessions, want at most 2*maxStaleTimers", len(k.timers), len(k.sessions))
		}
	}
	isLiveTimer := func(x timer) bool { return x.session.params.Life.Index == 1 && x.at == ttl+jumpMargin }
	if !slices.ContainsFunc(k.timers, isLiveTimer) {
		t.Fatal("the live session's timer was dropped, want it to be kept")
	}
}
