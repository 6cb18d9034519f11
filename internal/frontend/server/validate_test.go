package server_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// TestMissingFieldsAreRejected checks that a command with an unset required field fails with an
// error that names the field. The leader must also reject such a command if a node forwards it.
func TestMissingFieldsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 2)
		c := cluster.connect(1)
		ref := c.openSession(1)
		proposalsBefore := cluster.numProposals(0)
		lease := c.newAcquire(ref, 1, 0, "a")
		lease.Lease = wire.ID{7}
		for field, m := range map[string]wire.Message{
			"session": &wire.Open{ID: 50, TTL: time.Second}, "lease_ttl": lease,
			"new_lease": &wire.TakeLease{ID: 52, Name: "a", Lease: wire.ID{7}, Token: 1, TTL: time.Hour},
			"target":    &wire.Cancel{ID: 53, Request: wire.Request{Session: ref, Seq: 2}, Name: "a"},
		} {
			c.send(m)
			if f := expect[*wire.Failure](c); f.Code != wire.Invalid || !f.NoEffect ||
				!strings.HasPrefix(f.Text, field+": ") {
				t.Errorf("%s: got %+v, want Invalid with NoEffect set and the field name in the text", field, f)
			}
		}
		oldNode := cluster.connectPeer()
		oldNode.send(&wire.Forward{
			Batch:    1,
			Commands: []wire.Command{{Data: locktable.Encode(&locktable.Open{TTL: time.Second})}},
		})
		if r := expect[*wire.Forwarded](oldNode).Results[0]; r.Outcome.Code != wire.Invalid {
			t.Errorf("got %+v, want Invalid", r)
		}
		if n := cluster.numProposals(0); n != proposalsBefore {
			t.Errorf("%d invalid commands were proposed, want 0", n-proposalsBefore)
		}
	})
}

// TestValidationMatchesLockTable checks that the server rejects exactly the Acquire commands that
// the lock table rejects. Leases without a TTL, which only the server rejects, are not generated.
func TestValidationMatchesLockTable(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(ds ...time.Duration) time.Duration { return ds[r.IntN(len(ds))] }
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCluster(t, 1)
		c := cluster.connect(0)
		ref := c.openSession(1)
		table := locktable.NewTable()
		tableRef := session.Ref{ID: session.ID{1}, Index: 1}
		apply := func(index uint64, cmd locktable.Command) locktable.Code {
			applied, err := table.Apply(index, 1, locktable.Encode(cmd))
			if err != nil {
				t.Fatal(err)
			}
			return applied.Reply.Code
		}
		apply(1, &locktable.Open{ID: tableRef.ID, TTL: time.Minute})
		for i := range uint64(2000) {
			m := c.newAcquire(ref, i+1, pick(0, time.Hour, locktable.MaxWait, locktable.MaxWait+1, wire.Forever), "x")
			m.Request.Acked = i
			m.Names = [][]string{{"a"}, {"a"}, {"a", "b"}, {"a", "a"}, {}, {""}, {"\x7f"}, {"ä\u0085"}}[r.IntN(8)]
			if r.IntN(4) == 0 {
				m.Reentrant = true
			}
			m.Mode = locktypes.Mode(r.IntN(5))
			m.Limit = [...]uint32{0, 0, 0, 1, locktable.MaxSlots, locktable.MaxSlots + 1}[r.IntN(6)]
			m.Delay = pick(0, 0, locktable.MaxLockDelay, locktable.MaxLockDelay+1)
			if r.IntN(4) == 0 {
				m.Lease, m.LeaseTTL = wire.ID{byte(r.IntN(2))}, pick(1, locktable.MinLeaseTTL,
					locktable.MaxLeaseTTL, locktable.MaxLeaseTTL+1)
			}
			code := apply(i+2, &locktable.Acquire{
				Session:   tableRef,
				Seq:       i + 1,
				Acked:     i,
				Names:     m.Names,
				Mode:      m.Mode,
				Limit:     m.Limit,
				Wait:      m.Wait,
				Owner:     m.Owner,
				Reentrant: m.Reentrant,
				Delay:     m.Delay,
				LeaseID:   m.Lease,
				LeaseTTL:  m.LeaseTTL,
			})
			c.send(m)
			switch response := c.read().(type) {
			case *wire.Reply:
				if code == locktable.Invalid {
					t.Errorf("%+v: got %+v, want Invalid", m, response)
				}
			case *wire.Failure:
				if code != locktable.Invalid || response.Code != wire.Invalid ||
					strings.Contains(response.Text, "another request") {
					t.Errorf("%+v: got %+v, but the lock table returns %v", m, response, code)
				}
			}
		}
	})
}
