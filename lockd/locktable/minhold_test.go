package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// A full node rejects an Acquire but never a Release, so the session metadata that a hold with a
// minimum keeps must count from the moment its request is queued.
func TestQueuedMinimumIsChargedBeforeItsGrant(t *testing.T) {
	r := newRun(t)
	writer := r.open()
	token := r.acquire(writer, locktable.Exclusive, 0, "a").Token
	open := &locktable.Open{ID: session.ID{1}, TTL: time.Minute, Metadata: make([]byte, session.MetadataMax)}
	reader := session.Life{ID: open.ID, Index: r.apply(open).Reply.Index}
	for owner := range uint64(10) {
		r.want(r.apply(&locktable.Acquire{
			Request: r.request(reader), Names: []string{"a"}, Mode: locktable.Shared, Owner: owner,
			Wait: locktable.Forever, MinHold: time.Hour,
		}).Reply.Code, locktable.Queued)
	}
	before := r.table.Size()
	r.want(r.apply(&locktable.Release{Request: r.request(writer), Name: "a", Token: token}).Reply.Code, locktable.OK)
	if holds, _ := r.table.Totals(); holds != 10 {
		t.Fatalf("%d holds after the release, want 10", holds)
	}
	if grown := r.table.Size() - before; grown >= session.MetadataMax {
		t.Errorf("the release added %d bytes to the state", grown)
	}
}
