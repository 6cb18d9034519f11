package server_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// watch begins a watch, and returns behind which index.
func (c *client) watch(ask *wire.Watch) uint64 {
	c.t.Helper()
	ask.ID = c.next()
	c.send(ask)
	r := next[*wire.Reply](c)
	if r.ID != c.id || r.Outcome.Code != wire.OK {
		c.t.Fatalf("watch: %+v", r)
	}
	return r.Index
}

func TestWatchLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.Limits.Watchers = 2 })
		refused := func(c *client, ask *wire.Watch, code wire.Code, text string) {
			t.Helper()
			ask.ID = c.next()
			c.send(ask)
			if f := c.failure(); f.Code != code || !strings.Contains(f.Text, text) {
				t.Errorf("%v %q, want %v %q", f.Code, f.Text, code, text)
			}
		}
		first, second, third := w.connect(0), w.connect(0), w.connect(0)
		refused(first, &wire.Watch{}, wire.Invalid, "name")
		first.watch(&wire.Watch{Name: "a"})
		refused(first, &wire.Watch{Name: "b"}, wire.TooLarge, "one watch at most")
		second.watch(&wire.Watch{Prefix: true})
		refused(third, &wire.Watch{Name: "b"}, wire.Overloaded, "2 connections watch")
		if err := second.conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		third.watch(&wire.Watch{Name: "b"}) // the place is free again
	})
}

// TestWatchIsConfirmed as long as the node hears from a leader, and not when it does not: what it misses it does not know.
func TestWatchIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		holder, c := w.connect(0), w.connect(1)
		holder.want(holder.acquire(holder.open(1), 1, 0, "b"), wire.Granted)
		heard := w.clock()
		began := c.watch(&wire.Watch{Name: "a"})
		time.Sleep(7 * time.Second)
		for _, late := range []time.Duration{heard + 3*time.Second, heard + 6*time.Second} { // though no entry tells the time
			if m := next[*wire.Changed](c); m.Kind != wire.AllTold || m.Index != began || (m.Clock-late).Abs() > time.Second {
				t.Errorf("%+v, want the time to be %v", m, late)
			}
		}
		w.lead(-1)
		next[*wire.Nodes](c)
		c.quiet(20 * time.Second)
	})
}

// TestWatchAfterASnapshot has the state of a node replaced: it tells that it does not know what has happened, and how the locks are now.
func TestWatchAfterASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		holder, watcher := w.connect(0), w.connect(1)
		watcher.watch(&wire.Watch{Name: "jobs/", Prefix: true})
		life := holder.open(1)
		w.set(func() { w.nodes[1].held = true })
		granted := holder.want(holder.acquire(life, 1, 0, "jobs/a"), wire.Granted)
		w.nodes[1].install(w.nodes[0])
		w.set(func() { w.nodes[1].held = false })
		if m := next[*wire.Resync](watcher); m.Reason != wire.Behind {
			t.Errorf("%+v", m)
		}
		if m := next[*wire.Changed](watcher); m.Kind != locktypes.HoldBegan || m.Place != 0 || m.Token != granted.Token || m.Life != life {
			t.Errorf("the state: %+v", m)
		}
		if m := next[*wire.Changed](watcher); m.Kind != wire.AllTold {
			t.Errorf("the end of the state: %+v", m)
		}
		holder.want(holder.release(life, 2, "jobs/a", granted.Token), wire.OK)
		if m := next[*wire.Changed](watcher); m.Kind != locktypes.HoldEnded || m.How != locktypes.Released || m.Place != 1 {
			t.Errorf("after that: %+v", m)
		}
	})
}

// TestSlowWatcher reads nothing while thousands of events happen: others are served meanwhile, and it is told how things are when it reads again.
func TestSlowWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.Limits.WriteTimeout = time.Hour })
		holder, slow := w.connect(0), w.connect(0)
		slow.watch(&wire.Watch{Prefix: true})
		life := holder.open(1)
		const rounds = 300
		var last wire.Outcome
		for i := range uint64(rounds) {
			m := holder.acquire(life, 2*i+1, 0, "a")
			m.Request.Acked, m.Value = 2*i, make([]byte, 60<<10)
			last = holder.want(m, wire.Granted)
			r := holder.release(life, 2*i+2, "a", last.Token)
			r.Request.Acked = 2*i + 1
			holder.want(r, wire.OK)
		}
		var heard []string
		for {
			switch m := slow.read().(type) {
			case *wire.Resync:
				heard = append(heard, m.Reason.String())
				continue
			case *wire.Changed:
				if m.Kind != wire.AllTold {
					continue
				}
			default:
				t.Fatalf("%T", m)
			}
			break
		}
		if fmt.Sprint(heard) != "[too far behind]" {
			t.Errorf("heard %q", heard)
		}
	})
}

// TestStatesThatNobodyReads take no more memory than answers that nobody reads: those who have asked for them are closed.
func TestStatesThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.Limits.BufferBytes, o.Limits.WriteTimeout = 4<<20, time.Hour })
		w.large("large")
		const lazy = 20
		var asked []*client
		for range lazy {
			c := w.connect(0)
			c.watch(&wire.Watch{Name: "large", State: true})
			asked = append(asked, c)
		}
		time.Sleep(5 * time.Second)
		served := 0
		for _, c := range asked {
			for m := c.read(); m != nil; m = c.read() {
				if changed, ok := m.(*wire.Changed); ok && changed.Kind == wire.AllTold {
					served++
					break
				}
			}
		}
		if served < 1 || served > 4 {
			t.Errorf("%d of %d megabytes were kept", served, lazy)
		}
	})
}

// TestWatchResyncsToSnapshotIndex follows the order in which the replica installs a snapshot: it
// replaces the table, calls Installed, and only then advances the applied index. No entry follows.
func TestWatchResyncsToSnapshotIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		holder, watcher, resumed := w.connect(0), w.connect(1), w.connect(1)
		life := holder.open(1)
		synctest.Wait()
		before := watcher.watch(&wire.Watch{Name: "a"})
		leader, follower := w.nodes[0], w.nodes[1]
		w.set(func() { follower.held = true })
		granted := holder.want(holder.acquire(life, 1, 0, "a"), wire.Granted)
		index := leader.AppliedIndex()

		follower.tableMu.Lock()
		follower.table = leader.table
		follower.tableMu.Unlock()
		follower.front.Installed()
		w.set(func() { follower.applied = index })

		resumed.watch(&wire.Watch{Name: "a", Index: before, Place: math.MaxUint64})
		for _, c := range []*client{watcher, resumed} {
			if m := next[*wire.Resync](c); m.Index != uint64(index) {
				t.Errorf("resync at index %d, want %d", m.Index, index)
			}
			if m := next[*wire.Changed](c); m.Token != granted.Token {
				t.Errorf("state = %+v, want token %d", m, granted.Token)
			}
			if m := next[*wire.Changed](c); m.Kind != wire.AllTold || m.Index != uint64(index) {
				t.Errorf("end of state = %+v, want index %d", m, index)
			}
		}
	})
}
