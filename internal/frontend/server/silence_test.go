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

// forgotten is a connection that a firewall may forget: what is written vanishes, nothing arrives, and neither side is told.
type forgotten struct {
	net.Conn
	lost *atomic.Bool
}

func (c forgotten) Write(b []byte) (int, error) {
	if c.lost.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c forgotten) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.lost.Load() {
			return n, err
		}
	}
}

// links are the connections that nodes have made to each other.
type links struct {
	mu   sync.Mutex
	made []*atomic.Bool
}

func (l *links) through(o *server.Options) {
	dial := o.Dial
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.made = append(l.made, new(atomic.Bool))
		return forgotten{conn, l.made[len(l.made)-1]}, nil
	}
}

// forget lets the network forget all connections.
func (l *links) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lost := range l.made {
		lost.Store(true)
	}
}

func (l *links) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.made)
}

// A connection to the leader that the network has forgotten is replaced after a second, whatever was sent over it.
func TestForgottenLinkIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var between links
		w := newWorld(t, 2, between.through)
		c := w.connect(1)
		life := c.open(1)

		between.forget()
		began := time.Now()
		m := c.acquire(life, 1, 0, "a")
		c.send(m)
		if f := c.failure(); f.Code != wire.Interrupted || f.Known {
			t.Errorf("%+v", f)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the client is told after %v", took)
		}
		m.ID = c.next()
		c.want(m, wire.Granted)

		between.forget()
		c.send(&wire.KeepAlive{Life: life, Number: 1})
		time.Sleep(1100 * time.Millisecond)
		c.send(&wire.KeepAlive{Life: life, Number: 2})
		for {
			switch m := c.read().(type) {
			case *wire.KeepAliveAnswer:
				if m.Number != 2 {
					t.Errorf("%+v", m)
				}
				return
			case nil:
				t.Fatal("no KeepAlive is answered")
			}
		}
	})
}

// A leader that decides nothing for a while is no reason to connect anew: its answers would be lost.
func TestSlowLeaderKeepsItsLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var between links
		w := newWorld(t, 2, between.through)
		c := w.connect(1)
		life := c.open(1)
		before := between.count()
		w.set(func() { w.nodes[0].stuck = true })
		c.send(c.acquire(life, 1, 0, "a"))
		time.Sleep(5 * time.Second)
		w.set(func() { w.nodes[0].stuck = false })
		if o := c.reply(); o.Code != wire.Granted {
			t.Errorf("%+v", o)
		}
		if n := between.count(); n != before {
			t.Errorf("%d connections were made meanwhile", n-before)
		}
	})
}
