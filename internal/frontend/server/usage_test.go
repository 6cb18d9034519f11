package server_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestFills: what clients keep a node busy with is counted while they do, and against the limits that it has.
func TestFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) {
			o.Limits.Connections, o.Limits.BufferBytes, o.Limits.PendingBytes = 10, 4<<20, 1<<20
		})
		f := w.nodes[0].front
		if got := f.Fills(); got.Connections != (server.Fill{Limit: 10}) || got.Buffers != (server.Fill{Limit: 4 << 20}) || got.Commands != (server.Fill{Limit: 1 << 20}) {
			t.Errorf("of nobody: %+v", got)
		}
		c, stalled := w.connect(0), w.connect(0)
		life := c.open(1)
		go func() {
			_, _ = stalled.conn.Write(frame(wire.TypeCheckTokens, make([]byte, wire.FrameMax-1)...)[:wire.FrameMax-100])
		}()
		w.set(func() { w.nodes[0].held = true })
		m := c.acquire(life, 1, 0, "a")
		m.Value = make([]byte, 60<<10)
		c.send(m)
		synctest.Wait()
		got := f.Fills()
		if got.Connections.Used != 2 || got.Buffers.Used < wire.FrameMax*9/10 || got.Commands.Used < 60<<10 || got.Commands.Used > 61<<10 {
			t.Errorf("%+v", got)
		}
		if hosts, connections := f.Hosts(3); !slices.Equal(hosts, []string{"client"}) || !slices.Equal(connections, []int{2}) {
			t.Errorf("%v have %v", hosts, connections)
		}
		w.set(func() { w.nodes[0].held = false })
		c.want(m, wire.Granted)
		synctest.Wait() // it was sent twice
		if got := f.Fills().Commands.Used; got != 0 {
			t.Errorf("afterwards %d bytes of commands", got)
		}
	})
}
