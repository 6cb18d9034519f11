package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestPublicIDIsNotCredential checks that the session ID in a query response can be used to look up
// the session, but not to act on its behalf.
func TestPublicIDIsNotCredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		holder, other := cluster.connect(0), cluster.connect(1)
		open := func(id wire.ID) wire.Ref {
			holder.send(&wire.Open{ID: holder.nextID(), Session: id, TTL: time.Minute})
			return wire.Ref{ID: id, Index: expect[*wire.Reply](holder).Index}
		}
		ref, waiter := open(wire.ID{15: 1}.Private()), open(wire.ID{15: 2}.Private())
		grant := holder.call(holder.newAcquire(ref, 1, 0, "a"), wire.Granted)
		holder.call(holder.newAcquire(waiter, 1, wire.Forever, "a"), wire.Queued)

		other.send(&wire.Get{ID: other.nextID(), Name: "a", MaxEntries: 10})
		lock := expect[*wire.LockReply](other).Lock
		other.send(&wire.ListSessions{ID: other.nextID(), Limit: 10})
		list := expect[*wire.SessionReply](other).Sessions
		reported := []wire.Ref{lock.Holders[0].Session, lock.Waiters[0].Session, list[0].Ref, list[1].Ref}
		for i, private := range []wire.Ref{ref, waiter, ref, waiter} {
			public := reported[i]
			if public != (wire.Ref{ID: private.Public(), Index: private.Index}) || public == private {
				t.Fatalf("session %v is reported as %v, want its public ID", private, public)
			}
			other.call(&wire.Close{ID: other.nextID(), Session: public}, wire.SessionUnknown)
			other.call(other.newRelease(public, 9, "a", grant.Token), wire.SessionUnknown)
			other.call(other.newAcquire(public, 10, 0, "b"), wire.SessionUnknown)
			other.send(&wire.KeepAlive{Session: public, Number: 9})
			if a := expect[*wire.KeepAliveResponse](other); a.Result != wire.Ended {
				t.Errorf("got %+v, want Ended", a)
			}
			for _, lookup := range []wire.Ref{{ID: public.ID}, public, private, {ID: private.ID}} {
				other.send(&wire.GetSession{ID: other.nextID(), Session: lookup})
				if r := expect[*wire.SessionReply](other); len(r.Sessions) != 1 || r.Sessions[0].Ref != public {
					t.Errorf("GetSession(%v) = %+v, want the session with its public ID", lookup, r.Sessions)
				}
			}
		}
		holder.send(holder.newRelease(ref, 2, "a", grant.Token))
		expect[*wire.WaitOver](holder)
		if o := holder.expectReply(); o.Code != wire.OK {
			t.Errorf("got %+v, want OK", o)
		}

		// A session that is opened with the public ID of another session cannot impersonate it.
		c := cluster.connect(0)
		c.send(&wire.Open{ID: c.nextID(), Session: reported[0].ID, TTL: time.Minute})
		expect[*wire.Reply](c)
		c.send(&wire.ListSessions{ID: c.nextID(), After: waiter.Index, Limit: 1})
		if r := expect[*wire.SessionReply](c); len(r.Sessions) != 1 || r.Sessions[0].Ref.ID == reported[0].ID {
			t.Errorf("got %+v, want one session with a different public ID", r.Sessions)
		}
	})
}
