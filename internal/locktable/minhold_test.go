package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// A hold with a minimum hold time keeps a copy of its session's metadata. A node that is out of
// memory can reject an Acquire but never a Release, so the copy must be counted when the request is
// queued.
func TestMinHoldMetadataIsChargedWhenQueued(t *testing.T) {
	fx := newFixture(t)
	writer := fx.open()
	token := fx.acquire(writer, locktable.Exclusive, 0, "a").Token
	open := &locktable.Open{ID: session.ID{1}, TTL: time.Minute, Metadata: make([]byte, session.MaxMetadata)}
	reader := session.Ref{ID: open.ID, Index: fx.apply(open).Reply.Index}
	for owner := range uint64(10) {
		fx.expect(fx.apply(&locktable.Acquire{
			Request: fx.request(reader), Names: []string{"a"}, Mode: locktable.Shared, Owner: owner,
			Wait: locktable.Forever, MinHold: time.Hour,
		}).Reply.Code, locktable.Queued)
	}
	sizeBefore := fx.table.Size()
	fx.expect(fx.apply(&locktable.Release{Request: fx.request(writer), Name: "a", Token: token}).Reply.Code,
		locktable.OK)
	if holds, _ := fx.table.Totals(); holds != 10 {
		t.Fatalf("%d holds after the release, want 10", holds)
	}
	if growth := fx.table.Size() - sizeBefore; growth >= session.MaxMetadata {
		t.Errorf("the release added %d bytes to the state, want less than the size of the metadata", growth)
	}
}
