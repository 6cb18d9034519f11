package server_test

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestWelcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.dial(1)
		h := newHello()
		h.Cluster, h.Incarnation, h.MaxVersion = clusterID, incarnationID, 9
		c.send(h)
		got := expect[*wire.Welcome](c)
		if got.Version != 1 || got.Cluster != clusterID || got.Incarnation != incarnationID ||
			got.Node != 2 || got.BootID != 101 ||
			got.Leader != 1 || len(got.Nodes) != 3 || got.Limits.InFlight != 1024 || got.Limits.MinTTL != time.Second {
			t.Errorf("got %+v, want a Welcome from node 2 with the default limits", got)
		}
	})
}

func TestInvalidHello(t *testing.T) {
	tests := []struct {
		name string
		send func(c *testClient)
		code wire.Code
	}{
		{"no data", func(*testClient) {}, wire.TooSlow},
		{"partial frame", func(c *testClient) { c.sendRaw([]byte{0, 0, 0, 70, 1, 0x9b}) }, wire.TooSlow},
		{"HTTP", func(c *testClient) { c.sendRaw([]byte("GET / HTTP/1.1\r\n\r\n")) }, wire.OutOfSync},
		{"TLS", func(c *testClient) { c.sendRaw([]byte{0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}) }, wire.OutOfSync},
		{"oversized Hello", func(c *testClient) { c.sendRaw([]byte{0, 0, 0x40, 1, 1}) }, wire.OutOfSync},
		{"other message", func(c *testClient) { c.send(&wire.Status{ID: 1}) }, wire.OutOfSync},
		{"unknown message", func(c *testClient) { c.sendRaw([]byte{0, 0, 0, 3, 0x0f, 0x91, 1}) }, wire.OutOfSync},
		{"malformed", func(c *testClient) { c.sendRaw([]byte{0, 0, 0, 3, 1, 0x91, 1}) }, wire.Malformed},
		{"wrong magic", func(c *testClient) { h := newHello(); h.Magic = "locks"; c.send(h) }, wire.OutOfSync},
		{
			"newer versions only",
			func(c *testClient) { h := newHello(); h.MinVersion, h.MaxVersion = 2, 3; c.send(h) },
			wire.VersionMismatch,
		},
		{
			"wrong cluster",
			func(c *testClient) { h := newHello(); h.Cluster = wire.ID{9}; c.send(h) },
			wire.WrongCluster,
		},
		{
			"wrong incarnation",
			func(c *testClient) { h := newHello(); h.Incarnation = wire.ID{9}; c.send(h) },
			wire.WrongCluster,
		},
		{"unknown role", func(c *testClient) { h := newHello(); h.Role = 3; c.send(h) }, wire.Unsupported},
		{
			"node without cluster ID",
			func(c *testClient) { h := newHello(); h.Role = wire.RoleNode; c.send(h) },
			wire.WrongCluster,
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 1)
				c := cluster.dial(0)
				start := time.Now()
				test.send(c)
				c.expectGoodbye(test.code)
				if took := time.Since(start); test.code == wire.TooSlow && took != 5*time.Second {
					t.Errorf("connection closed after %v, want 5s", took)
				}
			})
		})
	}
}

// frame builds a frame with an arbitrary type and body.
func frame(t wire.Type, body ...byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(body)+1))
	return append(append(b, byte(t)), body...)
}

// TestFatalProtocolErrors covers the input that makes the server close a client connection.
func TestFatalProtocolErrors(t *testing.T) {
	tests := []struct {
		name string
		send func(c *testClient)
		code wire.Code
	}{
		{"oversized frame", func(c *testClient) { c.sendRaw([]byte{0, 0x10, 0, 1, 0x10}) }, wire.OutOfSync},
		{"frame without body", func(c *testClient) { c.sendRaw([]byte{0, 0, 0, 1, 0x10}) }, wire.OutOfSync},
		{"duplicate Hello", func(c *testClient) { c.send(newHello()) }, wire.OutOfSync},
		{"Digest", func(c *testClient) { c.send(&wire.Digest{Batch: 1}) }, wire.Unsupported},
		{"Forward", func(c *testClient) { c.send(&wire.Forward{Batch: 1}) }, wire.Unsupported},
		{"Forwarded", func(c *testClient) { c.send(&wire.Forwarded{Batch: 1}) }, wire.Unsupported},
		{"malformed Forward", func(c *testClient) { c.sendRaw(frame(wire.TypeForward, 0xc0)) }, wire.Unsupported},
		{"unknown node message", func(c *testClient) { c.sendRaw(frame(0x7f, 0x90)) }, wire.Unsupported},
		{"incomplete frame", func(c *testClient) { c.sendRaw([]byte{0, 0, 1, 0, 0x12, 0x9e}) }, wire.TooSlow},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 1)
				c := cluster.connect(0)
				start := time.Now()
				test.send(c)
				c.expectGoodbye(test.code)
				if took := time.Since(start); test.code == wire.TooSlow && took != 10*time.Second {
					t.Errorf("connection closed after %v, want 10s", took)
				}
			})
		})
	}
}

// TestBodyTimeoutCoversWholeFrame checks that sending one byte at a time does not extend the
// timeout.
func TestBodyTimeoutCoversWholeFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		start := time.Now()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for _, b := range frame(wire.TypeStatus, bytes.Repeat([]byte{0xc0}, 100)...) {
				if _, err := c.conn.Write([]byte{b}); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}()
		c.expectGoodbye(wire.TooSlow)
		if took := time.Since(start); took != 10*time.Second {
			t.Errorf("connection closed after %v, want 10s", took)
		}
		<-done
	})
}

// TestRecoverableProtocolErrors checks that the server rejects or ignores an invalid frame, and
// keeps the connection open.
func TestRecoverableProtocolErrors(t *testing.T) {
	filler := bytes.Repeat([]byte{0xc0}, wire.MaxFrameSize-64)
	nils := append([]byte{0x93, 0x07, 0xc0, 0xdd, 0, 0xf, 0xff, 0xb0}, filler...)
	status := []byte{0x92, 0x07, 0xc0}
	tests := []struct {
		name string
		send []byte
		code wire.Code // expected failure; 0 means no response
	}{
		{"unknown request", frame(0x3f, 0x91, 7), wire.Unsupported},
		{"unknown request without ID", frame(0x3f, 0xc0), wire.Malformed},
		{"unknown event", frame(0x5f, 0x90), 0},
		{"unknown connection message", frame(0x0f, 0x90), 0},
		{"unknown response", frame(0xff, 0x90), 0},
		{"response", frame(wire.TypeFailure, 0x95, 1, 0x64, 0xc3, 0, 0xa0), 0},
		{"wrong field type", frame(wire.TypeStatus, 0x92, 0x07, 0xa1, 'x'), wire.Malformed},
		{"too few fields", frame(wire.TypeStatus, 0x91, 0x07), wire.Malformed},
		{"trailing bytes", frame(wire.TypeStatus, append(status, 0xc0)...), wire.Malformed},
		{"negative number", frame(wire.TypeStatus, 0x92, 0xff, 0xc0), wire.Malformed},
		{"1 MB of nils", frame(wire.TypeCheckTokens, nils...), wire.Malformed},
		{
			"nested too deeply",
			frame(wire.TypeStatus, 0x93, 7, 0xc0, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0xc0),
			wire.Malformed,
		},
		{"malformed KeepAlive", frame(wire.TypeKeepAlive, 0xc0), wire.Malformed},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var malformed atomic.Int64
				cluster := newTestCluster(t, 1, func(o *server.Options) {
					o.Events.Malformed = func(wire.Type) { malformed.Add(1) }
				})
				c := cluster.connect(0)
				c.sendRaw(test.send)
				if test.code != 0 {
					f := expect[*wire.Failure](c)
					if f.Code != test.code || !f.NoEffect || f.Text == "" {
						t.Errorf("got %+v, want %v with NoEffect set", f, test.code)
					}
				}
				c.send(&wire.Status{ID: c.nextID()})
				if got := expect[*wire.StatusReply](c); got.ID != c.lastID {
					t.Errorf("got %+v, want ID %d", got, c.lastID)
				}
				if test.code == wire.Malformed && malformed.Load() != 1 {
					t.Errorf("%d malformed frames were reported, want 1", malformed.Load())
				}
			})
		})
	}
}

// TestConnectionsWithoutHelloTimeOut checks that many connections without a Hello do not block
// other clients, and are closed after the timeout.
func TestConnectionsWithoutHelloTimeOut(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		var connections atomic.Int64
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Events.Connections = func(clients, _ int) { connections.Store(int64(clients)) }
		})
		var idleClients []*testClient
		for range 10_000 {
			idleClients = append(idleClients, cluster.dial(0))
		}
		c := cluster.connect(0)
		ref := c.openSession(1)
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
		time.Sleep(5*time.Second + time.Millisecond)
		for _, s := range idleClients {
			s.expectGoodbye(wire.TooSlow)
		}
		time.Sleep(2 * time.Second) // longer than the linger timeout
		if n := connections.Load(); n != 1 {
			t.Errorf("got %d open connections, want 1", n)
		}
		c.call(c.newAcquire(ref, 2, 0, "b"), wire.Granted)
	})
}
