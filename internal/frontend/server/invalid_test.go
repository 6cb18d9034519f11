package server_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// What clients forget to fill in is refused before it does harm: a session id that two of them would share, a lease that is none. Each answer
// names the field. Nodes of older builds send such commands on; the leader refuses them too.
func TestForgottenFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		c := w.connect(1)
		life := c.open(1)
		before := w.proposed(0)
		lease := c.acquire(life, 1, 0, "a")
		lease.Lease = wire.ID{7}
		for field, m := range map[string]wire.Message{
			"session": &wire.Open{ID: 50, TTL: time.Second}, "lease_ttl": lease,
			"new_lease": &wire.TakeLease{ID: 52, Name: "a", Lease: wire.ID{7}, Token: 1, TTL: time.Hour},
			"target":    &wire.Cancel{ID: 53, Request: wire.Request{Life: life, Seq: 2}, Name: "a"},
		} {
			c.send(m)
			if f := next[*wire.Failure](c); f.Code != wire.Invalid || !f.Known || !strings.HasPrefix(f.Text, field+": ") {
				t.Errorf("%s: %+v", field, f)
			}
		}
		old := w.asNode()
		old.send(&wire.Forward{Batch: 1, Commands: []wire.Command{{Data: locktable.Encode(&locktable.Open{TTL: time.Second})}}})
		if r := next[*wire.Forwarded](old).Results[0]; r.Outcome.Code != wire.Invalid {
			t.Errorf("%+v", r)
		}
		if n := w.proposed(0); n != before {
			t.Errorf("%d of them came into the log", n-before)
		}
	})
}

// A node refuses what the lock table would, and nothing else, but for leases without a TTL.
func TestRulesAreThoseOfTheTable(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(ds ...time.Duration) time.Duration { return ds[r.IntN(len(ds))] }
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		c := w.connect(0)
		life := c.open(1)
		twin := locktable.NewTable()
		clients := session.Life{ID: session.ID{1}, Index: 1}
		apply := func(index uint64, cmd locktable.Command) locktable.Code {
			done, err := twin.Apply(index, 1, locktable.Encode(cmd))
			if err != nil {
				t.Fatal(err)
			}
			return done.Reply.Code
		}
		apply(1, &locktable.Open{ID: clients.ID, TTL: time.Minute})
		for i := range uint64(2000) {
			m := c.acquire(life, i+1, pick(0, time.Hour, locktable.WaitMax, locktable.WaitMax+1, wire.Forever), "x")
			m.Request.Acked = i
			if m.Names = [][]string{{"a"}, {"a"}, {"a", "b"}, {"a", "a"}, {}, {""}, {"\x7f"}, {"ä\u0085"}}[r.IntN(8)]; r.IntN(4) == 0 {
				m.Reentrant = true
			}
			m.Mode, m.Limit = locktypes.Mode(r.IntN(5)), [...]uint32{0, 0, 0, 1, locktable.SlotsMax, locktable.SlotsMax + 1}[r.IntN(6)]
			m.Delay = pick(0, 0, locktable.DelayMax, locktable.DelayMax+1)
			if r.IntN(4) == 0 {
				m.Lease, m.LeaseTTL = wire.ID{byte(r.IntN(2))}, pick(1, locktable.LeaseMin, locktable.LeaseMax, locktable.LeaseMax+1)
			}
			code := apply(i+2, &locktable.Acquire{
				Request: locktable.Request{Session: clients, Seq: i + 1, Acked: i}, Names: m.Names, Mode: m.Mode, Limit: m.Limit,
				Wait: m.Wait, Owner: m.Owner, Reentrant: m.Reentrant, Delay: m.Delay, LeaseID: m.Lease, LeaseTTL: m.LeaseTTL,
			})
			c.send(m)
			switch answer := c.read().(type) {
			case *wire.Reply:
				if code == locktable.Invalid {
					t.Errorf("%+v is answered %+v", m, answer)
				}
			case *wire.Failure:
				if code != locktable.Invalid || answer.Code != wire.Invalid || strings.Contains(answer.Text, "another request") {
					t.Errorf("%+v is answered %+v, the table says %v", m, answer, code)
				}
			}
		}
	})
}
