//go:build unix

package client_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// busy makes nodes welcome one client after the other, and take a while for each, also for one that has gone meanwhile.
type busy struct {
	takes time.Duration

	mu    sync.Mutex           // guards all below
	free  map[string]time.Time // when a node has time for the next client
	dials int                  // that reached a node
}

func (b *busy) config(c *client.Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.dials++
		if now := time.Now(); b.free[address].Before(now) {
			b.free[address] = now
		}
		b.free[address] = b.free[address].Add(b.takes)
		q := &queuing{Conn: conn, welcome: make(chan struct{}), closed: make(chan struct{})}
		time.AfterFunc(time.Until(b.free[address]), func() { close(q.welcome) })
		return q, nil
	}
}

// be changes how long a node takes, and returns how many connections there were since the last change.
func (b *busy) be(takes time.Duration) (dials int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	dials = b.dials
	b.takes, b.dials = takes, 0
	return dials
}

// queuing is a connection over which nothing is heard before it is the client's turn.
type queuing struct {
	net.Conn
	welcome, closed chan struct{}
	once            sync.Once
}

func (q *queuing) Read(b []byte) (int, error) {
	select {
	case <-q.welcome:
		return q.Conn.Read(b)
	case <-q.closed:
		return 0, net.ErrClosed
	}
}

func (q *queuing) Close() error {
	q.once.Do(func() { close(q.closed) })
	return q.Conn.Close()
}

// TestManyClientsLoseTheirLeader kills the node that all clients are connected to. The others need some seconds to welcome them, one after
// the other, and that is what it takes: no lock is lost, and few clients make more than one connection, which would be more to do for
// the same nodes.
func TestManyClientsLoseTheirLeader(t *testing.T) {
	const clients = 200
	for _, s := range []struct {
		takes time.Duration // to welcome one
		most  int           // connections
	}{{25 * time.Millisecond, clients * 5 / 4}, {50 * time.Millisecond, clients * 2}} {
		t.Run(s.takes.String(), func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				nodes := &busy{free: map[string]time.Time{}}
				var locks []*client.Lock
				for i := range clients {
					locks = append(locks, mustLock(t, w.client(fmt.Sprint("client-", i), nodes.config), fmt.Sprint("held/", i)))
				}
				time.Sleep(time.Minute)
				leader := slices.IndexFunc(got[[]client.Node](t)(w.client("operator").Nodes(t.Context())), func(n client.Node) bool { return n.Leader })

				nodes.be(s.takes)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began := time.Now()
				w.Crash(leader)
				w.Net.Reset(w.Name(leader))
				var all sync.WaitGroup
				for i, l := range locks {
					all.Go(func() {
						if _, err := w.clients[i].Lock(ctx, fmt.Sprint("next/", i)); err != nil {
							t.Errorf("client %d: %v", i, err)
						}
						if err := l.Err(); err != nil {
							t.Errorf("client %d: what it held: %v", i, err)
						}
					})
				}
				all.Wait()
				least, took := clients/2*s.takes, time.Since(began)
				if dials := nodes.be(0); took > least+least/2 || dials > s.most {
					t.Errorf("%d clients connected %d times in %v; the nodes need %v for one connection of each", clients, dials, took, least)
				}
			})
		})
	}
}

// TestClientsOfAFollowerStay takes the leader off the network, which the others notice by its silence. The clients of one of them wait there
// for the next leader: they make no further connections while all nodes have those of the dead one to take.
func TestClientsOfAFollowerStay(t *testing.T) {
	const clients = 50
	bubble(t, 3, func(t *testing.T, w *world) {
		time.Sleep(time.Minute) // every node knows the leader
		nodes := got[[]client.Node](t)(w.client("operator").Nodes(t.Context()))
		leader := slices.IndexFunc(nodes, func(n client.Node) bool { return n.Leader })
		var dials atomic.Int64
		var all []*client.Client
		for i := range clients {
			all = append(all, w.client(fmt.Sprint("client-", i), func(c *client.Config) {
				dial := c.Dial
				c.Endpoints = []string{nodes[(leader+1)%len(nodes)].Address}
				c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if dials.Add(1); address == nodes[leader].Address {
						return nil, syscall.ECONNREFUSED
					}
					return dial(ctx, address)
				}
			}))
			mustLock(t, all[i], fmt.Sprint("held/", i))
		}
		time.Sleep(time.Minute)

		dials.Store(0)
		dead := slices.Index(w.Endpoints(), nodes[leader].Address)
		for i := range nodes {
			if i != dead {
				w.Net.Cut(w.Name(i), w.Name(dead))
			}
		}
		var locks sync.WaitGroup
		for i, c := range all {
			locks.Go(func() {
				if _, err := c.Lock(t.Context(), fmt.Sprint("next/", i)); err != nil {
					t.Errorf("client %d: %v", i, err)
				}
			})
		}
		locks.Wait()
		if n := dials.Load(); n > 0 {
			t.Errorf("%d clients made %d connections", clients, n)
		}
	})
}

// TestOneGoodAddress gives a client an address that works, and a node that tells another one where nobody answers, as behind a port that
// is forwarded. An outage of a second does not cost a lock with a TTL of three.
func TestOneGoodAddress(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		var down atomic.Bool
		w.Net.Cut("a", "inside")
		c, p := w.proxied("a", func(c *client.Config) {
			dial := c.Dial
			c.TTL, c.Dial = 3*time.Second, func(ctx context.Context, address string) (net.Conn, error) {
				if down.Load() && address == w.Endpoints()[0] {
					return nil, syscall.ECONNREFUSED
				}
				return dial(ctx, address)
			}
		})
		p.set(func() {
			p.down = func(m wire.Message) []wire.Message {
				switch m := m.(type) {
				case *wire.Welcome:
					m.Nodes[0].Address = "inside:7400"
				case *wire.Nodes:
					m.Nodes[0].Address = "inside:7400"
				}
				return []wire.Message{m}
			}
		})
		l := mustLock(t, c, "a")
		for range 12 {
			down.Store(true)
			w.Net.Reset("a")
			time.Sleep(time.Second)
			down.Store(false)
			time.Sleep(20 * time.Second)
			must(t, l.Err())
		}
	})
}
