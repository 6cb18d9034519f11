package server_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// blackholeConn is a connection that can silently drop all traffic, as happens when a firewall
// discards its state.
type blackholeConn struct {
	net.Conn
	dropping *atomic.Bool
}

func (c blackholeConn) Write(b []byte) (int, error) {
	if c.dropping.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c blackholeConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.dropping.Load() {
			return n, err
		}
	}
}

// linkTracker records the connections that nodes dial.
type linkTracker struct {
	mu    sync.Mutex
	conns []*atomic.Bool
}

func (l *linkTracker) wrapDial(o *server.Options) {
	dial := o.Dial
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.conns = append(l.conns, new(atomic.Bool))
		return blackholeConn{conn, l.conns[len(l.conns)-1]}, nil
	}
}

// blackhole makes all existing connections drop their traffic.
func (l *linkTracker) blackhole() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, dropping := range l.conns {
		dropping.Store(true)
	}
}

func (l *linkTracker) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// TestBlackholedLinkIsReplaced checks that a dead link is replaced within a second, whether it
// carries commands or keepalives.
func TestBlackholedLinkIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var links linkTracker
		cluster := newTestCluster(t, 2, links.wrapDial)
		c := cluster.connect(1)
		ref := c.openSession(1)

		links.blackhole()
		start := time.Now()
		m := c.newAcquire(ref, 1, 0, "a")
		c.send(m)
		if f := c.expectFailure(); f.Code != wire.Interrupted || f.NoEffect {
			t.Errorf("got %+v, want Interrupted with an unknown outcome", f)
		}
		if took := time.Since(start); took > time.Second {
			t.Errorf("command failed after %v, want at most 1s", took)
		}
		m.ID = c.nextID()
		c.call(m, wire.Granted)

		links.blackhole()
		c.send(&wire.KeepAlive{Session: ref, Number: 1})
		time.Sleep(1100 * time.Millisecond)
		c.send(&wire.KeepAlive{Session: ref, Number: 2})
		for {
			switch m := c.read().(type) {
			case *wire.KeepAliveResponse:
				if m.Number != 2 {
					t.Errorf("got %+v, want the response to keepalive 2", m)
				}
				return
			case nil:
				t.Fatal("connection closed before the keepalive response")
			}
		}
	})
}

// TestSlowLeaderKeepsLinks checks that slow commits do not cause a reconnect, which would lose the
// results of the commands in flight.
func TestSlowLeaderKeepsLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var links linkTracker
		cluster := newTestCluster(t, 2, links.wrapDial)
		c := cluster.connect(1)
		ref := c.openSession(1)
		dialsBefore := links.count()
		cluster.update(func() { cluster.nodes[0].blockCommits = true })
		c.send(c.newAcquire(ref, 1, 0, "a"))
		time.Sleep(5 * time.Second)
		cluster.update(func() { cluster.nodes[0].blockCommits = false })
		if o := c.expectReply(); o.Code != wire.Granted {
			t.Errorf("got %+v, want Granted", o)
		}
		if n := links.count(); n != dialsBefore {
			t.Errorf("link reconnected %d times, want 0", n-dialsBefore)
		}
	})
}
