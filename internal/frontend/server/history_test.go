package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestListFilters filters locks by the holder's host (with or without a domain), by a substring of
// its identity, and by the duration of the hold.
func TestListFilters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		for i, m := range []wire.Metadata{
			{Identity: "backup", Host: "db1.example.com"},
			{Identity: "backup", Host: "DB1"},
			{Identity: "mail", Host: "db1.other.org"},
			{Identity: "mail", Host: "db10"},
		} {
			acquire := c.newAcquire(ref, uint64(i+1), 0, string(rune('a'+i)))
			acquire.Metadata, _ = m.Encode()
			c.call(acquire, wire.Granted)
		}
		for _, test := range []struct {
			req  wire.List
			want string
		}{
			{wire.List{Host: "db1"}, "abc"},
			{wire.List{Host: "db1.example.com"}, "ab"},
			{wire.List{Host: "db"}, ""},
			{wire.List{Host: "db1", Holder: "back"}, "ab"},
			{wire.List{Holder: "mail"}, "cd"},
			{wire.List{HeldFor: time.Hour}, ""},
			{wire.List{}, "abcd"},
		} {
			test.req.ID, test.req.FilterByHolder = c.nextID(), true
			c.send(&test.req)
			r, got := expect[*wire.ListReply](c), ""
			for _, l := range r.Locks {
				got += l.Name
			}
			if got != test.want || !r.Filtered || r.More {
				t.Errorf("List(%+v) = %+v, want locks %q", test.req, r, test.want)
			}
		}
	})
}

// TestTimeline holds a lock for three minutes, with a waiter during the last two.
func TestTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		holder, waiter := c.openSession(1), c.openSession(2)
		c.call(c.newAcquire(holder, 1, 0, "x"), wire.Granted)
		time.Sleep(time.Minute)
		c.call(c.newAcquire(waiter, 1, time.Hour, "x"), wire.Queued)
		time.Sleep(2 * time.Minute)
		for _, name := range []string{"x", ""} {
			var held, waited time.Duration
			minutes, _ := cluster.nodes[0].srv.History().Timeline(name)
			for _, m := range minutes {
				held, waited = held+m.Held, waited+m.Waited
			}
			if held.Round(time.Second) != 3*time.Minute || waited.Round(time.Second) != 2*time.Minute {
				t.Errorf("Timeline(%q): got %v held and %v waited, want 3m and 2m", name, held, waited)
			}
		}
	})
}
