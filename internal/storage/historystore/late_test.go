package historystore_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// applyLate returns a follower whose link stalled at the start of a term. It has just received the
// first entries of that term, two seconds late. It lacks the given number of later holds, which
// ended at the returned time.
func applyLate(n *node, holds int) (behind *node, missed time.Time) {
	behind = n.join()
	n.sleep(time.Second)
	behind.isOffline = true
	n.elect()
	n.acquire("late")
	delayed := behind.log[behind.applied:]
	n.sleep(time.Second)
	missed = time.Now()
	for range holds {
		n.hold("missed", 0, locktable.Released)
	}
	n.sleep(time.Second)
	n.commit()
	for _, e := range delayed {
		behind.store.Apply(e.Position, e.events, time.Now(), false)
	}
	return behind, missed
}

func TestLateEntriesDoNotCoverSkippedOnes(t *testing.T) {
	for name, beforeSnapshot := range map[string]func(*node){"same term": func(*node) {}, "later term": (*node).elect} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				confirmed := time.Now().Add(time.Second)
				behind, missed := applyLate(n, 2*historystore.MaxPerMinute)
				beforeSnapshot(n)
				behind.installSnapshot()
				n.sleep(time.Second)
				behind.wantCovered(all, confirmed, true)
				behind.wantCovered(all, missed, false)
				behind.copyFrom(n.store)
				behind.wantSameHistory(n)
			})
		})
	}
}

func TestLateEntriesOnDiskLeaveAGap(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		behind, _ := applyLate(n, 1)
		behind.stop()
		behind.applied = len(behind.log)
		behind.open()
		n.sleep(time.Second)
		if got := behind.query(all).Coverage; len(got) != 2 {
			t.Errorf("got the coverage %v, want two periods", got)
		}
		behind.copyFrom(n.store)
		behind.wantSameHistory(n)
	})
}

// TestLateEntryThatLooksLikeAPause delays the commit of an entry. The snapshot is late too, so only
// the lag from before the delay gives the time of that entry.
func TestLateEntryThatLooksLikeAPause(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("seen", time.Second, locktable.Released)
		n.isOffline = true
		index := n.position.Index
		n.acquire("late")
		late := n.log[n.applied]
		n.sleep(time.Second)
		confirmed := time.Now()
		n.store.Confirm(index, confirmed)
		n.sleep(100 * time.Millisecond)
		n.commit()
		n.hold("missed", 100*time.Millisecond, locktable.Released)
		missed := time.Now()
		n.sleep(time.Second)
		n.commit()
		n.sleep(500 * time.Millisecond)
		n.store.Apply(late.Position, late.events, time.Now(), false)
		n.store.Apply(n.log[n.applied+1].Position, nil, time.Now(), false)
		n.installSnapshot()
		n.wantCovered(all, confirmed, true)
		n.wantCovered(all, missed, false)
	})
}

func TestSnapshotKeepsConfirmedCoverage(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("seen", time.Second, locktable.Released)
		n.sleep(time.Minute)
		confirmed := time.Now()
		n.isOffline = true
		n.hold("missed", time.Second, locktable.Released)
		n.installSnapshot()
		n.wantCovered(all, confirmed, true)
	})
}
