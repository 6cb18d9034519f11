package server_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// newRestrictedCluster returns a two-node cluster. The identity "a" may hold and break all locks,
// and "b" only those under tmp/.
func newRestrictedCluster(t *testing.T, options ...func(*server.Options)) *testCluster {
	t.Helper()
	rules, err := access.Parse([]byte(withHashes(`identities:
  a: { credentials: [%a], may: [{ hold: "", break: "" }] }
  b: { credentials: [%b], may: [{ hold: tmp/, break: tmp/, watch: tmp/, see: public/ }] }`)))
	if err != nil {
		t.Fatal(err)
	}
	options = append(options, func(o *server.Options) { o.Access = func() *access.Rules { return rules } })
	cluster := newTestCluster(t, 2, options...)
	return cluster
}

// acquireLease acquires a lease that reuses the session ID, as requestsForHold expects.
func (c *testClient) acquireLease(ref wire.Ref, seq uint64, names ...string) uint64 {
	c.t.Helper()
	m := c.newAcquire(ref, seq, 0, names...)
	m.Lease, m.LeaseTTL = ref.ID, time.Hour
	return c.call(m, wire.Granted).Token
}

// TestEveryRequestOnPartlyForbiddenHold creates a hold of two locks, of which the sender may access
// only one. It sends each request type of the protocol, naming only the allowed lock, and checks
// which requests are rejected. A new request type fails the test until it is added to the table.
func TestEveryRequestOnPartlyForbiddenHold(t *testing.T) {
	wantRejected := map[string]bool{
		"Break": true, "TakeLease": true, "RenewLease": true, "SetValue": true, "Nominate": true,
		// These requests affect only the locks that they name, or the caller's session.
		"Open": false, "Acquire": false, "SetSlots": false, "Ready": false, "UpdateKeys": false, "ForgetJob": false,
		"SetPool": false,
		// The secret session or lease ID authorizes these requests.
		"Close": false, "Release": false, "Cancel": false, "ReleaseLease": false, "CloseOnDisconnect": false,
		// Queries are allowed if their response omits the forbidden lock. They are rejected if they
		// need permission for all locks or for another prefix.
		"Get": false, "History": false, "CheckTokens": false, "Watch": false, "Status": false, "ReadKey": false,
		"List": true, "GetSession": true, "ListSessions": true, "Top": true, "CheckCertificate": false,
		"ListJobs": true, "ListPools": true, "GetPool": false,
	}
	for n := range 256 {
		kind := wire.Type(n)
		if !(&wire.Unknown{Kind: kind}).IsRequest() || strings.HasPrefix(kind.String(), "type ") {
			continue
		}
		want, listed := wantRejected[kind.String()]
		i := slices.IndexFunc(sampleRequests(0), func(m wire.Message) bool {
			return m.Type().String() == kind.String()
		})
		if !listed || i < 0 {
			t.Errorf("request type %v is missing from this test's table or from sampleRequests", kind)
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			cluster := newRestrictedCluster(t)
			a, b := cluster.connectAs("a"), cluster.connectAs("b")
			ref := a.openPrivateSession(1)
			token := a.acquireLease(ref, 1, "tmp/x", "billing/ledger")
			b.send(requestsForHold(b.nextID(), ref, 2, "tmp/x", token)[i])
			response := b.readResponse()
			f, failed := response.(*wire.Failure)
			if got := failed && f.Code == wire.Forbidden; got != want {
				t.Errorf("%v: got rejected = %v, want %v; response: %+v", kind, got, want, response)
			}
			if frame, err := wire.Append(nil, response); err != nil || strings.Contains(string(frame), "billing") {
				t.Errorf("%v: the response reveals the forbidden name: %+v, %v", kind, response, err)
			}
		})
	}
}

func TestLeaseIDIsVisibleOnlyWithBreakPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newRestrictedCluster(t)
		a, b := cluster.connectAs("a"), cluster.connectAs("b")
		ref := a.openPrivateSession(1)
		a.acquireLease(ref, 1, "tmp/mixed", "public/x")
		a.acquireLease(ref, 2, "tmp/own", "tmp/other")
		for name, want := range map[string]wire.ID{"tmp/mixed": ref.ID.Fingerprint(), "tmp/own": ref.ID} {
			b.send(&wire.Get{ID: b.nextID(), Name: name, MaxEntries: 1})
			if got := expect[*wire.LockReply](b).Lock.Holders[0].Lease; got != want {
				t.Errorf("%s: got lease ID %v, want %v", name, got, want)
			}
		}
	})
}

func TestLaggingFollowerChecksAllNames(t *testing.T) {
	for secondLock, want := range map[string]wire.Code{"billing/ledger": wire.Forbidden, "tmp/y": wire.OK} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newRestrictedCluster(t)
			a, b := cluster.connectAs("a"), cluster.connectToNodeAs(1, "b")
			cluster.update(func() { cluster.nodes[1].paused = true })
			token := a.acquireLease(a.openPrivateSession(1), 1, "tmp/x", secondLock)
			b.send(&wire.Break{ID: b.nextID(), Name: "tmp/x", Token: token, Immediate: true})
			time.Sleep(100 * time.Millisecond)
			cluster.update(func() { cluster.nodes[1].paused = false })
			var got wire.Code
			switch m := b.readResponse().(type) {
			case *wire.Failure:
				got = m.Code
			case *wire.Reply:
				got = m.Outcome.Code
			}
			if got != want {
				t.Errorf("break of tmp/x and %s: got %v, want %v", secondLock, got, want)
			}
		})
	}
}

// TestFutureTokenIsNotForwarded guesses a token that has not been granted yet. The command must not
// reach the log, because the token could be granted after the access check.
func TestFutureTokenIsNotForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newRestrictedCluster(t)
		a, b := cluster.connectAs("a"), cluster.connectAs("b")
		token := a.acquireLease(a.openPrivateSession(1), 1, "tmp/x")
		entries := func() int { return withLock(cluster, func() int { return len(cluster.entries) }) }
		entriesBefore := entries()
		if got := b.call(&wire.Break{ID: b.nextID(), Name: "tmp/x", Token: token + 1}, wire.Gone).Token; got != token {
			t.Errorf("got token %d for the newest holder, want %d", got, token)
		}
		if n := entries() - entriesBefore; n != 0 {
			t.Errorf("%d commands reached the log, want 0", n)
		}
	})
}

func TestAuditHasAllNamesAndOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		records := map[string]request.AuditRecord{}
		cluster := newRestrictedCluster(t, func(o *server.Options) {
			o.Events.Audit = func(a request.AuditRecord) {
				mu.Lock()
				defer mu.Unlock()
				records[a.Type.String()+" "+a.Code.String()] = request.AuditRecord{
					Name: a.Name, Names: a.Names, Token: a.Token, Options: a.Options,
				}
			}
		})
		a, b, waiter := cluster.connectAs("a"), cluster.connectAs("b"), cluster.connectAs("a")
		names, ref := []string{"billing/ledger", "tmp/x"}, waiter.openPrivateSession(2)
		token := a.acquireLease(a.openPrivateSession(1), 1, names...)
		m := waiter.newAcquire(ref, 1, wire.Forever, names...)
		m.Lease, m.LeaseTTL, m.Priority = wire.ID{9}, time.Minute, 7
		waiter.call(m, wire.Queued)
		b.send(
			&wire.Break{
				ID:       b.nextID(),
				Name:     "tmp/x",
				Token:    token,
				Grace:    time.Second,
				Operator: "bob",
				Reason:   "stuck",
			},
		)
		b.expectFailure()
		operator := cluster.connectAs("a")
		operator.call(&wire.Break{ID: operator.nextID(), Name: "tmp/x", Token: token, Immediate: true}, wire.OK)
		synctest.Wait()

		mu.Lock()
		defer mu.Unlock()
		for key, want := range map[string]request.AuditRecord{
			"Acquire queued": {Name: names[0], Options: request.AuditOptions{
				Session: ref.Index, Mode: "exclusive", Priority: 7, Lease: true, TTL: 60_000, Wait: -1,
			}},
			"Acquire granted": {Name: names[0], Token: token + 1, Options: request.AuditOptions{
				Session: ref.Index, Mode: "exclusive", Lease: true,
			}},
			"Break forbidden": {Name: "tmp/x", Token: token, Options: request.AuditOptions{
				Grace: 1000, By: "bob", BreakReason: "stuck",
			}},
			"Break ok": {Name: "tmp/x", Token: token, Options: request.AuditOptions{Now: true}},
		} {
			want.Names = names
			if diff := cmp.Diff(want, records[key]); diff != "" {
				t.Errorf("%s (-want +got):\n%s", key, diff)
			}
		}
	})
}

func TestGetFindsLeaseBeyondHolderLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newRestrictedCluster(t)
		a := cluster.connectAs("a")
		var token uint64
		for id := range byte(3) {
			m := a.newAcquire(a.openPrivateSession(id+1), 1, 0, "x")
			m.Mode, m.Lease, m.LeaseTTL = locktypes.Shared, wire.ID{id + 1}, time.Hour
			token = a.call(m, wire.Granted).Token
		}
		for id, want := range map[wire.ID][]uint64{{3}: {token}, {4}: nil} {
			a.send(&wire.Get{ID: a.nextID(), Name: "x", MaxEntries: 1, Lease: id})
			var got []uint64
			for _, h := range expect[*wire.LockReply](a).Lock.Holders {
				got = append(got, h.Token)
			}
			if !slices.Equal(got, want) {
				t.Errorf("lease %v: got tokens %d, want %d", id, got, want)
			}
		}
	})
}

func TestLeaseLookupWaitsForLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newRestrictedCluster(t)
		a := cluster.connectAs("a")
		ref := a.openPrivateSession(1)
		cluster.update(func() { cluster.nodes[1].paused = true })
		token := a.acquireLease(ref, 1, "x")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if leases, err := cluster.nodes[1].srv.Leases(ctx, "x", ref.ID); err == nil {
			t.Errorf("lagging node returned %+v, want an error", leases)
		}
		time.AfterFunc(5*time.Second, func() { cluster.update(func() { cluster.nodes[1].paused = false }) })
		leases, err := cluster.nodes[1].srv.Leases(t.Context(), "x", ref.ID)
		if err != nil || len(leases) != 1 || leases[0].Token != token {
			t.Errorf("got leases %+v, %v; want token %d", leases, err, token)
		}
	})
}

func TestAuditOfDeniedReadIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := make(chan request.AuditRecord, 1)
		cluster := newRestrictedCluster(t, func(o *server.Options) {
			o.Events.Audit = func(a request.AuditRecord) { records <- a }
		})
		b := cluster.connectAs("b")
		tokens := slices.Repeat([]wire.Token{{Name: "tmp/x", Token: 1}}, wire.MaxTokens)
		tokens[len(tokens)-1].Name = "billing/ledger"
		b.send(&wire.CheckTokens{ID: b.nextID(), Tokens: tokens})
		b.expectFailure()
		if a := <-records; len(a.Names) != locktable.MaxNames || !strings.Contains(a.Text, "billing/ledger") {
			t.Errorf("got %d names and reason %q, want a truncated list and the forbidden name", len(a.Names), a.Text)
		}
	})
}
