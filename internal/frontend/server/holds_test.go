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
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// partialWorld returns two nodes. The identity "a" has all rights, and "b" has them only on tmp/.
func partialWorld(t *testing.T, with ...func(*server.Options)) *world {
	t.Helper()
	rules, err := access.Parse([]byte(teams(`identities:
  a: { credentials: [%a], may: [{ hold: "", break: "" }] }
  b: { credentials: [%b], may: [{ hold: tmp/, break: tmp/, watch: tmp/, see: public/ }] }`)))
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, 2, append(with, func(o *server.Options) { o.Access = func() *access.Rules { return rules } })...)
	w.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}))
	return w
}

// leaseAll acquires a lease that reuses the session ID, as the requests helper expects.
func (c *client) leaseAll(life wire.Life, seq uint64, names ...string) uint64 {
	c.t.Helper()
	m := c.acquire(life, seq, 0, names...)
	m.Lease, m.LeaseTTL = life.ID, time.Hour
	return c.want(m, wire.Granted).Token
}

// TestEveryRequestOnAPartlyForbiddenHold sends each request type of the protocol for the allowed
// name of a hold that also has a forbidden name. A new request type fails until it is listed here.
func TestEveryRequestOnAPartlyForbiddenHold(t *testing.T) {
	rejected := map[string]bool{
		"Break": true, "TakeLease": true, "RenewLease": true, "SetValue": true, "Nominate": true,
		// These affect only the names in the request, or the caller's session.
		"Open": false, "Acquire": false, "SetSlots": false, "Ready": false,
		// The secret ID authorizes these.
		"Close": false, "Release": false, "Cancel": false, "ReleaseLease": false,
		// These omit the forbidden name, or need the right on all locks or on another prefix.
		"Get": false, "History": false, "CheckTokens": false, "Watch": false, "Status": false,
		"List": true, "GetSession": true, "ListSessions": true, "Top": true,
	}
	for n := range 256 {
		kind := wire.Type(n)
		if !(&wire.Unknown{Kind: kind}).IsRequest() || strings.HasPrefix(kind.String(), "type ") {
			continue
		}
		want, decided := rejected[kind.String()]
		i := slices.IndexFunc(asked(0), func(m wire.Message) bool { return m.Type().String() == kind.String() })
		if !decided || i < 0 {
			t.Errorf("request type %v has no access decision", kind)
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			w := partialWorld(t)
			a, b := w.as("a"), w.as("b")
			life := a.private(1)
			token := a.leaseAll(life, 1, "tmp/x", "billing/ledger")
			b.send(requests(b.next(), life, 2, "tmp/x", token)[i])
			response := b.answer()
			f, failed := response.(*wire.Failure)
			if got := failed && f.Code == wire.Forbidden; got != want {
				t.Errorf("%v: rejected is %v, want %v: %+v", kind, got, want, response)
			}
			if frame, err := wire.Append(nil, response); err != nil || strings.Contains(string(frame), "billing") {
				t.Errorf("%v: the response reveals the forbidden name: %+v, %v", kind, response, err)
			}
		})
	}
}

func TestLeaseIDNeedsBreakOnAllNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := partialWorld(t)
		a, b := w.as("a"), w.as("b")
		life := a.private(1)
		a.leaseAll(life, 1, "tmp/mixed", "public/x")
		a.leaseAll(life, 2, "tmp/own", "tmp/other")
		for name, want := range map[string]wire.ID{"tmp/mixed": life.ID.Fingerprint(), "tmp/own": life.ID} {
			b.send(&wire.Get{ID: b.next(), Name: name, Most: 1})
			if got := next[*wire.LockReply](b).Lock.Holders[0].Lease; got != want {
				t.Errorf("%s: lease ID %v, want %v", name, got, want)
			}
		}
	})
}

func TestLaggingFollowerChecksAllNames(t *testing.T) {
	for other, want := range map[string]wire.Code{"billing/ledger": wire.Forbidden, "tmp/y": wire.OK} {
		synctest.Test(t, func(t *testing.T) {
			w := partialWorld(t)
			a, b := w.as("a"), w.asOn(1, "b")
			w.set(func() { w.nodes[1].held = true })
			token := a.leaseAll(a.private(1), 1, "tmp/x", other)
			b.send(&wire.Break{ID: b.next(), Name: "tmp/x", Token: token, Now: true})
			time.Sleep(100 * time.Millisecond)
			w.set(func() { w.nodes[1].held = false })
			var got wire.Code
			switch m := b.answer().(type) {
			case *wire.Failure:
				got = m.Code
			case *wire.Reply:
				got = m.Outcome.Code
			}
			if got != want {
				t.Errorf("break of tmp/x and %s: %v, want %v", other, got, want)
			}
		})
	}
}

// TestFutureTokenIsNotForwarded covers a guessed token, which could be granted between the check
// and the moment at which the command is applied.
func TestFutureTokenIsNotForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := partialWorld(t)
		a, b := w.as("a"), w.as("b")
		token := a.leaseAll(a.private(1), 1, "tmp/x")
		entries := func() int { return get(w, func() int { return len(w.entries) }) }
		before := entries()
		if got := b.want(&wire.Break{ID: b.next(), Name: "tmp/x", Token: token + 1}, wire.Gone).Token; got != token {
			t.Errorf("newest holder %d, want %d", got, token)
		}
		if n := entries() - before; n != 0 {
			t.Errorf("%d commands reached the log", n)
		}
	})
}

func TestAuditHasAllNamesAndOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		records := map[string]server.Audited{}
		w := partialWorld(t, func(o *server.Options) {
			o.Events.Audit = func(a server.Audited) {
				mu.Lock()
				defer mu.Unlock()
				records[a.Type.String()+" "+a.Code.String()] = server.Audited{
					Name: a.Name, Names: a.Names, Token: a.Token, Options: a.Options,
				}
			}
		})
		a, b, waiter := w.as("a"), w.as("b"), w.as("a")
		names, life := []string{"billing/ledger", "tmp/x"}, waiter.private(2)
		token := a.leaseAll(a.private(1), 1, names...)
		m := waiter.acquire(life, 1, wire.Forever, names...)
		m.Lease, m.LeaseTTL, m.Priority = wire.ID{9}, time.Minute, 7
		waiter.want(m, wire.Queued)
		b.send(&wire.Break{ID: b.next(), Name: "tmp/x", Token: token, Grace: time.Second, By: "bob", Reason: "stuck"})
		b.failure()
		operator := w.as("a")
		operator.want(&wire.Break{ID: operator.next(), Name: "tmp/x", Token: token, Now: true}, wire.OK)
		synctest.Wait()

		mu.Lock()
		defer mu.Unlock()
		for key, want := range map[string]server.Audited{
			"Acquire queued": {Name: names[0], Options: server.AuditOptions{
				Session: life.Index, Mode: "exclusive", Priority: 7, Lease: true, TTL: 60_000, Wait: -1,
			}},
			"Acquire granted": {Name: names[0], Token: token + 1, Options: server.AuditOptions{
				Session: life.Index, Mode: "exclusive", Lease: true,
			}},
			"Break forbidden": {Name: "tmp/x", Token: token, Options: server.AuditOptions{
				Grace: 1000, By: "bob", BreakReason: "stuck",
			}},
			"Break ok": {Name: "tmp/x", Token: token, Options: server.AuditOptions{Now: true}},
		} {
			want.Names = names
			if diff := cmp.Diff(want, records[key]); diff != "" {
				t.Errorf("%s (-want +got):\n%s", key, diff)
			}
		}
	})
}

func TestGetFindsALeaseBeyondTheHolderLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := partialWorld(t)
		a := w.as("a")
		var token uint64
		for id := range byte(3) {
			m := a.acquire(a.private(id+1), 1, 0, "x")
			m.Mode, m.Lease, m.LeaseTTL = locktypes.Shared, wire.ID{id + 1}, time.Hour
			token = a.want(m, wire.Granted).Token
		}
		for id, want := range map[wire.ID][]uint64{{3}: {token}, {4}: nil} {
			a.send(&wire.Get{ID: a.next(), Name: "x", Most: 1, Lease: id})
			var got []uint64
			for _, h := range next[*wire.LockReply](a).Lock.Holders {
				got = append(got, h.Token)
			}
			if !slices.Equal(got, want) {
				t.Errorf("lease %v: tokens %d, want %d", id, got, want)
			}
		}
	})
}

func TestLeaseLookupOutlastsLeaderWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := partialWorld(t)
		a := w.as("a")
		life := a.private(1)
		w.set(func() { w.nodes[1].held = true })
		token := a.leaseAll(life, 1, "x")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if leases, err := w.nodes[1].front.Leases(ctx, "x", life.ID); err == nil {
			t.Errorf("a lagging node returned %+v", leases)
		}
		time.AfterFunc(5*time.Second, func() { w.set(func() { w.nodes[1].held = false }) })
		leases, err := w.nodes[1].front.Leases(t.Context(), "x", life.ID)
		if err != nil || len(leases) != 1 || leases[0].Token != token {
			t.Errorf("leases %+v, %v; want token %d", leases, err, token)
		}
	})
}

func TestAuditOfDeniedReadIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := make(chan server.Audited, 1)
		w := partialWorld(t, func(o *server.Options) { o.Events.Audit = func(a server.Audited) { records <- a } })
		b := w.as("b")
		tokens := slices.Repeat([]wire.Token{{Name: "tmp/x", Token: 1}}, wire.TokensMax)
		tokens[len(tokens)-1].Name = "billing/ledger"
		b.send(&wire.CheckTokens{ID: b.next(), Tokens: tokens})
		b.failure()
		if a := <-records; len(a.Names) != locktable.NamesMax || !strings.Contains(a.Text, "billing/ledger") {
			t.Errorf("%d names, reason %q", len(a.Names), a.Text)
		}
	})
}
