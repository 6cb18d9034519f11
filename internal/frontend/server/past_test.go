package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestSelectedLocks: by the holder's machine, whose name some know with its domain and others without, by a part of his name and by the time
// that he has held the lock.
func TestSelectedLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		c := w.connect(0)
		life := c.open(1)
		for i, m := range []wire.Metadata{
			{Identity: "backup", Host: "db1.example.com"}, {Identity: "backup", Host: "DB1"}, {Identity: "mail", Host: "db1.other.org"}, {Identity: "mail", Host: "db10"},
		} {
			acquire := c.acquire(life, uint64(i+1), 0, string(rune('a'+i)))
			acquire.Metadata, _ = m.Encode()
			c.want(acquire, wire.Granted)
		}
		for _, test := range []struct {
			ask  wire.List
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
			test.ask.ID, test.ask.Select = c.next(), true
			c.send(&test.ask)
			r, got := next[*wire.ListReply](c), ""
			for _, l := range r.Locks {
				got += l.Name
			}
			if got != test.want || !r.Selected || r.More {
				t.Errorf("%+v: %+v, want %s", test.ask, r, test.want)
			}
		}
	})
}

// TestTimeline: one holds a lock for three minutes, and another one waits for it in the last two.
func TestTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		c := w.connect(0)
		holder, waiter := c.open(1), c.open(2)
		c.want(c.acquire(holder, 1, 0, "x"), wire.Granted)
		time.Sleep(time.Minute)
		c.want(c.acquire(waiter, 1, time.Hour, "x"), wire.Queued)
		time.Sleep(2 * time.Minute)
		for _, name := range []string{"x", ""} {
			var held, waited time.Duration
			minutes, _ := w.nodes[0].front.Timeline(name)
			for _, m := range minutes {
				held, waited = held+m.Held, waited+m.Waited
			}
			if held.Round(time.Second) != 3*time.Minute || waited.Round(time.Second) != 2*time.Minute {
				t.Errorf("%q: held for %v, waited for %v", name, held, waited)
			}
		}
	})
}
