package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Who reads the name of a session, of a holder or of a waiter can find the session by it, and do nothing to it.
func TestWhatReadsShowIsNoCredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		holder, stranger := w.connect(0), w.connect(1)
		open := func(id wire.ID) wire.Life {
			holder.send(&wire.Open{ID: holder.next(), Session: id, TTL: time.Minute})
			return wire.Life{ID: id, Index: next[*wire.Reply](holder).Index}
		}
		life, waiter := open(wire.ID{15: 1}.Private()), open(wire.ID{15: 2}.Private())
		held := holder.want(holder.acquire(life, 1, 0, "a"), wire.Granted)
		holder.want(holder.acquire(waiter, 1, wire.Forever, "a"), wire.Queued)

		stranger.send(&wire.Get{ID: stranger.next(), Name: "a", Most: 10})
		lock := next[*wire.LockReply](stranger).Lock
		stranger.send(&wire.ListSessions{ID: stranger.next(), Most: 10})
		list := next[*wire.SessionReply](stranger).Sessions
		shown := []wire.Life{lock.Holders[0].Life, lock.Waiters[0].Life, list[0].Life, list[1].Life}
		for i, own := range []wire.Life{life, waiter, life, waiter} {
			seen := shown[i]
			if seen != (wire.Life{ID: own.Public(), Index: own.Index}) || seen == own {
				t.Fatalf("%v is shown as %v", own, seen)
			}
			stranger.want(&wire.Close{ID: stranger.next(), Life: seen}, wire.SessionUnknown)
			stranger.want(stranger.release(seen, 9, "a", held.Token), wire.SessionUnknown)
			stranger.want(stranger.acquire(seen, 10, 0, "b"), wire.SessionUnknown)
			stranger.send(&wire.KeepAlive{Life: seen, Number: 9})
			if a := next[*wire.KeepAliveAnswer](stranger); a.Verdict != wire.Ended {
				t.Errorf("%+v", a)
			}
			for _, ask := range []wire.Life{{ID: seen.ID}, seen, own, {ID: own.ID}} {
				stranger.send(&wire.GetSession{ID: stranger.next(), Life: ask})
				if r := next[*wire.SessionReply](stranger); len(r.Sessions) != 1 || r.Sessions[0].Life != seen {
					t.Errorf("asked for %v: %+v", ask, r.Sessions)
				}
			}
		}
		holder.send(holder.release(life, 2, "a", held.Token))
		next[*wire.WaitOver](holder)
		if o := holder.reply(); o.Code != wire.OK {
			t.Errorf("%+v", o)
		}

		// Who opens a session under the public id of another is not taken for it.
		c := w.connect(0)
		c.send(&wire.Open{ID: c.next(), Session: shown[0].ID, TTL: time.Minute})
		next[*wire.Reply](c)
		c.send(&wire.ListSessions{ID: c.next(), After: waiter.Index, Most: 1})
		if r := next[*wire.SessionReply](c); len(r.Sessions) != 1 || r.Sessions[0].Life.ID == shown[0].ID {
			t.Errorf("%+v", r.Sessions)
		}
	})
}
