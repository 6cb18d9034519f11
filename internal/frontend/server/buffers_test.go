package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// createLargeLock creates a lock whose Get response is about 1 MB.
func (cluster *testCluster) createLargeLock(name string) {
	cluster.t.Helper()
	c := cluster.connect(0)
	for i := range 16 {
		ref := c.openSession(byte(100 + i))
		m := c.newAcquire(ref, 1, 0, name)
		m.Mode, m.Value = locktypes.Shared, make([]byte, 64<<10)
		c.call(m, wire.Granted)
	}
}

func newLargeGet(c *testClient) *wire.Get {
	return &wire.Get{ID: c.nextID(), Name: "large", MaxEntries: 100}
}

// TestStalledClientsAreEvicted checks that clients that do not read large responses are
// disconnected when a healthy client needs the memory. Large responses to the healthy client are
// delayed briefly, and small responses are not delayed.
func TestStalledClientsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.BufferBytes = 4 << 20 })
		cluster.createLargeLock("large")
		const numStalled = 40
		var stalled []*testClient
		for range numStalled {
			c := cluster.connect(0)
			c.send(newLargeGet(c), newLargeGet(c))
			stalled = append(stalled, c)
		}
		synctest.Wait()
		start := time.Now()
		c := cluster.connect(0)
		ref := c.openSession(1)
		c.call(c.newAcquire(ref, 1, 0, "a"), wire.Granted)
		c.send(&wire.Get{ID: c.nextID(), Name: "a", MaxEntries: 1})
		expect[*wire.LockReply](c)
		if took := time.Since(start); took > 0 {
			t.Errorf("small requests took %v, want no delay", took)
		}
		c.send(newLargeGet(c))
		if r := expect[*wire.LockReply](c); len(r.Lock.Holders) < 14 {
			t.Errorf("got %d holders, want at least 14", len(r.Lock.Holders))
		}
		if took := time.Since(start); took > 8*time.Second {
			t.Errorf("large response behind %d stalled clients took %v, want at most 8s", numStalled, took)
		}
		time.Sleep(15 * time.Second)
		for _, c := range stalled {
			for c.read() != nil { // drain until the server closes the connection
			}
		}
	})
}

// TestPartialFramesDoNotBlockCommands checks that partially received frames share the buffer budget
// without delaying commands, and that frames that wait too long for memory are rejected.
func TestPartialFramesDoNotBlockCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) { o.Limits.BufferBytes = 4 << 20 })
		partialFrame := frame(wire.TypeCheckTokens, make([]byte, wire.MaxFrameSize-1)...)[:wire.MaxFrameSize-100]
		var stalled []*testClient
		for range 40 {
			c := cluster.connect(0)
			stalled = append(stalled, c)
			go func() { _, _ = c.conn.Write(partialFrame) }()
		}
		synctest.Wait()
		c := cluster.connect(0)
		ref := c.openSession(1)
		start := time.Now()
		for i := range uint64(20) {
			m := c.newAcquire(ref, i+1, 0, fmt.Sprint("a", i))
			m.Value = make([]byte, 64<<10)
			c.call(m, wire.Granted)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("20 commands took %v with 40 partial frames pending, want no delay", took)
		}
		codes := map[wire.Code]int{}
		for _, s := range stalled {
			if goodbye, ok := s.read().(*wire.Goodbye); ok {
				codes[goodbye.Code]++
			}
		}
		if codes[wire.Overloaded] < 20 || codes[wire.TooSlow] < 3 {
			t.Errorf("got Goodbye codes %v, want at least 20 Overloaded and 3 TooSlow", codes)
		}
	})
}
