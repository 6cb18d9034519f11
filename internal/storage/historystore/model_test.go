package historystore_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/lockd/locktable"
)

// modelHold holds the true times and end reason of a hold.
type modelHold struct {
	event        locktable.Event
	began, ended time.Time
	reason       locktable.EndReason
}

// TestRandomHistoryMatchesModel checks, under restarts, crashes, partitions, snapshots and write
// failures, that every record is true and unique, and that covered periods have no missing holds.
func TestRandomHistoryMatchesModel(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				rng := rand.New(rand.NewPCG(seed, 0))
				n.isFollower = seed%2 == 0
				var current []modelHold
				ended := make(map[uint64]modelHold)
				for range 600 {
					n.sleep(time.Duration(1+rng.IntN(300)) * time.Millisecond)
					switch choice := rng.IntN(100); {
					case choice < 3:
						injectEvent(n, rng)
					case choice < 5:
						checkModel(t, n, ended)
					case choice < 50 || len(current) == 0:
						e := n.acquire(fmt.Sprint("lock", rng.IntN(3)))
						current = append(current, modelHold{event: e, began: time.Now()})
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
			n.applied = len(n.log)
			n.store.SkipTo(n.position)
			n.reconnect()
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

func checkModel(t *testing.T, n *node, ended map[uint64]modelHold) {
	t.Helper()
	got := n.query(all)
	seen := make(map[uint64]bool)
	for _, r := range got.Holds {
		h := ended[r.Token]
		isBeganTrue := r.Began.Equal(h.began) || r.BeganEstimated && r.Began.After(h.began)
		if seen[r.Token] || r.Name != h.event.Name || r.EndReason != h.reason ||
			!r.Ended.Equal(h.ended) || !isBeganTrue {
			t.Fatalf("got %+v (duplicate: %t), want %+v", r, seen[r.Token], h)
		}
		seen[r.Token] = true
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
