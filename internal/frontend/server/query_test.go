package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestReads(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref := c.openSessionWith(1, 20*time.Second, 3*time.Second)
				c.openSession(2)
				m := c.newAcquire(ref, 1, 0, "jobs/a")
				m.Value, m.Metadata = []byte("v"), []byte("m")
				grant := c.call(m, wire.Granted)
				c.call(c.newAcquire(ref, 2, wire.Forever, "jobs/a"), wire.Queued)
				c.call(c.newAcquire(ref, 3, 0, "jobs/b"), wire.Granted)
				c.call(c.newAcquire(ref, 4, 0, "other"), wire.Granted)

				c.send(&wire.CheckTokens{ID: c.nextID(), Tokens: []wire.Token{
					{Name: "jobs/a", Token: grant.Token},
					{Name: "jobs/a", Token: grant.Token - 1},
					{Name: "nothing", Token: 1},
				}})
				checks := expect[*wire.TokensReply](c)
				want := fmt.Sprint([]locktypes.Check{
					{Validity: locktypes.Valid, Newest: grant.Token, Floor: grant.Token},
					{Validity: locktypes.Stale, Newest: grant.Token, Floor: grant.Token},
					{Validity: locktypes.Free},
				})
				if fmt.Sprint(checks.Checks) != want || checks.Index == 0 {
					t.Errorf("got %+v, want %v", checks, want)
				}

				c.send(&wire.Get{ID: c.nextID(), Name: "jobs/a", MaxEntries: 10})
				lock := expect[*wire.LockReply](c)
				if !lock.Found || lock.Lock.HolderCount != 1 || lock.Lock.WaiterCount != 1 ||
					len(lock.Lock.Holders) != 1 || len(lock.Lock.Waiters) != 1 ||
					lock.Lock.Holders[0].Session != ref || string(lock.Lock.Holders[0].Value) != "v" ||
					lock.Lock.Waiters[0].Seq != 2 || lock.Age != 0 {
					t.Errorf("got %+v, want the lock with its holder and waiter", lock)
				}
				c.send(&wire.Get{ID: c.nextID(), Name: "jobs/a"})
				if lock := expect[*wire.LockReply](c); len(lock.Lock.Holders)+len(lock.Lock.Waiters) != 0 ||
					lock.Lock.HolderCount != 1 {
					t.Errorf("got %+v, want counts without holders or waiters", lock)
				}
				c.send(&wire.Get{ID: c.nextID(), Name: "nothing", MaxEntries: 10})
				if lock := expect[*wire.LockReply](c); lock.Found {
					t.Errorf("got %+v, want no lock", lock)
				}

				c.send(&wire.List{ID: c.nextID(), Prefix: "jobs/", Limit: 1})
				first := expect[*wire.ListReply](c)
				c.send(&wire.List{ID: c.nextID(), Prefix: "jobs/", After: "jobs/a", Limit: 1})
				second := expect[*wire.ListReply](c)
				if len(first.Locks) != 1 || first.Locks[0].Name != "jobs/a" || !first.More ||
					first.Locks[0].WaiterCount != 1 ||
					len(second.Locks) != 1 || second.Locks[0].Name != "jobs/b" || second.More {
					t.Errorf("got pages %+v and %+v, want jobs/a and jobs/b", first, second)
				}

				c.send(&wire.GetSession{ID: c.nextID(), Session: wire.Ref{ID: ref.ID}})
				found := expect[*wire.SessionReply](c)
				if len(found.Sessions) != 1 || found.Sessions[0].Ref != ref ||
					found.Sessions[0].Grace != 3*time.Second {
					t.Errorf("got %+v, want the first session", found)
				}
				c.send(&wire.GetSession{ID: c.nextID(), Session: wire.Ref{ID: ref.ID, Index: 1 << 50}})
				if missing := expect[*wire.SessionReply](c); len(missing.Sessions) != 0 {
					t.Errorf("got %+v, want no session", missing)
				}
				c.send(&wire.ListSessions{ID: c.nextID(), Limit: 1})
				firstPage := expect[*wire.SessionReply](c)
				c.send(&wire.ListSessions{ID: c.nextID(), After: ref.Index, Limit: 5})
				secondPage := expect[*wire.SessionReply](c)
				if len(firstPage.Sessions) != 1 || firstPage.Sessions[0].Ref != ref ||
					!firstPage.More || len(secondPage.Sessions) != 1 || secondPage.More {
					t.Errorf("got pages %+v and %+v, want one session each", firstPage, secondPage)
				}

				c.send(&wire.Status{ID: c.nextID()})
				s := expect[*wire.StatusReply](c)
				if s.Node != uint64(node+1) || s.Leader != 1 || s.Locks != 3 || s.Sessions != 2 ||
					s.Commit != s.Index || s.Agent != "test/1" {
					t.Errorf("got %+v, want 3 locks, 2 sessions and leader 1", s)
				}
			})
		})
	}
}

// TestStaleReads checks that a stale read reports its age and needs no leader, whereas a
// linearizable read waits for earlier commands.
func TestStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, other := cluster.connect(1), cluster.connect(0)
		ref := other.openSession(1)
		readStale := func() *wire.LockReply {
			t.Helper()
			c.send(&wire.Get{ID: c.nextID(), Stale: true, Name: "a", MaxEntries: 1})
			return expect[*wire.LockReply](c)
		}
		if r := readStale(); r.Age != wire.Forever || r.Found {
			t.Errorf("before the first read index: got %+v, want an unknown age", r)
		}
		synctest.Wait() // the background refresh completes
		time.Sleep(50 * time.Millisecond)
		if r := readStale(); r.Age != 50*time.Millisecond {
			t.Errorf("got %+v, want age 50ms", r)
		}
		cluster.update(func() { cluster.nodes[1].paused = true })
		other.call(other.newAcquire(ref, 1, 0, "a"), wire.Granted)
		if r := readStale(); r.Found {
			t.Errorf("got %+v, want no lock on the lagging node", r)
		}
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
		c.expectNoMessage(time.Second)
		cluster.update(func() { cluster.nodes[1].paused = false })
		if r := expect[*wire.LockReply](c); !r.Found || r.Age != 0 {
			t.Errorf("got %+v, want the lock with age 0", r)
		}
		cluster.setLeader(-1)
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
		// The last confirmed read started 1s ago.
		if r := readStale(); !r.Found || r.Age != time.Second {
			t.Errorf("without a leader: got %+v, want the lock with age 1s", r)
		}
		time.Sleep(time.Minute)
		expect[*wire.Failure](c) // the linearizable read fails
		if r := readStale(); !r.Found || r.Age != time.Minute+time.Second {
			t.Errorf("without a leader: got %+v, want the lock with age 1m1s", r)
		}
	})
}

// TestReadsWaitForAppliedIndex checks that a linearizable read fails rather than use a state that
// is behind its read index.
func TestReadsWaitForAppliedIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, other := cluster.connect(1), cluster.connect(0)
		ref := other.openSession(1)
		cluster.update(func() { cluster.nodes[1].paused, cluster.nodes[1].skipReadWait = true, true })
		other.call(other.newAcquire(ref, 1, 0, "a"), wire.Granted)
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
		c.expectNoMessage(time.Second)
		cluster.update(func() { cluster.nodes[1].paused = false })
		if r := expect[*wire.LockReply](c); !r.Found {
			t.Errorf("got %+v, want the lock", r)
		}
		cluster.update(func() { cluster.nodes[1].paused = true })
		other.call(other.newAcquire(ref, 2, 0, "b"), wire.Granted)
		c.send(&wire.Get{ID: c.nextID(), Name: "b", MaxEntries: 1})
		if f := c.expectFailure(); f.Code != wire.NoLeader || !f.NoEffect {
			t.Errorf("got %+v, want NoLeader with NoEffect set", f)
		}
	})
}

// TestResponsesAreTruncatedToFrame checks that entries that do not fit in a frame are omitted, but
// still included in the totals.
func TestResponsesAreTruncatedToFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		var refs []wire.Ref
		for i := range 300 {
			c.send(&wire.Open{
				ID:       c.nextID(),
				Session:  wire.ID{byte(i), byte(i >> 8), 1},
				TTL:      time.Minute,
				Metadata: make([]byte, 4096),
			})
			refs = append(refs, wire.Ref{ID: wire.ID{byte(i), byte(i >> 8), 1}, Index: expect[*wire.Reply](c).Index})
		}
		for i := range 20 {
			m := c.newAcquire(refs[i], 1, 0, "a")
			m.Mode, m.Value, m.Metadata = locktypes.Shared, make([]byte, 64<<10), make([]byte, 4096)
			c.call(m, wire.Granted)
		}
		c.call(c.newAcquire(refs[50], 1, wire.Forever, "a"), wire.Queued)
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1000})
		r := expect[*wire.LockReply](c)
		if r.Lock.HolderCount != 20 || r.Lock.WaiterCount != 1 || len(r.Lock.Holders) < 14 ||
			len(r.Lock.Holders) == 20 {
			t.Errorf("got %d of %d holders and %d waiters, want 14 to 19 of 20, and 1",
				len(r.Lock.Holders), r.Lock.HolderCount, r.Lock.WaiterCount)
		}
		total, after := 0, uint64(0)
		for more := true; more; {
			c.send(&wire.ListSessions{ID: c.nextID(), After: after, Limit: 1000})
			list := expect[*wire.SessionReply](c)
			total += len(list.Sessions)
			after, more = list.Sessions[len(list.Sessions)-1].Ref.Index, list.More
		}
		if total != len(refs) {
			t.Errorf("listed %d sessions, want %d", total, len(refs))
		}
	})
}
