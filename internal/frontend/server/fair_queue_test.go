package server_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// placeOf returns how many commands the leader was given before the first one that names a lock. The log of these tests does not keep that order.
func (w *world) placeOf(name string) int {
	return get(w, func() int {
		return slices.IndexFunc(w.nodes[0].data, func(data []byte) bool { return bytes.Contains(data, []byte(name)) })
	})
}

// beforeModest lets a client ask for a lock while the leader is stuck, and returns how many commands of others come before, once it goes on.
func (w *world) beforeModest(modest *client, life wire.Life) int {
	w.t.Helper()
	synctest.Wait()
	opened := get(w, func() int { return len(w.entries) })
	modest.send(modest.acquire(life, 1, 0, "modest"))
	synctest.Wait()
	w.set(func() { w.nodes[0].stuck = false })
	if o := modest.reply(); o.Code != wire.Granted {
		w.t.Errorf("%+v", o)
	}
	return w.placeOf("modest") - opened
}

// One connection with very much under way makes others wait for a little of it, on the leader and on another node.
func TestConnectionsTakeTurns(t *testing.T) {
	for place := range 2 {
		t.Run(fmt.Sprintf("node %d", place+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 2)
				greedy, modest := w.connect(place), w.connect(place)
				life, other := greedy.open(1), modest.open(2)
				w.set(func() { w.nodes[0].stuck = true })
				const asked = 1000
				for i := range uint64(asked) {
					m := greedy.acquire(life, i+1, 0, fmt.Sprint("greedy", i))
					m.Value = make([]byte, 60<<10)
					greedy.send(m)
				}
				if at := w.beforeModest(modest, other); at < 0 || at > asked/5 {
					t.Errorf("%d of %d commands of the other connection came before", at, asked)
				}
				for range asked {
					if r := next[*wire.Reply](greedy); r.Outcome.Code != wire.Granted {
						t.Fatalf("%+v", r)
					}
				}
			})
		})
	}
}

// However many connections an identity has, another one waits for a little of what all of them ask for.
func TestIdentitiesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := limited(t, "identities: { greedy: { credentials: ['"+hashOf("greedy")+"'], may: { hold: g } } }\nanonymous: { may: { hold: m } }")
		const connections, each = 20, 50
		modest := w.connect(0)
		other := modest.openPrivately(99)
		var greedy []*client
		var lives []wire.Life
		for i := range byte(connections) {
			greedy = append(greedy, w.asOn(0, "greedy"))
			lives = append(lives, greedy[i].openPrivately(i+1))
		}
		w.set(func() { w.nodes[0].stuck = true })
		for i, c := range greedy {
			for n := range uint64(each) {
				m := c.acquire(lives[i], n+1, 0, fmt.Sprint("greedy", i, "/", n))
				m.Value = make([]byte, 60<<10)
				c.send(m)
			}
		}
		// 2 MiB are under way, and the turn of who waits comes at once.
		if at := w.beforeModest(modest, other); at < 0 || at > 40 {
			t.Errorf("%d of %d commands of the other identity came before", at, connections*each)
		}
	})
}

// What waits for its turn is answered when there is no leader, and when the node stops.
func TestTurnsThatDoNotCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c := w.connect(1)
		life := c.open(1)
		w.lead(-1)
		ask := func(first uint64) {
			for i := range uint64(200) {
				m := c.acquire(life, first+i, 0, fmt.Sprint("a", i))
				m.Value = make([]byte, 60<<10)
				c.send(m)
			}
		}
		ask(1)
		began := time.Now()
		for range 200 {
			if f := next[*wire.Failure](c); f.Code != wire.NoLeader || !f.Known {
				t.Fatalf("%+v", f)
			}
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the last one was answered after %v", took)
		}
		ask(201)
		synctest.Wait()
		go func() { _ = w.nodes[1].end() }()
		for c.read() != nil { // until the connection is over
		}
	})
}
