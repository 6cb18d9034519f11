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

func placesFor(clients int) func(*server.Options) {
	return func(o *server.Options) { o.Limits.Connections = clients }
}

// A leader whose places are all taken by clients still serves the other nodes, and through them the clients of those.
func TestClientsKeepNoNodeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 8
		w := newWorld(t, 2, placesFor(most))
		w.net.Cut("n1", "n2")
		for range most {
			w.connect(0)
		}
		for range 100 { // they say nothing
			w.dial(0)
		}
		w.net.Reset("n2") // its link to the leader has to be made anew
		synctest.Wait()   // otherwise n2 can forward a request before it detects the reset
		w.net.Heal("n1", "n2")
		c := w.connect(1)
		life := c.open(1)
		c.want(c.acquire(life, 1, 0, "a"), wire.Granted)
	})
}

// visit connects as one that will have no session.
func (w *world) visit() *client {
	w.t.Helper()
	c, h := w.dial(0), hello()
	h.Visitor = true
	c.send(h)
	next[*wire.Welcome](c)
	return c
}

// Beyond the limit a client is told so at once, so that it goes to another node. Who only looks is served. A guest takes the place of a client
// that has left.
func TestClientsBeyondTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most, guests = 3, 32
		w := newWorld(t, 1, placesFor(most))
		clients := []*client{w.connect(0), w.connect(0), w.connect(0)}
		life := clients[0].open(1)
		clients[0].want(clients[0].acquire(life, 1, 0, "a"), wire.Granted)

		operator := w.visit()
		operator.send(&wire.List{ID: operator.next(), Most: 10})
		if r := next[*wire.ListReply](operator); len(r.Locks) != 1 {
			t.Errorf("the operator sees %+v", r.Locks)
		}
		other := w.visit()
		other.send(&wire.Open{ID: other.next(), Session: wire.ID{2}, TTL: time.Second})
		if f := other.failure(); f.Code != wire.Overloaded || !f.Known || f.Text == "" {
			t.Errorf("%+v", f)
		}
		other.over(wire.Overloaded)
		late := w.visit()
		late.send(&wire.KeepAlive{Life: life, Number: 1})
		late.over(wire.Overloaded)

		time.Sleep(2 * time.Second) // until they have been seen out
		for range guests - 1 {
			w.visit()
		}
		for _, visitor := range []bool{true, false} {
			refused, h := w.dial(0), hello()
			h.Visitor = visitor
			refused.send(h)
			refused.over(wire.Overloaded)
		}

		if err := clients[2].conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		operator.open(3)
		operator.quiet(time.Minute) // it is no guest any more, who has to go when he is idle
		operator.open(4)
	})
}

// A guest that asks for nothing makes room for the next one.
func TestIdleGuestsLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, placesFor(1))
		w.connect(0)
		for range 40 {
			c := w.visit()
			began := time.Now()
			c.over(wire.TooSlow)
			if took := time.Since(began); took > 6*time.Second {
				t.Errorf("a guest that does nothing is closed after %v", took)
			}
		}
	})
}

// Of one node the newest connections count: the others may be lost without a word.
func TestNewerLinksReplaceOlderOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		links := []*client{w.asNode(), w.asNode(), w.asNode()}
		links[0].over(wire.OutOfStep)
		for _, l := range links[1:] {
			l.send(&wire.Forward{Batch: 1, Commands: []wire.Command{{}}})
			next[*wire.Forwarded](l)
		}
	})
}

// While nobody else wants a place, a Hello may take its time; when many come that say nothing, they go in the order in which they came.
func TestSilentConnectionsMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, placesFor(8))
		patient := w.dial(0)
		time.Sleep(4 * time.Second)
		patient.send(hello())
		next[*wire.Welcome](patient)
		began := time.Now()
		for range 100 {
			w.dial(0)
		}
		c := w.connect(0)
		c.open(1)
		if took := time.Since(began); took > time.Second {
			t.Errorf("behind 100 silent connections a client is served after %v", took)
		}
	})
}

// Connections that never begin with TLS take no turn from those that do.
func TestTurnsOfTLS(t *testing.T) {
	certificate := certificateOf(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, func(o *server.Options) { o.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}} })
		for range 600 {
			w.dial(0)
		}
		began := time.Now()
		for i := range 20 {
			c := w.dial(0)
			secured := tls.Client(c.conn, &tls.Config{InsecureSkipVerify: true})
			c.conn, c.in, c.out = secured, wire.NewReader(secured, wire.FrameMax), frames.NewWriter(secured)
			c.send(hello())
			next[*wire.Welcome](c)
			c.open(byte(i + 1))
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("they had to wait for %v", took)
		}
	})
}

// certificateOf borrows the certificate of a server for tests.
func certificateOf(t *testing.T) tls.Certificate {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return s.TLS.Certificates[0]
}
