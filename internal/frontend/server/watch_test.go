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

// watch starts a watch, and returns the log index after which its events start.
func (c *testClient) watch(req *wire.Watch) uint64 {
	c.t.Helper()
	req.ID = c.nextID()
	c.send(req)
	r := expect[*wire.Reply](c)
	if r.ID != c.lastID || r.Outcome.Code != wire.OK {
		c.t.Fatalf("Watch: got %+v, want OK", r)
	}
	return r.Index
}

func TestWatchLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.Watchers = 2 })
		expectRejected := func(c *testClient, req *wire.Watch, code wire.Code, text string) {
			t.Helper()
			req.ID = c.nextID()
			c.send(req)
			if f := c.expectFailure(); f.Code != code || !strings.Contains(f.Text, text) {
				t.Errorf("got %v %q, want %v %q", f.Code, f.Text, code, text)
			}
		}
		first, second, third := cluster.connect(0), cluster.connect(0), cluster.connect(0)
		expectRejected(first, &wire.Watch{}, wire.Invalid, "name")
		first.watch(&wire.Watch{Name: "a"})
		expectRejected(first, &wire.Watch{Name: "b"}, wire.TooLarge, "only one watch per connection")
		second.watch(&wire.Watch{Prefix: true})
		expectRejected(third, &wire.Watch{Name: "b"}, wire.Overloaded, "limit of 2 watches")
		if err := second.conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		third.watch(&wire.Watch{Name: "b"}) // the closed watch no longer counts toward the limit
	})
}

// TestWatchProgressNeedsLeader checks that progress notifications stop without a leader, because
// the node might then be missing events.
func TestWatchProgressNeedsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		holder, c := cluster.connect(0), cluster.connect(1)
		holder.call(holder.newAcquire(holder.openSession(1), 1, 0, "b"), wire.Granted)
		lastEvent := cluster.clock()
		startIndex := c.watch(&wire.Watch{Name: "a"})
		time.Sleep(7 * time.Second)
		// The cluster time in the notifications must advance even though no entries are applied.
		for _, wantClock := range []time.Duration{lastEvent + 3*time.Second, lastEvent + 6*time.Second} {
			if m := expect[*wire.Changed](c); m.Kind != wire.Progress || m.Index != startIndex ||
				(m.Clock-wantClock).Abs() > time.Second {
				t.Errorf("got %+v, want a progress notification at time %v", m, wantClock)
			}
		}
		cluster.setLeader(-1)
		expect[*wire.Nodes](c)
		c.expectNoMessage(20 * time.Second)
	})
}

// TestWatchResyncsAfterSnapshot checks that a watcher receives a Resync and the current state after
// its node installs a snapshot.
func TestWatchResyncsAfterSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		holder, watcher := cluster.connect(0), cluster.connect(1)
		watcher.watch(&wire.Watch{Name: "jobs/", Prefix: true})
		ref := holder.openSession(1)
		cluster.update(func() { cluster.nodes[1].paused = true })
		granted := holder.call(holder.newAcquire(ref, 1, 0, "jobs/a"), wire.Granted)
		cluster.nodes[1].installSnapshot(cluster.nodes[0])
		cluster.update(func() { cluster.nodes[1].paused = false })
		if m := expect[*wire.Resync](watcher); m.Reason != wire.ResyncBehind {
			t.Errorf("got %+v, want reason Behind", m)
		}
		if m := expect[*wire.Changed](watcher); m.Kind != locktypes.HoldStarted || m.Position != 0 ||
			m.Token != granted.Token || m.Session != ref {
			t.Errorf("got %+v, want the hold as part of the state", m)
		}
		if m := expect[*wire.Changed](watcher); m.Kind != wire.Progress {
			t.Errorf("got %+v, want the end of the state", m)
		}
		holder.call(holder.newRelease(ref, 2, "jobs/a", granted.Token), wire.OK)
		if m := expect[*wire.Changed](watcher); m.Kind != locktypes.HoldEnded ||
			m.EndReason != locktypes.Released || m.Position != 1 {
			t.Errorf("got %+v, want the release event", m)
		}
	})
}

// TestSlowWatcherResyncs checks that a watcher that stops reading does not block other clients, and
// is resynced when it reads again.
func TestSlowWatcherResyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.WriteTimeout = time.Hour })
		holder, slowWatcher := cluster.connect(0), cluster.connect(0)
		slowWatcher.watch(&wire.Watch{Prefix: true})
		ref := holder.openSession(1)
		const rounds = 300
		var last wire.Outcome
		for i := range uint64(rounds) {
			m := holder.newAcquire(ref, 2*i+1, 0, "a")
			// The values differ, because the event log stores a repeated value only once.
			m.Request.Acked, m.Value = 2*i, fmt.Appendf(make([]byte, 60<<10), "%d", i)
			last = holder.call(m, wire.Granted)
			r := holder.newRelease(ref, 2*i+2, "a", last.Token)
			r.Request.Acked = 2*i + 1
			holder.call(r, wire.OK)
		}
		var reasons []string
		for {
			switch m := slowWatcher.read().(type) {
			case *wire.Resync:
				reasons = append(reasons, m.Reason.String())
				continue
			case *wire.Changed:
				if m.Kind != wire.Progress {
					continue
				}
			default:
				t.Fatalf("got %T, want Resync or Changed", m)
			}
			break
		}
		if fmt.Sprint(reasons) != "[too far behind]" {
			t.Errorf("got resync reasons %q, want one for being too far behind", reasons)
		}
	})
}

// TestUnreadWatchStateIsEvicted checks that the unsent state of watchers counts toward the buffer
// budget, so that stalled watchers are disconnected.
func TestUnreadWatchStateIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Limits.BufferBytes, o.Limits.WriteTimeout = 4<<20, time.Hour
		})
		cluster.createLargeLock("large")
		const numStalled = 20
		var stalled []*testClient
		for range numStalled {
			c := cluster.connect(0)
			c.watch(&wire.Watch{Name: "large", InitialState: true})
			stalled = append(stalled, c)
		}
		time.Sleep(5 * time.Second)
		served := 0
		for _, c := range stalled {
			for m := c.read(); m != nil; m = c.read() {
				if changed, ok := m.(*wire.Changed); ok && changed.Kind == wire.Progress {
					served++
					break
				}
			}
		}
		if served < 1 || served > 4 {
			t.Errorf("%d of %d stalled watchers were served, want 1 to 4", served, numStalled)
		}
	})
}

// TestWatchResyncsToSnapshotIndex follows the order in which the replica installs a snapshot: it
// replaces the table, calls SnapshotInstalled, and only then advances the applied index. No further
// entry is applied, so the watchers must get the index from the snapshot.
func TestWatchResyncsToSnapshotIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		holder, watcher, resumedWatcher := cluster.connect(0), cluster.connect(1), cluster.connect(1)
		ref := holder.openSession(1)
		synctest.Wait()
		startIndex := watcher.watch(&wire.Watch{Name: "a"})
		leader, follower := cluster.nodes[0], cluster.nodes[1]
		cluster.update(func() { follower.paused = true })
		granted := holder.call(holder.newAcquire(ref, 1, 0, "a"), wire.Granted)
		index := leader.AppliedIndex()

		follower.tableMu.Lock()
		follower.table = leader.table
		follower.tableMu.Unlock()
		follower.srv.SnapshotInstalled()
		cluster.update(func() { follower.applied = index })

		resumedWatcher.watch(&wire.Watch{Name: "a", Index: startIndex, Position: math.MaxUint64})
		for _, c := range []*testClient{watcher, resumedWatcher} {
			if m := expect[*wire.Resync](c); m.Index != uint64(index) {
				t.Errorf("resync at index %d, want %d", m.Index, index)
			}
			if m := expect[*wire.Changed](c); m.Token != granted.Token {
				t.Errorf("state = %+v, want token %d", m, granted.Token)
			}
			if m := expect[*wire.Changed](c); m.Kind != wire.Progress || m.Index != uint64(index) {
				t.Errorf("end of state = %+v, want index %d", m, index)
			}
		}
	})
}
