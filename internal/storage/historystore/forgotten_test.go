package historystore_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// restore replaces the cluster with one that n creates from a backup, and which discards the given
// holds. All nodes keep their history. It returns the time at which they started.
func (n *node) restore(savedAt time.Time, backup historystore.Position, holds ...locktable.Event) time.Time {
	for _, member := range n.members() {
		member.stop()
	}
	n.sleep(10 * time.Second)
	started := time.Now()
	backup.Incarnation[0]++
	backup.Index++
	backup.Term++
	n.opts.RestoredFrom = savedAt
	for _, member := range n.members() {
		member.position, member.log, member.applied = backup, []entry{{Position: backup}}, 1
		member.open()
	}
	n.opts.RestoredFrom = time.Time{}
	n.sleep(time.Second)
	n.elect()
	for i := range holds {
		holds[i].Kind, holds[i].At, holds[i].How = locktable.HoldEnded, backup.Clock, locktable.Forgotten
	}
	n.commit(holds...)
	n.sleep(time.Second)
	return started
}

var forgotten = historystore.Query{EndReasons: []locktable.EndReason{locktable.Forgotten}}

func TestRestoreRecordsForgottenHolds(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		began, held := time.Now(), n.acquire("nightly")
		n.hold("other", time.Minute, locktable.Released)
		savedAt, backup := time.Now(), n.position
		n.sleep(time.Hour)
		restored := n.restore(savedAt, backup, held)
		n.stop()
		n.applied = 1 // it replays the end of the hold
		n.open()
		got := n.query(forgotten).Holds
		if len(got) != 1 || !got[0].Began.Equal(began) || !got[0].BeganEstimated || !got[0].Ended.Equal(restored) {
			t.Errorf("got %+v, want one hold from an estimated %v to %v", got, began, restored)
		}
	})
}

func TestRealEndSupersedesForgottenHold(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		short, long, unfinished := n.acquire("short"), n.acquire("long"), n.acquire("unfinished")
		savedAt, backup := time.Now(), n.position
		n.sleep(time.Second)
		n.end(short, locktable.Released)
		n.sleep(time.Hour)
		n.end(long, locktable.Expired)
		n.sleep(time.Minute)
		down := time.Now()
		n.restore(savedAt, backup, short, long, unfinished)
		added := n.join()
		added.copyFrom(n.store)
		for _, member := range n.members() {
			member.wantHolds(all, "short", "long", "unfinished")
			member.wantHolds(forgotten, "unfinished")
			member.wantHolds(historystore.Query{Since: down}, "unfinished")
		}
	})
}
