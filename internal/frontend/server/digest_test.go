package server_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// took returns the batches of KeepAlives that the first node took as leader.
func (w *world) took() [][]session.KeepAlive {
	return get(w, func() [][]session.KeepAlive { return w.nodes[0].took })
}

// Only KeepAlives of a batch are answered by its answer: a later one of the same session, which came while the batch was on its way,
// is sent and answered on its own.
func TestS4AnswerNamesItsKeepAlive(t *testing.T) {
	for place := range 2 {
		t.Run(fmt.Sprintf("node %d", place+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 2)
				c := w.connect(place)
				life := c.open(1)
				w.set(func() { w.nodes[0].mute = true })
				c.send(&wire.KeepAlive{Life: life, Number: 1})
				synctest.Wait()
				c.send(&wire.KeepAlive{Life: life, Number: 2})
				synctest.Wait()
				first := w.took()
				if len(first) != 1 || len(first[0]) != 1 || first[0][0].Number != 1 {
					t.Fatalf("the leader took %+v", first)
				}
				w.nodes[0].answer(first[0])
				if a := next[*wire.KeepAliveAnswer](c); a.Number != 1 || a.Verdict != wire.Renewed {
					t.Errorf("%+v", a)
				}
				c.quiet(500 * time.Millisecond)
				all := w.took()
				if len(all) != 2 || len(all[1]) != 1 || all[1][0].Number != 2 {
					t.Fatalf("the leader took %+v", all)
				}
				wrong := all[1][0]
				wrong.Number = 3 // which was never sent
				w.nodes[0].answer([]session.KeepAlive{wrong, all[1][0]})
				if a := next[*wire.KeepAliveAnswer](c); a.Number != 2 {
					t.Errorf("%+v", a)
				}
				w.nodes[0].answer(all[1]) // once more
				c.quiet(500 * time.Millisecond)
			})
		})
	}
}

// The first KeepAlive goes at once, those of the next 100 ms together, of each session the newest. What their ages are is not told: the clock
// that says so may have leapt.
func TestDigests(t *testing.T) {
	for place := range 2 {
		t.Run(fmt.Sprintf("node %d", place+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var sizes []int
				w := newWorld(t, 2, func(o *server.Options) { o.Events.KeepAlives = func(n int) { sizes = append(sizes, n) } })
				c := w.connect(place)
				var lives []wire.Life
				for i := range 50 {
					lives = append(lives, c.open(byte(i+1)))
				}
				for number := range uint64(2) {
					for _, life := range lives {
						c.send(&wire.KeepAlive{Life: life, Number: number + 1, Age: 30 * time.Millisecond})
						time.Sleep(time.Millisecond / 2)
					}
				}
				answered := map[wire.Life]uint64{}
				for range 51 {
					a := next[*wire.KeepAliveAnswer](c)
					answered[a.Life] = a.Number
					if want := time.Duration(a.Number-1) * 100 * time.Millisecond; a.Cycle != want { // advice only for the batch of 50
						t.Errorf("the answer to KeepAlive %d advises a cycle of %v, want %v", a.Number, a.Cycle, want)
					}
				}
				c.quiet(time.Second)
				if fmt.Sprint(sizes) != "[1 50]" {
					t.Errorf("batches of %v", sizes)
				}
				for _, life := range lives {
					if answered[life] != 2 {
						t.Errorf("%v: the answer names %d", life, answered[life])
					}
				}
				for _, ka := range w.took()[1] {
					if ka.Age != 0 {
						t.Errorf("age %v", ka.Age)
					}
				}
			})
		})
	}
}

// Nodes send at the same moments, whenever the KeepAlives of their clients arrive.
func TestNodesSendKeepAlivesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 3
		var mu sync.Mutex // guards sent
		sent := map[time.Duration]int{}
		began := time.Now()
		w := newWorld(t, nodes, func(o *server.Options) {
			o.Events.KeepAlives = func(int) {
				mu.Lock()
				defer mu.Unlock()
				sent[time.Since(began)]++
			}
		})
		send := make([]func(number uint64), nodes)
		for place := range send {
			c := w.connect(place)
			life := c.open(byte(place + 1))
			send[place] = func(number uint64) { c.send(&wire.KeepAlive{Life: life, Number: number}) }
		}
		for number := range uint64(50) { // for a second
			for _, f := range send {
				f(number + 1)
				time.Sleep(7 * time.Millisecond)
			}
		}
		together := 0
		for _, n := range sent {
			if n == nodes {
				together++
			}
		}
		if together < 9 {
			t.Errorf("%d nodes sent at %v", nodes, sent)
		}
	})
}

// Without a leader KeepAlives wait, and the newest of each session goes to the next one.
func TestKeepAlivesWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c := w.connect(1)
		life := c.open(1)
		w.lead(-1)
		c.send(&wire.KeepAlive{Life: life, Number: 1})
		time.Sleep(300 * time.Millisecond)
		c.send(&wire.KeepAlive{Life: life, Number: 2})
		time.Sleep(300 * time.Millisecond)
		w.lead(0)
		if a := next[*wire.KeepAliveAnswer](c); a.Number != 2 {
			t.Errorf("%+v", a)
		}
		c.quiet(time.Second)
		if took := w.took(); len(took) != 1 || len(took[0]) != 1 {
			t.Errorf("%+v", took)
		}
	})
}

// A client with a session hears when no round is confirmed for a second, again while that is so, and no more when it is over.
func TestNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c, without := w.connect(1), w.connect(1)
		life := c.open(1)
		w.set(func() { w.nodes[0].mute = true })
		began := time.Now()
		c.send(&wire.KeepAlive{Life: life, Number: 1})
		for i := range 2 {
			m := next[*wire.NoQuorum](c)
			if took := time.Since(began); took != time.Duration(i+1)*time.Second || m.Since != took {
				t.Errorf("told after %v: %+v", took, m)
			}
		}
		w.set(func() { w.nodes[0].mute = false })
		c.send(&wire.KeepAlive{Life: life, Number: 2})
		next[*wire.KeepAliveAnswer](c)
		c.quiet(3 * time.Second)
		without.quiet(time.Second)
	})
}

// Sessions are reported when their client closes the connection, behind the KeepAlives that came over it.
func TestDisconnectedComesBehindTheDigest(t *testing.T) {
	for place := range 2 {
		t.Run(fmt.Sprintf("node %d", place+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 2)
				c, other := w.connect(place), w.connect(place)
				plain := c.open(1)
				graced := c.openWith(2, 10*time.Second, 2*time.Second)
				other.send(&wire.KeepAlive{Life: other.open(3), Number: 1}) // the leading edge
				next[*wire.KeepAliveAnswer](other)
				c.send(&wire.KeepAlive{Life: graced, Number: 1})
				synctest.Wait()
				if err := c.conn.Close(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if p := get(w, func() int { return len(w.nodes[0].parted) }); p != 0 {
					t.Error("the report came before the KeepAlive")
				}
				time.Sleep(time.Second)
				took, parted := w.took(), get(w, func() [][]session.Life { return w.nodes[0].parted })
				if len(took) != 2 || took[1][0].Life.Index != graced.Index {
					t.Errorf("took %+v", took)
				}
				if len(parted) != 1 || len(parted[0]) != 2 || !slices.Contains(parted[0], plain) || !slices.Contains(parted[0], graced) {
					t.Errorf("parted %+v", parted)
				}
			})
		})
	}
}

// When the node closes it, only those with a grace are: the client needs its time to find another node.
func TestNodeThatStopsReportsNoWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c := w.connect(1)
		c.open(1)
		graced := c.openWith(2, 10*time.Second, 2*time.Second)
		if err := w.nodes[1].front.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if p := get(w, func() [][]session.Life { return w.nodes[0].parted }); len(p) != 1 || len(p[0]) != 1 || p[0][0] != graced {
			t.Errorf("parted %+v", p)
		}
	})
}

// Who has another connection to the same node is still there.
func TestOneOfTwoConnectionsIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		first, second := w.connect(1), w.connect(1)
		life := first.open(1)
		second.send(&wire.KeepAlive{Life: life, Number: 1})
		next[*wire.KeepAliveAnswer](second)
		for closed, c := range []*client{first, second} {
			if p := get(w, func() [][]session.Life { return w.nodes[0].parted }); len(p) != 0 {
				t.Errorf("parted %+v when %d of 2 had closed", p, closed)
			}
			_ = c.conn.Close()
			time.Sleep(time.Second)
		}
		if p := get(w, func() [][]session.Life { return w.nodes[0].parted }); len(p) != 1 || len(p[0]) != 1 || p[0][0] != life {
			t.Errorf("parted %+v", p)
		}
	})
}

// A session that was seen again before its report went out is not reported.
func TestReconnectedIsNotDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c, again := w.connect(1), w.connect(1)
		life := c.openWith(1, 10*time.Second, 2*time.Second)
		c.send(&wire.KeepAlive{Life: life, Number: 1})
		next[*wire.KeepAliveAnswer](c)
		if err := c.conn.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		again.send(&wire.KeepAlive{Life: life, Number: 2})
		next[*wire.KeepAliveAnswer](again)
		time.Sleep(time.Second)
		if p := get(w, func() [][]session.Life { return w.nodes[0].parted }); len(p) != 0 {
			t.Errorf("parted %+v", p)
		}
	})
}
