package locktable_test

import (
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

// A request whose parent has no waiters needs no deadlock search, regardless of the length of the
// queue that it joins.
func TestUncontendedParentSkipsDeadlockSearch(t *testing.T) {
	fx := newFixture(t)
	fx.expect(fx.acquire(fx.open(), locktable.Exclusive, 0, "hot").Code, locktable.Granted)
	for range 5000 {
		fx.expect(fx.acquire(fx.open(), locktable.Exclusive, locktable.Forever, "hot").Code, locktable.Queued)
	}
	ref := fx.open()
	outerHold := fx.acquire(ref, locktable.Exclusive, 0, "outer")
	enqueue := func(parent uint64) {
		req := fx.request(ref)
		fx.expect(fx.apply(&locktable.Acquire{
			Request: req,
			Names:   []string{"hot"},
			Mode:    locktable.Exclusive,
			Wait:    locktable.Forever,
			Owner:   req.Seq,
			Parent:  parent,
		}).Reply.Code, locktable.Queued)
	}
	plainAllocs := testing.AllocsPerRun(20, func() { enqueue(0) })
	nestedAllocs := testing.AllocsPerRun(20, func() { enqueue(outerHold.Token) })
	if nestedAllocs > plainAllocs+10 {
		t.Errorf("got %v allocations with a parent, want at most 10 more than the %v without one",
			nestedAllocs, plainAllocs)
	}
}
