package server_test

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
	"github.com/lockd/lockd/internal/test/tier"
)

// startTCPNode starts a node on a real TCP listener, whose socket buffers can fill up. It returns a
// function that connects a client.
func startTCPNode(t *testing.T) (connect func() *testClient) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	newTestCluster(t, 1, func(o *server.Options) { o.Listener = l })
	return func() *testClient {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c := &testClient{t: t, conn: conn, in: wire.NewReader(conn, wire.MaxFrameSize), out: frames.NewWriter(conn)}
		c.send(newHello())
		expect[*wire.Welcome](c)
		return c
	}
}

// TestFullSocketsDoNotBlockOtherClients checks that clients with full sockets do not block the
// shared workers, and that they receive all responses when they read again.
func TestFullSocketsDoNotBlockOtherClients(t *testing.T) {
	tier.System(t)
	connect := startTCPNode(t)
	const numStalled, numRequests = 2, 250
	holder := connect()
	ref := holder.openSession(1)
	m := holder.newAcquire(ref, 1, 0, "large")
	m.Value = make([]byte, 60<<10)
	holder.call(m, wire.Granted)
	stalled := make([]*testClient, numStalled)
	var sending sync.WaitGroup
	for i := range stalled {
		c := connect()
		stalled[i] = c
		sending.Go(func() {
			for id := range uint64(numRequests) {
				c.send(&wire.Get{ID: id, Stale: true, Name: "large", MaxEntries: 1})
			}
		})
	}
	sending.Wait() // each client requested 15 MB, more than a socket can buffer
	for i := range 200 {
		name := string(rune('a' + i%26))
		o := holder.call(holder.newAcquire(ref, uint64(2*i+2), 0, name), wire.Granted)
		holder.call(holder.newRelease(ref, uint64(2*i+3), name, o.Token), wire.OK)
	}
	for _, c := range stalled {
		for id := range uint64(numRequests) {
			if r := expect[*wire.LockReply](c); r.ID != id || len(r.Lock.Holders) != 1 ||
				len(r.Lock.Holders[0].Value) != 60<<10 {
				t.Fatalf("response %d: got ID %d and %d holders, want the matching ID and 1 holder",
					id, r.ID, len(r.Lock.Holders))
			}
		}
	}
}

// TestConnectionReset checks that clients that reset their connection with responses in flight do
// not affect other clients.
func TestConnectionReset(t *testing.T) {
	tier.System(t)
	connect := startTCPNode(t)
	c := connect()
	ref := c.openSession(1)
	for i := range uint64(50) {
		aborted := connect()
		other := aborted.openSession(byte(i + 2))
		for seq := range uint64(20) {
			aborted.send(aborted.newAcquire(other, seq+1, time.Minute, "one"))
		}
		socket, ok := aborted.conn.(*net.TCPConn)
		if !ok {
			t.Fatalf("got %T, want *net.TCPConn", aborted.conn)
		}
		if err := socket.SetLinger(0); err != nil {
			t.Fatal(err)
		}
		_ = socket.Close() // sends a reset while responses are in flight
		o := c.call(c.newAcquire(ref, 2*i+1, 0, "own"), wire.Granted)
		c.call(c.newRelease(ref, 2*i+2, "own", o.Token), wire.OK)
	}
}
