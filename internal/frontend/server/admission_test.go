package server_test

import (
	"crypto/tls"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
)

func withConnLimit(clients int) func(*server.Options) {
	return func(o *server.Options) { o.Limits.Connections = clients }
}

// TestFullLeaderAcceptsNodes checks that a leader at its client limit still accepts links from
// other nodes, so that their clients are served.
func TestFullLeaderAcceptsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxClients = 8
		cluster := newTestCluster(t, 2, withConnLimit(maxClients))
		cluster.net.Cut("n1", "n2")
		for range maxClients {
			cluster.connect(0)
		}
		for range 100 { // these never send a Hello
			cluster.dial(0)
		}
		cluster.net.Reset("n2") // forces n2 to reconnect to the leader
		synctest.Wait()         // otherwise n2 can forward a request before it detects the reset
		cluster.net.Heal("n1", "n2")
		c := cluster.connect(1)
		ref := c.openSession(1)
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
	})
}

// connectReadOnly connects to the first node as a client that needs no session.
func (cluster *testCluster) connectReadOnly() *testClient {
	cluster.t.Helper()
	c, h := cluster.dial(0), newHello()
	h.Sessionless = true
	c.send(h)
	expect[*wire.Welcome](c)
	return c
}

// TestConnectionLimit checks that clients beyond the limit are rejected immediately, and that
// read-only clients are still served. A read-only client becomes a regular client when another
// client disconnects.
func TestConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxClients, maxReadOnly = 3, 32
		cluster := newTestCluster(t, 1, withConnLimit(maxClients))
		clients := []*testClient{cluster.connect(0), cluster.connect(0), cluster.connect(0)}
		ref := clients[0].openSession(1)
		clients[0].call(clients[0].newAcquire(ref, 1, 0, "a"), wire.Granted)

		operator := cluster.connectReadOnly()
		operator.send(&wire.List{ID: operator.nextID(), Limit: 10})
		if r := expect[*wire.ListReply](operator); len(r.Locks) != 1 {
			t.Errorf("got locks %+v, want 1 lock", r.Locks)
		}
		other := cluster.connectReadOnly()
		other.send(&wire.Open{ID: other.nextID(), Session: wire.ID{2}, TTL: time.Second})
		if f := other.expectFailure(); f.Code != wire.Overloaded || !f.NoEffect || f.Text == "" {
			t.Errorf("got %+v, want Overloaded with NoEffect set", f)
		}
		other.expectGoodbye(wire.Overloaded)
		keepAliveClient := cluster.connectReadOnly()
		keepAliveClient.send(&wire.KeepAlive{Session: ref, Number: 1})
		keepAliveClient.expectGoodbye(wire.Overloaded)

		time.Sleep(2 * time.Second) // wait for the rejected connections to close
		for range maxReadOnly - 1 {
			cluster.connectReadOnly()
		}
		for _, readOnly := range []bool{true, false} {
			rejected, h := cluster.dial(0), newHello()
			h.Sessionless = readOnly
			rejected.send(h)
			rejected.expectGoodbye(wire.Overloaded)
		}

		if err := clients[2].conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		operator.openSession(3)
		operator.expectNoMessage(time.Minute) // the read-only idle timeout no longer applies
		operator.openSession(4)
	})
}

func TestIdleReadOnlyConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, withConnLimit(1))
		cluster.connect(0)
		for range 40 {
			c := cluster.connectReadOnly()
			start := time.Now()
			c.expectGoodbye(wire.TooSlow)
			if took := time.Since(start); took > 6*time.Second {
				t.Errorf("idle read-only connection closed after %v, want at most 6s", took)
			}
		}
	})
}

// TestNewerLinksReplaceOlderOnes checks that a third connection from a node evicts the oldest one.
// A node leaves such connections behind if it fails without closing them.
func TestNewerLinksReplaceOlderOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		links := []*testClient{cluster.connectPeer(), cluster.connectPeer(), cluster.connectPeer()}
		links[0].expectGoodbye(wire.OutOfSync)
		for _, l := range links[1:] {
			l.send(&wire.Forward{Batch: 1, Commands: []wire.Command{{}}})
			expect[*wire.Forwarded](l)
		}
	})
}

// TestConnectionsWithoutHelloAreEvicted checks that a slow Hello is tolerated while the node has
// capacity, and that connections without a Hello are evicted once the node is full.
func TestConnectionsWithoutHelloAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, withConnLimit(8))
		slowClient := cluster.dial(0)
		time.Sleep(4 * time.Second)
		slowClient.send(newHello())
		expect[*wire.Welcome](slowClient)
		start := time.Now()
		for range 100 {
			cluster.dial(0)
		}
		c := cluster.connect(0)
		c.openSession(1)
		if took := time.Since(start); took > time.Second {
			t.Errorf("client was served after %v behind 100 idle connections, want at most 1s", took)
		}
	})
}

// TestIdleConnectionsDoNotDelayTLS checks that connections that never start a TLS handshake do not
// count toward the limit on concurrent handshakes.
func TestIdleConnectionsDoNotDelayTLS(t *testing.T) {
	certificate := testCertificate(t)
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		})
		for range 600 {
			cluster.dial(0)
		}
		start := time.Now()
		for i := range 20 {
			c := cluster.dial(0)
			tlsConn := tls.Client(c.conn, &tls.Config{InsecureSkipVerify: true})
			c.conn, c.in, c.out = tlsConn, wire.NewReader(tlsConn, wire.MaxFrameSize), frames.NewWriter(tlsConn)
			c.send(newHello())
			expect[*wire.Welcome](c)
			c.openSession(byte(i + 1))
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("handshakes waited for %v, want no delay", took)
		}
	})
}

// TestGoodbyeFollowsTLSHandshake drains a node while a client is in the middle of its handshake.
// Fake time would stop if the node's writer waited for the mutex of the handshake.
func TestGoodbyeFollowsTLSHandshake(t *testing.T) {
	certificate := testCertificate(t)
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		})
		drained := make(chan error, 1)
		drain := func(tls.ConnectionState) error {
			go func() { drained <- cluster.nodes[0].srv.Drain(t.Context()) }()
			time.Sleep(100 * time.Millisecond)
			return nil
		}
		tlsConn := tls.Client(cluster.dial(0).conn, &tls.Config{InsecureSkipVerify: true, VerifyConnection: drain})
		m, err := wire.NewReader(tlsConn, wire.MaxFrameSize).Read()
		if goodbye, ok := m.(*wire.Goodbye); !ok || goodbye.Code != wire.ShuttingDown {
			t.Errorf("got %+v and error %v, want a Goodbye with ShuttingDown", m, err)
		}
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

// testCertificate returns the certificate of package httptest.
func testCertificate(t *testing.T) tls.Certificate {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return s.TLS.Certificates[0]
}
