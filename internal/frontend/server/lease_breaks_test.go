package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestImmediateBreakNamesOperator checks a connected holder, and one that connects to a follower
// after the break.
func TestImmediateBreakNamesOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		h.cluster.propose(locktable.Encode(&locktable.Break{
			For:  &locktable.Account{Name: "ops"},
			Name: "b", Token: h.token, By: "ann", Reason: "stuck", Now: true,
		}))
		late := h.cluster.connect(1)
		late.send(&wire.KeepAlive{Session: h.ref, Number: 1})
		for _, c := range []*testClient{h.holder, late} {
			if r := expect[*wire.Revoked](c); r.Operator != "ann" || r.Reason != "stuck" ||
				r.OperatorAccount != "ops" {
				t.Errorf("got %+v, want a break by ann with the account ops", r)
			}
		}
	})
}

// TestBrokenLeasesAreBounded breaks one lease more than a node keeps, and renews the two oldest on
// a follower.
func TestBrokenLeasesAreBounded(t *testing.T) {
	const maxBrokenLeases = 1024
	synctest.Test(t, func(t *testing.T) {
		h := newRevocableHold(t)
		var renewals []*wire.RenewLease
		for i := range uint64(maxBrokenLeases + 1) {
			name, id := fmt.Sprint("lease/", i), wire.ID{1}
			h.cluster.propose(locktable.Encode(&locktable.Acquire{
				Session: h.ref, Seq: i + 2, Acked: i + 1,
				Names: []string{name}, Mode: locktable.Exclusive, LeaseID: id, LeaseTTL: time.Hour,
			}))
			token := h.token + 1 + i
			h.cluster.propose(locktable.Encode(&locktable.Break{Name: name, Token: token, By: "ann", Now: true}))
			renewals = append(renewals, &wire.RenewLease{Name: name, Lease: id, Token: token, TTL: time.Hour})
		}
		c := h.cluster.connect(1)
		c.call(renewals[0], wire.Gone)
		c.send(renewals[1])
		if r := expect[*wire.Revoked](c); r.Token != renewals[1].Token || r.Operator != "ann" || r.Pending {
			t.Errorf("got %+v, want the completed break of token %d", r, renewals[1].Token)
		}
	})
}

// TestBreakOfForbiddenLeaseIsHidden checks that a renewal with a guessed token does not reveal the
// break of a lock that the client may not see.
func TestBreakOfForbiddenLeaseIsHidden(t *testing.T) {
	cluster, _ := newClusterWithRules(t, withHashes(twoTeams))
	a, b := cluster.connectAs("a"), cluster.connectAs("b")
	request := a.newAcquire(a.openPrivateSession(1), 1, 0, "a/lease")
	request.Lease, request.LeaseTTL = wire.ID{9}, time.Minute
	token := a.call(request, wire.Granted).Token
	cluster.propose(locktable.Encode(&locktable.Break{Name: "a/lease", Token: token, By: "ann", Now: true}))
	expect[*wire.Revoked](a)
	// The next message must be the response, not a revocation.
	b.call(&wire.RenewLease{ID: b.nextID(), Name: "b/1", Token: token, TTL: time.Minute}, wire.Gone)
}
