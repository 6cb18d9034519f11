package server_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestUsage checks that the reported usage follows the load, and includes the configured limits.
func TestUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Limits.Connections, o.Limits.BufferBytes, o.Limits.PendingBytes = 10, 4<<20, 1<<20
		})
		srv := cluster.nodes[0].srv
		if got := srv.Usage(); got.Connections != (server.ResourceUsage{Limit: 10}) ||
			got.Buffers != (server.ResourceUsage{Limit: 4 << 20}) ||
			got.Commands != (server.ResourceUsage{Limit: 1 << 20}) {
			t.Errorf("idle server: got %+v, want no usage and the configured limits", got)
		}
		c, stalled := cluster.connect(0), cluster.connect(0)
		ref := c.openSession(1)
		go func() {
			_, _ = stalled.conn.Write(frame(wire.TypeCheckTokens,
				make([]byte, wire.MaxFrameSize-1)...)[:wire.MaxFrameSize-100])
		}()
		cluster.update(func() { cluster.nodes[0].paused = true })
		m := c.newAcquire(ref, 1, 0, "a")
		m.Value = make([]byte, 60<<10)
		c.send(m)
		synctest.Wait()
		got := srv.Usage()
		if got.Connections.Used != 2 || got.Buffers.Used < wire.MaxFrameSize*9/10 ||
			got.Commands.Used < 60<<10 || got.Commands.Used > 61<<10 {
			t.Errorf("got %+v, want 2 connections, one partial frame and one command", got)
		}
		if hosts, connections := srv.TopHosts(3); !slices.Equal(hosts, []string{"client"}) ||
			!slices.Equal(connections, []int{2}) {
			t.Errorf("got hosts %v with %v connections, want [client] with [2]", hosts, connections)
		}
		cluster.update(func() { cluster.nodes[0].paused = false })
		c.call(m, wire.Granted)
		synctest.Wait() // call sent the command a second time; wait for both
		if got := srv.Usage().Commands.Used; got != 0 {
			t.Errorf("got %d bytes of commands in flight after completion, want 0", got)
		}
	})
}
