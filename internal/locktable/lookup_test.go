package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

func TestLeasesByIDSearchesAllHolders(t *testing.T) {
	fx := newFixture(t)
	tokens := make(map[session.ID]uint64)
	for i := range byte(3) {
		id := session.ID{i + 1}
		acquire := locktable.Acquire{Names: []string{"a"}, Mode: locktable.Shared, LeaseID: id, LeaseTTL: time.Hour}
		tokens[id] = fx.acquireInNewSession(acquire, locktable.Granted).Token
	}
	for id, token := range tokens {
		if got := fx.table.LeasesByID("a", id); len(got) != 1 || got[0].Token != token {
			t.Errorf("LeasesByID(%v) = %+v, want one lease with token %d", id, got, token)
		}
	}
}
