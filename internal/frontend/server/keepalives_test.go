package server_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// leaderBatches returns the keepalive batches that the first node received as the leader.
func (cluster *testCluster) leaderBatches() [][]session.KeepAlive {
	return withLock(cluster, func() [][]session.KeepAlive { return cluster.nodes[0].keepAliveBatches })
}

// disconnectReports returns the reports of disconnected sessions that the first node received.
func (cluster *testCluster) disconnectReports() [][]session.Ref {
	return withLock(cluster, func() [][]session.Ref { return cluster.nodes[0].disconnectReports })
}

// TestResponseConfirmsOnlyItsKeepAlive checks that a keepalive that arrives while a batch is in
// flight is not confirmed by the response to that batch.
func TestResponseConfirmsOnlyItsKeepAlive(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref := c.openSession(1)
				cluster.update(func() { cluster.nodes[0].ignoreKeepAlives = true })
				c.send(&wire.KeepAlive{Session: ref, Number: 1})
				synctest.Wait()
				c.send(&wire.KeepAlive{Session: ref, Number: 2})
				synctest.Wait()
				firstBatches := cluster.leaderBatches()
				if len(firstBatches) != 1 || len(firstBatches[0]) != 1 || firstBatches[0][0].Number != 1 {
					t.Fatalf("leader received %+v, want one batch with keepalive 1", firstBatches)
				}
				cluster.nodes[0].confirmKeepAlives(firstBatches[0])
				if a := expect[*wire.KeepAliveResponse](c); a.Number != 1 || a.Result != wire.Renewed {
					t.Errorf("got %+v, want Renewed for keepalive 1", a)
				}
				c.expectNoMessage(500 * time.Millisecond)
				allBatches := cluster.leaderBatches()
				if len(allBatches) != 2 || len(allBatches[1]) != 1 || allBatches[1][0].Number != 2 {
					t.Fatalf("leader received %+v, want a second batch with keepalive 2", allBatches)
				}
				unsentKeepAlive := allBatches[1][0]
				unsentKeepAlive.Number = 3 // never sent by the client
				cluster.nodes[0].confirmKeepAlives([]session.KeepAlive{unsentKeepAlive, allBatches[1][0]})
				if a := expect[*wire.KeepAliveResponse](c); a.Number != 2 {
					t.Errorf("got %+v, want the response to keepalive 2", a)
				}
				cluster.nodes[0].confirmKeepAlives(allBatches[1]) // duplicate response
				c.expectNoMessage(500 * time.Millisecond)
			})
		})
	}
}

// TestKeepAliveBatching checks that the first keepalive is sent immediately, and that the next
// batch has the newest keepalive of each session. The field Age must be forwarded as zero, because
// the local clock may have jumped.
func TestKeepAliveBatching(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var sizes []int
				cluster := newTestCluster(t, 2, func(o *server.Options) {
					o.Events.KeepAlives = func(n int) { sizes = append(sizes, n) }
				})
				c := cluster.connect(node)
				var refs []wire.Ref
				for i := range 50 {
					refs = append(refs, c.openSession(byte(i+1)))
				}
				for number := range uint64(2) {
					for _, ref := range refs {
						c.send(&wire.KeepAlive{Session: ref, Number: number + 1, Age: 30 * time.Millisecond})
						time.Sleep(time.Millisecond / 2)
					}
				}
				confirmed := map[wire.Ref]uint64{}
				for range 51 {
					a := expect[*wire.KeepAliveResponse](c)
					confirmed[a.Session] = a.Number
					// Only the second batch is large enough to get a cycle hint.
					if want := time.Duration(a.Number-1) * 100 * time.Millisecond; a.Cycle != want {
						t.Errorf("keepalive %d: got cycle %v, want %v", a.Number, a.Cycle, want)
					}
					if want := a.Number == 2; a.MayPostpone != want {
						t.Errorf("keepalive %d: got MayPostpone %v, want %v", a.Number, a.MayPostpone, want)
					}
				}
				c.expectNoMessage(time.Second)
				if fmt.Sprint(sizes) != "[1 50]" {
					t.Errorf("got batch sizes %v, want [1 50]", sizes)
				}
				for _, ref := range refs {
					if confirmed[ref] != 2 {
						t.Errorf("%v: got confirmation of keepalive %d, want 2", ref, confirmed[ref])
					}
				}
				for _, ka := range cluster.leaderBatches()[1] {
					if ka.Age != 0 {
						t.Errorf("got age %v, want 0", ka.Age)
					}
				}
			})
		})
	}
}

// TestNodesSendKeepAlivesTogether checks that all nodes flush their batches at the same times,
// regardless of when the keepalives arrive.
func TestNodesSendKeepAlivesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 3
		var mu sync.Mutex // guards flushCounts
		flushCounts := map[time.Duration]int{}
		start := time.Now()
		cluster := newTestCluster(t, nodes, func(o *server.Options) {
			o.Events.KeepAlives = func(int) {
				mu.Lock()
				defer mu.Unlock()
				flushCounts[time.Since(start)]++
			}
		})
		send := make([]func(number uint64), nodes)
		for node := range send {
			c := cluster.connect(node)
			ref := c.openSession(byte(node + 1))
			send[node] = func(number uint64) { c.send(&wire.KeepAlive{Session: ref, Number: number}) }
		}
		for number := range uint64(50) { // about one second
			for _, f := range send {
				f(number + 1)
				time.Sleep(7 * time.Millisecond)
			}
		}
		simultaneousFlushes := 0
		for _, n := range flushCounts {
			if n == nodes {
				simultaneousFlushes++
			}
		}
		if simultaneousFlushes < 9 {
			t.Errorf("want at least 9 simultaneous flushes by all %d nodes, got %v", nodes, flushCounts)
		}
	})
}

// TestKeepAlivesWaitForLeader checks that only the newest keepalive of a session is sent once a
// leader is elected.
func TestKeepAlivesWaitForLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.setLeader(-1)
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		time.Sleep(300 * time.Millisecond)
		c.send(&wire.KeepAlive{Session: ref, Number: 2})
		time.Sleep(300 * time.Millisecond)
		cluster.setLeader(0)
		if a := expect[*wire.KeepAliveResponse](c); a.Number != 2 {
			t.Errorf("got %+v, want the response to keepalive 2", a)
		}
		// The announcement of the leader can follow that response, but it precedes this one.
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
		c.expectNoMessage(time.Second)
		if batches := cluster.leaderBatches(); len(batches) != 1 || len(batches[0]) != 1 {
			t.Errorf("got %+v, want one batch with one keepalive", batches)
		}
	})
}

// TestNoQuorum checks that clients with a session are notified every second while keepalives are
// unconfirmed, and that the notifications stop once a keepalive is confirmed.
func TestNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, sessionless := cluster.connect(1), cluster.connect(1)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].ignoreKeepAlives = true })
		start := time.Now()
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		for i := range 2 {
			m := expect[*wire.NoQuorum](c)
			if took := time.Since(start); took != time.Duration(i+1)*time.Second || m.Elapsed != took {
				t.Errorf("after %v: got %+v, want one NoQuorum per second", took, m)
			}
		}
		cluster.update(func() { cluster.nodes[0].ignoreKeepAlives = false })
		c.send(&wire.KeepAlive{Session: ref, Number: 2})
		expect[*wire.KeepAliveResponse](c)
		c.expectNoMessage(3 * time.Second)
		sessionless.expectNoMessage(time.Second)
	})
}

// TestDisconnectIsReportedAfterKeepAlives checks that the leader receives a connection's pending
// keepalives before the report that the connection has closed.
func TestDisconnectIsReportedAfterKeepAlives(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c, other := cluster.connect(node), cluster.connect(node)
				noGrace := c.openSession(1)
				withGrace := c.openSessionWith(2, 10*time.Second, 2*time.Second)
				// This keepalive starts a batch interval, so the next one stays pending.
				other.send(&wire.KeepAlive{Session: other.openSession(3), Number: 1})
				expect[*wire.KeepAliveResponse](other)
				c.send(&wire.KeepAlive{Session: withGrace, Number: 1})
				synctest.Wait()
				if err := c.conn.Close(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if got := withLock(cluster, func() int { return len(cluster.nodes[0].disconnectReports) }); got != 0 {
					t.Error("disconnect was reported before the pending keepalive")
				}
				time.Sleep(time.Second)
				batches, reports := cluster.leaderBatches(), cluster.disconnectReports()
				if len(batches) != 2 || batches[1][0].Life.Index != withGrace.Index {
					t.Errorf("leader received %+v, want a second batch with the pending keepalive", batches)
				}
				if len(reports) != 1 || len(reports[0]) != 2 || !slices.Contains(reports[0], noGrace) ||
					!slices.Contains(reports[0], withGrace) {
					t.Errorf("got disconnect reports %+v, want one with both sessions", reports)
				}
			})
		})
	}
}

// TestDrainReportsOnlySessionsWithGrace checks that sessions without a disconnect grace period are
// not reported as disconnected when the node closes the connection. Their clients need time to find
// another node.
func TestDrainReportsOnlySessionsWithGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		c.openSession(1)
		withGrace := c.openSessionWith(2, 10*time.Second, 2*time.Second)
		if err := cluster.nodes[1].srv.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := cluster.disconnectReports(); len(got) != 1 || len(got[0]) != 1 || got[0][0] != withGrace {
			t.Errorf("got disconnect reports %+v, want only the session with a grace period", got)
		}
	})
}

func TestDisconnectIsReportedAfterLastConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		first, second := cluster.connect(1), cluster.connect(1)
		ref := first.openSession(1)
		second.send(&wire.KeepAlive{Session: ref, Number: 1})
		expect[*wire.KeepAliveResponse](second)
		for numClosed, c := range []*testClient{first, second} {
			if got := cluster.disconnectReports(); len(got) != 0 {
				t.Errorf("got disconnect reports %+v after closing %d of 2 connections, want none", got, numClosed)
			}
			_ = c.conn.Close()
			time.Sleep(time.Second)
		}
		if got := cluster.disconnectReports(); len(got) != 1 || len(got[0]) != 1 || got[0][0] != ref {
			t.Errorf("got disconnect reports %+v, want one for the session", got)
		}
	})
}

// TestReconnectCancelsDisconnectReport checks that a keepalive on a new connection cancels a report
// that has not been sent yet.
func TestReconnectCancelsDisconnectReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, reconnected := cluster.connect(1), cluster.connect(1)
		ref := c.openSessionWith(1, 10*time.Second, 2*time.Second)
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		expect[*wire.KeepAliveResponse](c)
		if err := c.conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		reconnected.send(&wire.KeepAlive{Session: ref, Number: 2})
		expect[*wire.KeepAliveResponse](reconnected)
		time.Sleep(time.Second)
		if got := cluster.disconnectReports(); len(got) != 0 {
			t.Errorf("got disconnect reports %+v, want none", got)
		}
	})
}

// TestUrgentKeepAlive checks that an urgent keepalive does not wait for the next regular batch, and
// that urgent keepalives cause at most one batch per millisecond.
func TestUrgentKeepAlive(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref := c.openSession(1)
				for i, step := range []struct {
					urgent      bool
					wait        time.Duration
					wantBatches int
				}{
					{false, 10 * time.Millisecond, 1},
					{false, 10 * time.Millisecond, 1},
					{true, 0, 2},
					{true, 0, 2},
					{true, time.Millisecond, 3},
				} {
					c.send(&wire.KeepAlive{Session: ref, Number: uint64(i + 1), Urgent: step.urgent})
					synctest.Wait()
					time.Sleep(step.wait)
					synctest.Wait()
					if got := len(cluster.leaderBatches()); got != step.wantBatches {
						t.Fatalf("after keepalive %d: got %d batches, want %d", i+1, got, step.wantBatches)
					}
				}
			})
		})
	}
}
