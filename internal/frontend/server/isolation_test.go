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

// TestObservedIDsGrantNoAccess collects every ID and number that queries, events, rejections and
// the audit log reveal. None of them may let an identity end, renew or take over the holds of
// another identity, even though both may hold the same locks.
func TestObservedIDsGrantNoAccess(t *testing.T) {
	rules, err := access.Parse(
		[]byte("identities:\n  owner: { credentials: " + hashOf("owner") + ", may: { hold: '' } }\n" +
			"  intruder: { credentials: " + hashOf("intruder") + ", may: { hold: '', watch: '' } }\n"),
	)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		seen := &collector{ids: map[wire.ID]bool{{}: true}, numbers: map[uint64]bool{}}
		audited := make(chan server.AuditRecord, 1000)
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Access = func() *access.Rules { return rules }
			o.Events.Audit = func(a server.AuditRecord) {
				select {
				case audited <- a:
				default: // later records describe only the intruder's own attempts
				}
			}
		})
		// Deadlock detection needs a newer cluster version.
		cluster.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion}))
		owner, intruder := cluster.connectAs("owner"), cluster.connectAs("intruder")
		ref, waiterRef := owner.openPrivate(1), owner.openPrivate(2)
		held := map[string]uint64{
			"session": owner.call(owner.newAcquire(ref, 1, 0, "session", "session/too"), wire.Granted).Token,
		}
		lease := owner.newAcquire(ref, 2, 0, "lease")
		lease.Lease, lease.LeaseTTL = wire.ID{9}, 24*time.Hour
		held["lease"] = owner.call(lease, wire.Granted).Token
		released := owner.call(owner.newAcquire(ref, 3, 0, "released"), wire.Granted).Token
		owner.call(owner.newRelease(ref, 4, "released", released), wire.OK)

		intruderRef := intruder.openPrivate(3)
		held["intruder"] = intruder.call(intruder.newAcquire(intruderRef, 1, 0, "intruder"), wire.Granted).Token
		waiting, deadlock := owner.newAcquire(waiterRef, 1, wire.Forever,
			"intruder"), intruder.newAcquire(intruderRef, 2, wire.Forever, "session")
		waiting.Parent, deadlock.Parent = held["session"], held["intruder"]
		owner.call(waiting, wire.Queued)
		seen.collect(reflect.ValueOf(intruder.call(deadlock, wire.Deadlock)))

		seen.queryAll(intruder, append(slices.Collect(maps.Keys(held)), "released"))
		for _, req := range []*wire.Watch{
			{Prefix: true, State: true},
			{Prefix: true, Incarnation: incarnationID, Index: 1},
		} {
			seen.watch(cluster.connectAs("intruder"), req)
		}
		for len(audited) > 0 {
			seen.collect(reflect.ValueOf(<-audited))
		}
		if len(seen.ids) < 5 || !seen.ids[ref.Public()] || !seen.ids[waiterRef.Public()] ||
			!seen.numbers[held["session"]] || !seen.numbers[held["lease"]] {
			t.Fatalf("collected values %v lack the expected IDs and tokens", seen)
		}
		before := getLocks(owner, held)
		seen.tryAll(intruder, held)
		token, seq := held["session"], uint64(2)
		// Also try the owner's token from the intruder's own session.
		newRequest := func() (uint64, wire.Request) {
			seq++
			return intruder.nextID(), wire.Request{Session: intruderRef, Seq: seq}
		}
		id, r := newRequest()
		intruder.call(&wire.Release{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		id, r = newRequest()
		intruder.call(&wire.SetValue{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		id, r = newRequest()
		intruder.call(&wire.Nominate{ID: id, Request: r, Name: "session", Token: token}, wire.NotHeld)
		if diff := cmp.Diff(before, getLocks(owner, held)); diff != "" {
			t.Errorf("intruder changed the locks (-before +after):\n%s", diff)
		}
		owner.call(owner.newRelease(ref, 5, "session", held["session"]), wire.OK)
		owner.call(&wire.ReleaseLease{ID: owner.nextID(), Name: "lease", Lease: lease.Lease, Token: held["lease"]},
			wire.OK)
	})
}

// getLocks returns the full state of the locks that are the keys of held.
func getLocks(c *testClient, held map[string]uint64) []wire.Lock {
	c.t.Helper()
	var locks []wire.Lock
	for _, name := range slices.Sorted(maps.Keys(held)) {
		c.send(&wire.Get{ID: c.nextID(), Name: name, MaxEntries: 99})
		locks = append(locks, expect[*wire.LockReply](c).Lock)
	}
	return locks
}

// collector accumulates the IDs and numbers that a client can observe.
type collector struct {
	ids     map[wire.ID]bool
	numbers map[uint64]bool
}

// collect adds every ID and number in v.
func (seen *collector) collect(v reflect.Value) {
	if id, ok := reflect.TypeAssert[wire.ID](v); ok {
		seen.ids[id] = true
		return
	}
	switch {
	case v.CanUint():
		seen.numbers[v.Uint()] = true
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		seen.collect(v.Elem())
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			seen.collect(field)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			seen.collect(v.Index(i))
		}
	}
}

// queryAll sends every type of query and collects the responses.
func (seen *collector) queryAll(c *testClient, names []string) {
	c.t.Helper()
	query := func(m wire.Message) {
		c.send(m)
		seen.collect(reflect.ValueOf(c.readResponse()))
	}
	query(&wire.List{ID: c.nextID(), Limit: 99})
	query(&wire.List{ID: c.nextID(), Limit: 99, Select: true})
	query(&wire.ListSessions{ID: c.nextID(), Limit: 99})
	query(&wire.Top{ID: c.nextID(), Limit: 99})
	query(&wire.Status{ID: c.nextID()})
	for _, name := range names {
		query(&wire.Get{ID: c.nextID(), Name: name, MaxEntries: 99, Mode: locktypes.Exclusive})
		query(&wire.History{ID: c.nextID(), Name: name})
		query(&wire.CheckTokens{ID: c.nextID(), Tokens: []wire.Token{{Name: name, Token: 1}}})
	}
	for id := range maps.Clone(seen.ids) {
		query(&wire.GetSession{ID: c.nextID(), Session: wire.Ref{ID: id}})
	}
}

// watch starts a watch and collects its messages until it has caught up.
func (seen *collector) watch(c *testClient, req *wire.Watch) {
	c.t.Helper()
	req.ID = c.nextID()
	c.send(req)
	for {
		m := c.readResponse()
		seen.collect(reflect.ValueOf(m))
		if changed, ok := m.(*wire.Changed); ok && changed.Kind == wire.Progress {
			return
		}
	}
}

// tryAll sends every command with each collected ID as the session or lease ID, and checks that
// none succeeds.
func (seen *collector) tryAll(c *testClient, held map[string]uint64) {
	c.t.Helper()
	documented := docgen.Permissions(c.t, "../../../docs/security.md", "Requests")
	for id := range seen.ids {
		for index := range seen.numbers {
			if index > 100 { // too high to be the log index of a session in this test
				continue
			}
			for name, token := range held {
				for _, m := range requestsForHold(c.nextID(), wire.Ref{ID: id, Index: index}, 99, name, token) {
					if right := documented[m.Type().String()].Permission; right == "see" || right == "watch" {
						continue
					}
					c.send(m)
					switch a := c.readResponse().(type) {
					case *wire.Reply:
						if a.Outcome.Code == wire.OK || a.Outcome.Code == wire.Granted ||
							a.Outcome.Code == wire.Queued {
							c.t.Errorf("%+v: got %v, want a rejection", m, a.Outcome.Code)
						}
					case *wire.KeepAliveResponse:
						if a.Result != wire.Ended {
							c.t.Errorf("%+v: got %v, want Ended", m, a.Result)
						}
					case *wire.Failure, *wire.StatusReply:
					default: // events of other sessions must not be delivered
						c.t.Errorf("%+v: got unexpected %T", m, a)
					}
				}
			}
		}
	}
}

// readResponse returns the next message, skipping node list updates.
func (c *testClient) readResponse() wire.Message {
	c.t.Helper()
	for {
		m := c.read()
		if m == nil {
			c.t.Fatal("connection closed unexpectedly")
		}
		if _, ok := m.(*wire.Nodes); !ok {
			return m
		}
	}
}
