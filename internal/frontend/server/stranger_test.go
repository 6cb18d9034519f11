package server_test

import (
	"maps"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/lockd/locktable"
)

// TestStrangerWhoHasReadEverything: with all ids and numbers that reads, events, refusals and the audit log tell, nobody ends, renews or takes what
// belongs to another identity, though he may hold the same locks.
func TestStrangerWhoHasReadEverything(t *testing.T) {
	rules, err := access.Parse([]byte("identities:\n  owner: { credentials: " + hashOf("owner") + ", may: { hold: '' } }\n" +
		"  stranger: { credentials: " + hashOf("stranger") + ", may: { hold: '', watch: '' } }\n"))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		k := &knowledge{ids: map[wire.ID]bool{{}: true}, numbers: map[uint64]bool{}}
		audited := make(chan server.Audited, 1000)
		w := newWorld(t, 1, func(o *server.Options) {
			o.Access = func() *access.Rules { return rules }
			o.Events.Audit = func(a server.Audited) {
				select {
				case audited <- a:
				default: // by then it only tells what the stranger tries
				}
			}
		})
		w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax})) // which finds deadlocks
		owner, stranger := w.as("owner"), w.as("stranger")
		life, waits := owner.private(1), owner.private(2)
		held := map[string]uint64{"session": owner.want(owner.acquire(life, 1, 0, "session", "session/too"), wire.Granted).Token}
		lease := owner.acquire(life, 2, 0, "lease")
		lease.Lease, lease.LeaseTTL = wire.ID{9}, 24*time.Hour
		held["lease"] = owner.want(lease, wire.Granted).Token
		past := owner.want(owner.acquire(life, 3, 0, "past"), wire.Granted).Token
		owner.want(owner.release(life, 4, "past", past), wire.OK)

		own := stranger.private(3)
		held["stranger's"] = stranger.want(stranger.acquire(own, 1, 0, "stranger's"), wire.Granted).Token
		waiting, deadlock := owner.acquire(waits, 1, wire.Forever, "stranger's"), stranger.acquire(own, 2, wire.Forever, "session")
		waiting.Parent, deadlock.Parent = held["session"], held["stranger's"]
		owner.want(waiting, wire.Queued)
		k.learn(reflect.ValueOf(stranger.want(deadlock, wire.Deadlock)))

		k.read(stranger, append(slices.Collect(maps.Keys(held)), "past"))
		for _, ask := range []*wire.Watch{{Prefix: true, State: true}, {Prefix: true, Incarnation: incarnationID, Index: 1}} {
			k.watch(w.as("stranger"), ask)
		}
		for len(audited) > 0 {
			k.learn(reflect.ValueOf(<-audited))
		}
		if len(k.ids) < 5 || !k.ids[life.Public()] || !k.ids[waits.Public()] || !k.numbers[held["session"]] || !k.numbers[held["lease"]] {
			t.Fatalf("the stranger has not read everything: %v", k)
		}
		before := look(owner, held)
		k.use(stranger, held)
		token, seq := held["session"], uint64(2)
		ask := func() (uint64, wire.Request) { seq++; return stranger.next(), wire.Request{Life: own, Seq: seq} } // from his own session too
		id, r := ask()
		stranger.want(&wire.Release{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		id, r = ask()
		stranger.want(&wire.SetValue{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		id, r = ask()
		stranger.want(&wire.Nominate{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		if diff := cmp.Diff(before, look(owner, held)); diff != "" {
			t.Errorf("the stranger has changed something:\n%s", diff)
		}
		owner.want(owner.release(life, 5, "session", held["session"]), wire.OK)
		owner.want(&wire.ReleaseLease{ID: owner.next(), Name: "lease", Lease: lease.Lease, Token: held["lease"]}, wire.OK)
	})
}

// look returns all there is about some locks.
func look(c *client, held map[string]uint64) []wire.Lock {
	c.t.Helper()
	var locks []wire.Lock
	for _, name := range slices.Sorted(maps.Keys(held)) {
		c.send(&wire.Get{ID: c.next(), Name: name, Most: 99})
		locks = append(locks, next[*wire.LockReply](c).Lock)
	}
	return locks
}

// knowledge is what somebody has been told that could be of use.
type knowledge struct {
	ids     map[wire.ID]bool
	numbers map[uint64]bool
}

// learn takes every id and every number out of a message.
func (k *knowledge) learn(v reflect.Value) {
	if id, ok := reflect.TypeAssert[wire.ID](v); ok {
		k.ids[id] = true
		return
	}
	switch {
	case v.CanUint():
		k.numbers[v.Uint()] = true
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		k.learn(v.Elem())
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			k.learn(field)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			k.learn(v.Index(i))
		}
	}
}

// read asks for everything.
func (k *knowledge) read(c *client, names []string) {
	c.t.Helper()
	ask := func(m wire.Message) {
		c.send(m)
		k.learn(reflect.ValueOf(c.answer()))
	}
	ask(&wire.List{ID: c.next(), Most: 99})
	ask(&wire.List{ID: c.next(), Most: 99, Select: true})
	ask(&wire.ListSessions{ID: c.next(), Most: 99})
	ask(&wire.Top{ID: c.next(), Most: 99})
	ask(&wire.Status{ID: c.next()})
	for _, name := range names {
		ask(&wire.Get{ID: c.next(), Name: name, Most: 99, Mode: locktypes.Exclusive})
		ask(&wire.History{ID: c.next(), Name: name})
		ask(&wire.CheckTokens{ID: c.next(), Tokens: []wire.Token{{Name: name, Token: 1}}})
	}
	for id := range maps.Clone(k.ids) {
		ask(&wire.GetSession{ID: c.next(), Life: wire.Life{ID: id}})
	}
}

// watch is told all that there is to tell now.
func (k *knowledge) watch(c *client, ask *wire.Watch) {
	c.t.Helper()
	ask.ID = c.next()
	c.send(ask)
	for {
		m := c.answer()
		k.learn(reflect.ValueOf(m))
		if changed, ok := m.(*wire.Changed); ok && changed.Kind == wire.AllTold {
			return
		}
	}
}

// use tries every request that changes something, with every id as that of a session or a lease.
func (k *knowledge) use(c *client, held map[string]uint64) {
	c.t.Helper()
	needs := docgen.Rights(c.t, "../../../docs/security.md", "requests")
	for id := range k.ids {
		for index := range k.numbers {
			if index > 100 { // of the log, where sessions have been opened: it is shorter
				continue
			}
			for name, token := range held {
				for _, m := range requests(c.next(), wire.Life{ID: id, Index: index}, 99, name, token) {
					if right := needs[m.Type().String()].Right; right == "see" || right == "watch" {
						continue
					}
					c.send(m)
					switch a := c.answer().(type) {
					case *wire.Reply:
						if a.Outcome.Code == wire.OK || a.Outcome.Code == wire.Granted || a.Outcome.Code == wire.Queued {
							c.t.Errorf("%+v: %v", m, a.Outcome.Code)
						}
					case *wire.KeepAliveAnswer:
						if a.Verdict != wire.Ended {
							c.t.Errorf("%+v: %v", m, a.Verdict)
						}
					case *wire.Failure, *wire.StatusReply:
					default: // he is not told what happens to others
						c.t.Errorf("%+v: %T", m, a)
					}
				}
			}
		}
	}
}

// answer returns the next message that is no news of the leader.
func (c *client) answer() wire.Message {
	c.t.Helper()
	for {
		m := c.read()
		if m == nil {
			c.t.Fatal("the connection is over")
		}
		if _, ok := m.(*wire.Nodes); !ok {
			return m
		}
	}
}
