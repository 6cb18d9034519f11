package historystore_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/test/tier"
)

// modelHold holds the true times and end reason of a hold.
type modelHold struct {
	event        locktable.Event
	began, ended time.Time
	reason       locktable.EndReason
	restored     time.Time // time of a restore that discarded the hold, possibly after its real end
}

// TestRandomHistoryMatchesModel checks, under restarts, crashes, partitions, snapshots, write
// failures, replaced nodes and restores, that every record is true and unique, and that covered
// periods have no missing holds.
func TestRandomHistoryMatchesModel(t *testing.T) {
	tier.Full(t)
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				rng := rand.New(rand.NewPCG(seed, 0))
				n.isFollower = seed%2 == 0
				peer := n.join()
				var current []modelHold
				ended := make(map[uint64]modelHold)
				for range 600 {
					n.sleep(time.Duration(1+rng.IntN(300)) * time.Millisecond)
					switch choice := rng.IntN(100); {
					case choice < 3:
						injectEvent(n, rng)
					case choice < 5:
						checkModel(t, n, ended)
						checkModel(t, peer, ended)
					case choice < 7:
						injectCopy(n, peer, rng)
					case choice == 7 && rng.IntN(4) == 0:
						injectRestore(t, n, current, ended)
						current = nil
					case choice < 50 || len(current) == 0:
						e := n.acquire(fmt.Sprint("lock", rng.IntN(3)))
						current = append(current, modelHold{event: e, began: time.Now()})
						shareOverlapping(current, e.Name)
					default:
						i := rng.IntN(len(current))
						h := current[i]
						current = slices.Delete(current, i, i+1)
						h.ended, h.reason = time.Now(), locktable.Released
						if rng.IntN(4) == 0 {
							h.reason += locktable.EndReason(rng.IntN(4))
						}
						n.end(h.event, h.reason)
						ended[h.event.Token] = h
					}
				}
				n.reconnect()
				n.sleep(time.Second)
				checkModel(t, n, ended)
				n.wantCovered(all, time.Now(), true)
			})
		})
	}
}

// shareOverlapping makes the current holds of a lock shared if there are several. The store orders
// exclusive holds by their tokens, because they cannot overlap.
func shareOverlapping(current []modelHold, name string) {
	last := &current[len(current)-1].event
	for i := range current[:len(current)-1] {
		if e := &current[i].event; e.Name == name {
			e.Mode, last.Mode = locktable.Shared, locktable.Shared
		}
	}
}

// injectEvent causes a random failure or recovery.
func injectEvent(n *node, rng *rand.Rand) {
	const outage = 10 * time.Second // longer than the delay that the store tolerates
	switch rng.IntN(6) {
	case 0:
		n.elect()
	case 1:
		n.isOffline = true
		n.sleep(outage)
	case 2:
		n.reconnect()
	case 3:
		if n.isOffline {
			n.installSnapshot()
		}
	case 4:
		n.fs.set(func() { n.fs.err = []error{nil, errDisk}[rng.IntN(2)] })
	case 5:
		[]func(){n.stop, n.crash}[rng.IntN(2)]()
		n.sleep(outage)
		n.applied = max(n.applied-rng.IntN(60), 1) // the checkpoint is behind the log
		n.open()
	}
}

// injectCopy lets one of two nodes copy from the other. It may erase that node first.
func injectCopy(n, peer *node, rng *rand.Rand) {
	dst, src := n, peer
	if rng.IntN(2) == 0 {
		dst, src = peer, n
	}
	if rng.IntN(3) == 0 {
		dst.stop()
		dst.fs = new(faultyFS)
		dst.opts.FS, dst.applied = dst.fs, len(dst.log)
		dst.open()
	}
	if dst.isOffline {
		return // a node copies only after it has caught up
	}
	// A failure, or a source that stops responding, must leave a consistent history too.
	_, _ = dst.store.CopyFrom(n.t.Context(), &faultySource{src.store, 1 + rng.IntN(12)})
}

// injectRestore restores a backup that has the current holds and, as if it were older, some holds
// that have ended.
func injectRestore(t *testing.T, n *node, current []modelHold, ended map[uint64]modelHold) {
	t.Helper()
	var events []locktable.Event
	for _, h := range current {
		events = append(events, h.event)
	}
	for token := n.token; token+5 > n.token && token > 0; token-- {
		if h, ok := ended[token]; ok && h.restored.IsZero() {
			events = append(events, h.event)
		}
	}
	restored := n.restore(time.Now(), n.position, events...)
	for _, h := range current {
		h.ended, h.reason = restored, locktable.Forgotten
		ended[h.event.Token] = h
	}
	for _, e := range events {
		h := ended[e.Token]
		h.restored = restored
		ended[e.Token] = h
	}
	listed := n.query(all).Holds
	for _, e := range events {
		if !slices.ContainsFunc(listed, func(r historystore.Record) bool { return r.Token == e.Token }) {
			t.Fatalf("the restore discarded token %d, which is not listed", e.Token)
		}
	}
}

func checkModel(t *testing.T, n *node, ended map[uint64]modelHold) {
	t.Helper()
	got := n.query(all)
	listed, seen := make(map[uint64]bool), make(map[uint64]bool) // seen excludes revived holds
	for _, r := range got.Holds {
		h := ended[r.Token]
		isRevived := r.EndReason == locktable.Forgotten && h.reason != locktable.Forgotten
		if isRevived {
			h.reason = locktable.Forgotten
		}
		if h.reason == locktable.Forgotten && !r.Ended.Before(h.restored) {
			h.ended = r.Ended // the end of a forgotten hold is an upper bound
		}
		isBeganTrue := r.Began.Equal(h.began) || r.BeganEstimated && r.Began.After(h.began)
		if listed[r.Token] || r.Name != h.event.Name || r.EndReason != h.reason ||
			!r.Ended.Equal(h.ended) || !isBeganTrue {
			t.Fatalf("got %+v (duplicate: %t), want %+v", r, listed[r.Token], h)
		}
		listed[r.Token], seen[r.Token] = true, !isRevived
	}
	for _, s := range got.HoldSummaries {
		var unlisted, covered uint64
		for token, h := range ended {
			if !seen[token] && inSummary(h, s) {
				if unlisted++; got.Covers(h.ended) {
					covered++
				}
			}
		}
		if s.Count > unlisted {
			t.Fatalf("got summary %+v, but only %d holds are not listed individually", s, unlisted)
		}
		if s.Count < covered && !slices.ContainsFunc(got.HoldSummaries, func(other historystore.Record) bool {
			return other.Name == s.Name && other.Minute != s.Minute &&
				!other.Began.After(s.Ended) && !s.Began.After(other.Ended)
		}) {
			t.Fatalf("got summary %+v, want a count of at least %d", s, covered)
		}
	}
	for token, h := range ended {
		isSummarized := slices.ContainsFunc(got.HoldSummaries,
			func(s historystore.Record) bool { return inSummary(h, s) })
		if !seen[token] && !isSummarized && got.Covers(h.ended) {
			t.Fatalf("hold %+v is missing, but coverage is %v", h, got.Coverage)
		}
	}
}

func inSummary(h modelHold, s historystore.Record) bool {
	return h.event.Name == s.Name && h.reason == locktable.Released &&
		!h.ended.Before(s.Began) && !h.ended.After(s.Ended)
}
