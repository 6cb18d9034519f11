package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestCommands runs the session, lock and lease commands on the leader and via a follower.
func TestCommands(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref := c.openSession(1)
				reopened := c.openSession(1)
				if reopened != ref {
					t.Errorf("second Open returned %v, want %v", reopened, ref)
				}
				granted := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
				if granted.Token <= 1000 || granted.Floor != granted.Token {
					t.Errorf("got %+v, want a token above 1000 that equals the floor", granted)
				}
				c.call(c.newAcquire(ref, 2, 0, "a"), wire.Held)
				c.call(c.newAcquire(ref, 3, wire.Forever, "a"), wire.Queued)
				c.send(&wire.Cancel{ID: c.nextID(), Request: wire.Request{Session: ref, Seq: 4}, Target: 3, Name: "a"})
				if event := expect[*wire.WaitOver](c); event.Session != ref || event.Seq != 3 ||
					event.Outcome.Code != wire.Cancelled {
					t.Errorf("got %+v, want the cancellation of request 3", event)
				}
				if o := c.expectReply(); o.Code != wire.Cancelled {
					t.Errorf("got %+v, want Cancelled", o)
				}
				c.call(&wire.SetValue{
					ID:      c.nextID(),
					Request: wire.Request{Session: ref, Seq: 5},
					Name:    "a",
					Token:   granted.Token,
				}, wire.OK)
				c.call(c.newRelease(ref, 6, "a", granted.Token), wire.OK)

				lease := c.newAcquire(ref, 7, 0, "l")
				lease.Lease, lease.LeaseTTL = wire.ID{7}, time.Hour
				held := c.call(lease, wire.Granted)
				c.call(&wire.RenewLease{
					ID: c.nextID(), Name: "l", Lease: wire.ID{7}, Token: held.Token, TTL: time.Hour,
				}, wire.OK)
				c.send(&wire.TakeLease{
					ID:       c.nextID(),
					Name:     "l",
					Lease:    wire.ID{7},
					Token:    held.Token,
					NewLease: wire.ID{8},
					TTL:      time.Hour,
				})
				if event := expect[*wire.Revoked](c); event.Token != held.Token ||
					event.Name != "l" || event.Session != (wire.Ref{}) || event.EndReason != 5 {
					t.Errorf("got %+v, want the handover of the lease", event)
				}
				takeover := c.expectReply()
				if takeover.Code != wire.Granted || takeover.Token <= held.Token {
					t.Errorf("got %+v, want a grant with a higher token", takeover)
				}
				c.call(&wire.RenewLease{
					ID: c.nextID(), Name: "l", Lease: wire.ID{7}, Token: held.Token, TTL: time.Hour,
				}, wire.Gone)
				c.call(&wire.ReleaseLease{ID: c.nextID(), Name: "l", Lease: wire.ID{8}, Token: takeover.Token}, wire.OK)
				c.send(&wire.Close{ID: c.nextID(), Session: ref})
				if ended := expect[*wire.SessionEnded](c); ended.Session != ref || ended.EndReason != 2 {
					t.Errorf("got %+v, want the end of the closed session", ended)
				}
				if o := c.expectReply(); o.Code != wire.OK {
					t.Errorf("got %+v, want OK", o)
				}
			})
		})
	}
}

// TestInvalidCommands checks that each invalid command gets a specific response, and that the
// connection stays open.
func TestInvalidCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c, other := cluster.connect(1), cluster.connect(1)
		ref, otherRef := c.openSession(1), other.openSession(2)
		granted := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
		otherGrant := other.call(other.newAcquire(otherRef, 1, 0, "b"), wire.Granted)
		acquireSlots := func(limit uint32) *wire.Acquire {
			m := c.newAcquire(ref, 50, 0, "s")
			m.Mode, m.Limit = locktypes.Slot, limit
			return m
		}
		acquireWith := func(change func(m *wire.Acquire)) wire.Message {
			m := c.newAcquire(ref, 60, 0, "x")
			change(m)
			return m
		}
		tests := []struct {
			name  string
			m     func() wire.Message
			code  wire.Code
			field string // field that an Invalid failure must name
		}{
			{
				"TTL too short",
				func() wire.Message { return &wire.Open{ID: c.nextID(), Session: wire.ID{3}, TTL: time.Millisecond} },
				wire.Invalid,
				"ttl",
			},
			{
				"TTL too long",
				func() wire.Message { return &wire.Open{ID: c.nextID(), Session: wire.ID{3}, TTL: time.Hour} },
				wire.Invalid,
				"ttl",
			},
			{"grace above TTL", func() wire.Message {
				return &wire.Open{ID: c.nextID(), Session: wire.ID{3}, TTL: time.Second, Grace: time.Minute}
			}, wire.Invalid, "grace"},
			{
				"control character",
				func() wire.Message { return c.newAcquire(ref, 10, 0, "a\n") },
				wire.Invalid,
				"names[0]",
			},
			{"no name", func() wire.Message { return c.newAcquire(ref, 11, 0) }, wire.Invalid, "names"},
			{
				"duplicate name",
				func() wire.Message { return c.newAcquire(ref, 12, 0, "x", "x") },
				wire.Invalid,
				"names[1]",
			},
			{
				"lock-delay too long",
				func() wire.Message { return acquireWith(func(m *wire.Acquire) { m.Delay = time.Hour }) },
				wire.Invalid,
				"delay",
			},
			{
				"wait too long",
				func() wire.Message { return acquireWith(func(m *wire.Acquire) { m.Wait = 40 * 24 * time.Hour }) },
				wire.Invalid,
				"wait",
			},
			{"lease too short", func() wire.Message {
				return acquireWith(func(m *wire.Acquire) { m.Lease, m.LeaseTTL = wire.ID{1}, time.Microsecond })
			}, wire.Invalid, "lease_ttl"},
			{
				"unknown mode",
				func() wire.Message { return acquireWith(func(m *wire.Acquire) { m.Mode = 9 }) },
				wire.Invalid,
				"mode",
			},
			{"no slots", func() wire.Message { return acquireSlots(0) }, wire.Invalid, "limit"},
			{
				"wrong kind of lock",
				func() wire.Message { m := acquireSlots(3); m.Names = []string{"a"}; m.Request.Seq = 51; return m },
				wire.WrongKind,
				"",
			},
			{
				"already held by the owner",
				func() wire.Message { m := c.newAcquire(ref, 13, 0, "a"); m.Owner = 1; return m },
				wire.AlreadyHeld,
				"",
			},
			{
				"release by a non-holder",
				func() wire.Message { return c.newRelease(ref, 14, "b", otherGrant.Token) },
				wire.NotHeld,
				"",
			},
			{
				"token of another lock",
				func() wire.Message { return c.newRelease(ref, 15, "b", granted.Token) },
				wire.NotHeld,
				"",
			},
			{"nonexistent lock", func() wire.Message { return c.newRelease(ref, 16, "nothing", 1) }, wire.NotHeld, ""},
			{
				"seq beyond the window",
				func() wire.Message { return c.newAcquire(ref, 2000, 0, "x") },
				wire.WindowFull,
				"",
			},
			{
				"acked",
				func() wire.Message { m := c.newAcquire(otherRef, 2, 0, "y"); m.Request.Acked = 1; return m },
				wire.Granted,
				"",
			},
			{"seq acknowledged", func() wire.Message { return c.newAcquire(otherRef, 1, 0, "b") }, wire.StaleSeq, ""},
			{
				"unknown session index",
				func() wire.Message { return c.newAcquire(wire.Ref{ID: wire.ID{1}, Index: 1 << 40}, 1, 0, "x") },
				wire.SessionUnknown,
				"",
			},
			{
				"unknown session ID",
				func() wire.Message { return &wire.Close{ID: c.nextID(), Session: wire.Ref{ID: wire.ID{9}}} },
				wire.SessionUnknown,
				"",
			},
			{
				"no such lease",
				func() wire.Message { return &wire.ReleaseLease{ID: c.nextID(), Name: "a", Token: 1} },
				wire.Gone,
				"",
			},
		}
		for _, test := range tests {
			m := test.m()
			c.send(m)
			if test.code == wire.Invalid {
				if f := c.expectFailure(); f.Code != wire.Invalid || !f.NoEffect ||
					!strings.Contains(f.Text, test.field+": ") {
					t.Errorf("%s: got %+v, want Invalid for field %s", test.name, f, test.field)
				}
				continue
			}
			if got := c.expectReply(); got.Code != test.code {
				t.Errorf("%s: got %v, want %v", test.name, got.Code, test.code)
			}
		}
	})
}

// TestFramesExceedingProtocolLimits builds its frames by hand, because package wire cannot encode
// values that exceed the limits.
func TestFramesExceedingProtocolLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		get := func(name string) []byte {
			b := append([]byte{0x95, 0x07, 0xc0, 0xc2, 0xda, byte(len(name) >> 8), byte(len(name))}, name...)
			return frame(wire.TypeGet, append(b, 1)...)
		}
		for name, b := range map[string][]byte{
			"long name": get(strings.Repeat("n", 513)), "invalid UTF-8": get("\xff\xfe"),
			"too many tokens": frame(wire.TypeCheckTokens,
				append([]byte{0x93, 7, 0xc0, 0xdc, 0x03, 0xe9}, bytes.Repeat([]byte{0x92, 0xa1, 'a', 1}, 1001)...)...),
		} {
			c.sendRaw(b)
			if f := expect[*wire.Failure](c); f.Code != wire.Malformed || f.ID != 7 || !f.NoEffect || f.Text == "" {
				t.Errorf("%s: got %+v, want Malformed with NoEffect set for request 7", name, f)
			}
		}
	})
}

func TestExpiredSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		cluster.expireSessions(ref)
		if e := expect[*wire.SessionEnded](c); e.Session != ref || e.EndReason != locktypes.EndReason(3) {
			t.Errorf("got %+v, want the expiry of the session", e)
		}
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.SessionUnknown)
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		if a := expect[*wire.KeepAliveResponse](c); a.Result != wire.Ended || a.Number != 1 || a.Session != ref {
			t.Errorf("got %+v, want Ended for keepalive 1", a)
		}
	})
}

func TestInFlightLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.InFlight = 8 })
		c := cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		for i := range 8 {
			c.send(c.newAcquire(ref, uint64(i+1), 0, fmt.Sprint("n", i)))
		}
		c.send(c.newAcquire(ref, 9, 0, "n9"))
		if f := c.expectFailure(); f.Code != wire.Overloaded || !f.NoEffect || f.RetryAfter <= 0 || f.Text == "" {
			t.Errorf("got %+v, want Overloaded with NoEffect and a retry delay", f)
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		for range 8 {
			if r := expect[*wire.Reply](c); r.Outcome.Code != wire.Granted {
				t.Errorf("got %+v, want Granted", r)
			}
		}
		c.call(c.newAcquire(ref, 9, 0, "n9"), wire.Granted)
	})
}

func TestReadDoesNotDisplaceCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.InFlight = 1 })
		c := cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.leader = -1 }) // blocks reads
		c.send(&wire.Get{ID: c.nextID(), Name: "a"})
		c.send(c.newAcquire(ref, 1, 0, "a"))
		excess := c.newAcquire(ref, 2, 0, "a")
		c.send(excess)
		if f := c.expectFailure(); f.ID != excess.ID || f.Code != wire.Overloaded {
			t.Errorf("got %+v, want Overloaded for request %d", f, excess.ID)
		}
	})
}

func TestPendingBytesLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.PendingBytes = 100 << 10 })
		c, other := cluster.connect(0), cluster.connect(0)
		ref := c.openSession(1)
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		m := c.newAcquire(ref, 1, 0, "a")
		m.Value = make([]byte, 60<<10)
		c.send(m)
		synctest.Wait()
		retry := *m
		other.lastID = retry.ID
		other.send(&retry)
		if f := other.expectFailure(); f.Code != wire.Overloaded || !f.NoEffect || f.RetryAfter <= 0 {
			t.Errorf("got %+v, want Overloaded with NoEffect and a retry delay", f)
		}
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		if o := c.expectReply(); o.Code != wire.Granted {
			t.Errorf("got %+v, want Granted", o)
		}
		retry.ID = other.nextID()
		other.call(&retry, wire.Granted)
	})
}

func TestSessionsPerConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.Lives = 2 })
		c := cluster.connect(0)
		a, b := c.openSession(1), c.openSession(2)
		c.send(&wire.Open{ID: c.nextID(), Session: wire.ID{3}, TTL: time.Second})
		if f := c.expectFailure(); f.Code != wire.Overloaded || !f.NoEffect {
			t.Errorf("got %+v, want Overloaded with NoEffect set", f)
		}
		c.send(&wire.KeepAlive{Session: wire.Ref{ID: wire.ID{3}, Index: 9}, Number: 1})
		if f := expect[*wire.Failure](c); f.Code != wire.Overloaded || f.ID != 0 {
			t.Errorf("got %+v, want Overloaded with ID 0", f)
		}
		cluster.expireSessions(a)
		expect[*wire.SessionEnded](c)
		c.openSession(3)
		c.call(c.newAcquire(b, 1, 0, "a"), wire.Granted)
	})
}

// TestDiskFull checks that commands that grow the state are rejected if the follower or the leader
// is low on disk space. Releases, reads and retries of applied commands must still succeed.
func TestDiskFull(t *testing.T) {
	for _, fullNode := range []int{0, 1} {
		t.Run(fmt.Sprintf("node %d", fullNode+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(1)
				ref := c.openSession(1)
				granted := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
				cluster.update(func() { cluster.nodes[fullNode].growthErr = errors.New("low disk space") })
				for _, m := range []wire.Message{
					&wire.Open{ID: 91, Session: wire.ID{3}, TTL: time.Second},
					&wire.SetValue{ID: 91, Request: wire.Request{Session: ref, Seq: 9}, Name: "a"},
					&wire.Acquire{
						ID: 91, Request: wire.Request{Session: ref, Seq: 9},
						Names: []string{"b"}, Mode: locktypes.Shared,
					},
					&wire.TakeLease{ID: 91, Name: "a", Token: 1, NewLease: wire.ID{1}, TTL: time.Hour},
				} {
					c.send(m)
					c.lastID = 91
					if f := c.expectFailure(); f.Code != wire.DiskFull || !f.NoEffect ||
						f.RetryAfter <= 0 || f.Text == "" {
						t.Errorf("%s: got %+v, want DiskFull with NoEffect and a retry delay", m.Type(), f)
					}
				}
				if retry := c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted); retry.Token != granted.Token {
					t.Errorf("original grant is %+v, but the retry returned %+v; want the same token", granted, retry)
				}
				c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
				if r := expect[*wire.LockReply](c); !r.Found {
					t.Errorf("got %+v, want the lock", r)
				}
				c.call(&wire.RenewLease{ID: c.nextID(), Name: "a", TTL: time.Second}, wire.Gone)
				c.call(c.newRelease(ref, 2, "a", granted.Token), wire.OK)
				c.call(&wire.Cancel{ID: c.nextID(), Request: wire.Request{Session: ref, Seq: 4}, Target: 3, Name: "a"},
					wire.Cancelled)
				cluster.update(func() { cluster.nodes[fullNode].growthErr = nil })
				c.call(c.newAcquire(ref, 5, 0, "b"), wire.Granted)
			})
		})
	}
}

// TestClientThatNeverReadsIsClosed checks that the server stops reading from a client that never
// reads its responses, and then disconnects it.
func TestClientThatNeverReadsIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tooSlowCount atomic.Int64
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Events.Goodbye = func(c wire.Code) {
				if c == wire.TooSlow {
					tooSlowCount.Add(1)
				}
			}
		})
		healthyClient := cluster.connect(0)
		ref := healthyClient.openSession(1)
		m := healthyClient.newAcquire(ref, 1, 0, "a")
		m.Value = make([]byte, 64<<10)
		healthyClient.call(m, wire.Granted)

		c := cluster.connect(0)
		sent := make(chan int)
		go func() {
			n := 0
			for ; ; n++ {
				if c.out.Write(&wire.Get{ID: uint64(n), Stale: true, Name: "a", MaxEntries: 1}) != nil ||
					c.out.Flush() != nil {
					break
				}
			}
			sent <- n
		}()
		start := time.Now()
		n := <-sent
		if took := time.Since(start); took < 10*time.Second || took > 21*time.Second {
			t.Errorf("connection closed after %v, want 10s to 21s", took)
		}
		synctest.Wait()
		if tooSlowCount.Load() != 1 {
			t.Errorf("%d connections were closed as too slow, want 1", tooSlowCount.Load())
		}
		if n > 20_000 {
			t.Errorf("server accepted %d requests from a client that never reads, want at most 20000", n)
		}
		healthyClient.call(healthyClient.newAcquire(ref, 2, 0, "b"), wire.Granted)
	})
}

// TestSlowReaderGetsAllResponses checks that backpressure loses no responses.
func TestSlowReaderGetsAllResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.QueueBytes = 1 << 20 })
		c := cluster.connect(0)
		ref := c.openSession(1)
		m := c.newAcquire(ref, 1, 0, "a")
		m.Value = make([]byte, 60<<10)
		c.call(m, wire.Granted)
		const numRequests = 100
		for i := range numRequests {
			c.send(&wire.Get{ID: uint64(i), Stale: true, Name: "a", MaxEntries: 1})
		}
		time.Sleep(5 * time.Second)
		for i := range numRequests {
			if r := expect[*wire.LockReply](c); r.ID != uint64(i) || len(r.Lock.Holders) != 1 {
				t.Fatalf("response %d: got %+v, want the matching ID and 1 holder", i, r)
			}
		}
	})
}

// TestUnreadEventsCloseConnection checks that the queue limit also applies to events, which
// backpressure cannot slow down.
func TestUnreadEventsCloseConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.QueueBytes = 16 << 10 })
		c := cluster.connect(0)
		var refs []wire.Ref
		for i := range 5000 {
			c.send(&wire.Open{ID: c.nextID(), Session: wire.ID{byte(i), byte(i >> 8), 1}, TTL: time.Minute})
			refs = append(refs, wire.Ref{ID: wire.ID{byte(i), byte(i >> 8), 1}, Index: expect[*wire.Reply](c).Index})
		}
		cluster.expireSessions(refs...)
		synctest.Wait()
		events := 0
		m := c.read()
		for ; m != nil; m = c.read() {
			if g, ok := m.(*wire.Goodbye); ok {
				if g.Code != wire.TooSlow {
					t.Errorf("got %+v, want TooSlow", g)
				}
				break
			}
			events++
		}
		if m == nil || events == len(refs) {
			t.Errorf("got %d events followed by %v, want a Goodbye before the last event", events, m)
		}
	})
}
