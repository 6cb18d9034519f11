package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// An entry that exhausts its budget defers the remaining grants, starting at some waiter. If the
// number of slots is lowered before they are made, the waiters ahead of that one must be scanned
// again too.
func TestLoweringSlotsWithDeferredGrants(t *testing.T) {
	fx := newFixture(t)
	acquire := func(valueLen int, names ...string) (ref session.Ref, reply locktable.Reply) {
		ref = fx.open()
		req := fx.request(ref)
		return ref, fx.apply(&locktable.Acquire{
			Request: req, Names: names, Mode: locktable.Slot, Limit: 1, Wait: locktable.Forever, Value: make([]byte,
				valueLen),
		}).Reply
	}
	type held struct {
		ref   session.Ref
		name  string
		token uint64
	}
	var holds []held
	fx.apply(&locktable.SetSlots{Name: "a", Limit: 1})
	ref, reply := acquire(0, "a", "own/0")
	holds = append(holds, held{ref, "own/0", reply.Token})
	other, busy := acquire(0, "b")
	first, _ := acquire(0, "a", "b")
	names := map[session.Ref]string{}
	for i := range 20 {
		name := fmt.Sprint("own/", i+1)
		ref, _ := acquire(locktable.MaxValueLen, "a", name)
		names[ref] = name
	}
	for _, limit := range []uint32{20, 1} { // Neither entry can grant all waiters it admits.
		applied := fx.apply(&locktable.SetSlots{Name: "a", Limit: limit})
		fx.expect(applied.Reply.Code, locktable.OK)
		for _, e := range finishedWaits(applied.Effects) {
			holds = append(holds, held{e.Session, names[e.Session], e.Reply.Token})
		}
	}
	if !fx.table.Work().Left {
		t.Fatal("no grants were deferred")
	}
	fx.expect(fx.apply(&locktable.Release{Request: fx.request(other), Name: "b", Token: busy.Token}).Reply.Code,
		locktable.OK)
	for _, h := range holds {
		fx.expect(fx.apply(&locktable.Release{Request: fx.request(h.ref), Name: h.name, Token: h.token}).Reply.Code,
			locktable.OK)
	}
	fx.table.Cut()
	fx.tickAll()
	if reply, ok := fx.table.Wait(first, 1); !ok || reply.Code != locktable.Granted {
		t.Errorf("first waiter is %v, want granted because all its locks are free", reply.Code)
	}
}
