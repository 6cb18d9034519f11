package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// An entry that exhausts its budget defers the remaining grants, and records the waiter at which to
// resume. If the number of slots is lowered in the meantime, the scan must restart at the front of
// the queue.
func TestLoweringSlotsWithDeferredGrants(t *testing.T) {
	fx := newFixture(t)
	acquire := func(valueLen int, names ...string) (ref session.Ref, reply locktable.Reply) {
		ref = fx.open()
		req := fx.request(ref)
		return ref, fx.apply(&locktable.Acquire{
			Request: req, Names: names, Mode: locktable.Slot, Limit: 1, Wait: locktable.Forever,
			Value: make([]byte, valueLen),
		}).Reply
	}
	type heldLock struct {
		ref   session.Ref
		name  string
		token uint64
	}
	var holds []heldLock
	fx.apply(&locktable.SetSlots{Name: "a", Limit: 1})
	ref, reply := acquire(0, "a", "own/0")
	holds = append(holds, heldLock{ref, "own/0", reply.Token})
	holderOfB, grantOfB := acquire(0, "b")
	firstWaiter, _ := acquire(0, "a", "b")
	names := map[session.Ref]string{}
	for i := range 20 {
		name := fmt.Sprint("own/", i+1)
		ref, _ := acquire(locktable.MaxValueLen, "a", name)
		names[ref] = name
	}
	// Neither entry has the budget to grant all waiters that the lock admits.
	for _, limit := range []uint32{20, 1} {
		applied := fx.apply(&locktable.SetSlots{Name: "a", Limit: limit})
		fx.expect(applied.Reply.Code, locktable.OK)
		for _, e := range finishedWaits(applied.Effects) {
			holds = append(holds, heldLock{e.Session, names[e.Session], e.Reply.Token})
		}
	}
	if !fx.table.Work().Left {
		t.Fatal("no grants were deferred, want some")
	}
	fx.expect(fx.apply(&locktable.Release{Request: fx.request(holderOfB), Name: "b", Token: grantOfB.Token}).Reply.Code,
		locktable.OK)
	for _, h := range holds {
		fx.expect(fx.apply(&locktable.Release{Request: fx.request(h.ref), Name: h.name, Token: h.token}).Reply.Code,
			locktable.OK)
	}
	fx.table.Cut()
	fx.tickAll()
	if reply, ok := fx.table.Wait(firstWaiter, 1); !ok || reply.Code != locktable.Granted {
		t.Errorf("first waiter is %v, want granted because all its locks are free", reply.Code)
	}
}
