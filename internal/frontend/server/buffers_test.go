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

// large makes a lock about which there is a megabyte to tell.
func (w *world) large(name string) {
	w.t.Helper()
	c := w.connect(0)
	for i := range 16 {
		life := c.open(byte(100 + i))
		m := c.acquire(life, 1, 0, name)
		m.Mode, m.Value = locktypes.Shared, make([]byte, 64<<10)
		c.want(m, wire.Granted)
	}
}

func get1MB(c *client) *wire.Get { return &wire.Get{ID: c.next(), Name: "large", Most: 100} }

// Clients that ask for much and read nothing are closed when others need the memory: those wait for a moment, and all the rest for nothing.
func TestUnreadAnswersMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.Limits.BufferBytes = 4 << 20 })
		w.large("large")
		const lazy = 40
		var asked []*client
		for range lazy {
			c := w.connect(0)
			c.send(get1MB(c), get1MB(c))
			asked = append(asked, c)
		}
		synctest.Wait()
		began := time.Now()
		c := w.connect(0)
		life := c.open(1)
		c.want(c.acquire(life, 1, 0, "a"), wire.Granted)
		c.send(&wire.Get{ID: c.next(), Name: "a", Most: 1})
		next[*wire.LockReply](c)
		if took := time.Since(began); took > 0 {
			t.Errorf("what needs no memory took %v", took)
		}
		c.send(get1MB(c))
		if r := next[*wire.LockReply](c); len(r.Lock.Holders) < 14 {
			t.Errorf("%d holders", len(r.Lock.Holders))
		}
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("behind %d clients that read nothing an answer takes %v", lazy, took)
		}
		time.Sleep(15 * time.Second)
		for _, c := range asked {
			for c.read() != nil { // what was in the network; then the connection is over
			}
		}
	})
}

// Frames that do not come whole share one piece of memory, and keep nobody from sending commands. Those that would wait for it are refused.
func TestUnfinishedFramesMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.Limits.BufferBytes = 4 << 20 })
		half := frame(wire.TypeCheckTokens, make([]byte, wire.FrameMax-1)...)[:wire.FrameMax-100]
		var stalled []*client
		for range 40 {
			c := w.connect(0)
			stalled = append(stalled, c)
			go func() { _, _ = c.conn.Write(half) }()
		}
		synctest.Wait()
		c := w.connect(0)
		life := c.open(1)
		began := time.Now()
		for i := range uint64(20) {
			m := c.acquire(life, i+1, 0, fmt.Sprint("a", i))
			m.Value = make([]byte, 64<<10)
			c.want(m, wire.Granted)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("beside 40 frames that do not come whole 20 commands took %v", took)
		}
		codes := map[wire.Code]int{}
		for _, s := range stalled {
			if bye, ok := s.read().(*wire.Goodbye); ok {
				codes[bye.Code]++
			}
		}
		if codes[wire.Overloaded] < 20 || codes[wire.TooSlow] < 3 {
			t.Errorf("they are told %v", codes)
		}
	})
}
