package locktable_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

// randomKeyUpdates returns updates of the named locks. Their conditions usually match the table.
func randomKeyUpdates(rng *rand.Rand, table *locktable.Table, names []string) (keys []locktable.KeyUpdate) {
	ttls := []time.Duration{time.Millisecond, 700 * time.Millisecond, 3 * time.Second, time.Minute, locktable.Forever}
	for _, name := range names {
		u := locktable.KeyUpdate{Name: name, Action: locktable.KeyPut}
		if v, inUse := table.Lock(name, 1); inUse && rng.IntN(20) > 0 {
			u.InUse, u.Action = true, locktable.KeyCheck
			if len(v.Holders) > 0 && (v.Holders[0].IsKey || rng.IntN(10) == 0) {
				u.Token, u.Action = v.Holders[0].Token, locktable.KeyAction(rng.IntN(4))
				u.Deadline = v.Holders[0].Until * time.Duration(rng.IntN(2))
			}
		}
		if u.Action == locktable.KeyPut || u.Action == locktable.KeyRenew {
			u.TTL, u.Value = ttls[rng.IntN(len(ttls))], make([]byte, rng.IntN(3)*100)
		}
		keys = append(keys, u)
	}
	return keys
}

// maybeGuard gives half of the commands a guard, and some of the actions that need one.
func maybeGuard(rng *rand.Rand, table *locktable.Table, cmd *locktable.UpdateKeys) *locktable.UpdateKeys {
	if rng.IntN(2) == 0 {
		return cmd
	}
	index, term := table.Index()
	cmd.Guard = locktable.KeyGuard{
		Term: max(term, 1), Revision: ^index, Margin: time.Duration(rng.IntN(3)) * time.Second, Owner: rng.Uint64N(3),
	}
	cmd.Guard.NotAfter, cmd.Received = 8, time.Duration(rng.IntN(10))
	for i := range cmd.Keys {
		u := &cmd.Keys[i]
		u.Revision = table.Key(u.Name, 0).Revision
		if u.Action == locktable.KeyCheck && u.Token != 0 {
			u.Action = locktable.KeyConfirm + locktable.KeyAction(rng.IntN(3))
		}
		if u.Action == locktable.KeyExtend {
			u.TTL = time.Second
		}
	}
	return cmd
}

// v6Command returns a command that requires cluster version 6.
func (gen *commandGen) v6Command(name string) locktable.Command {
	v, _ := gen.table().Lock(name, 1)
	if len(v.Holders) == 0 || v.Holders[0].TTL == 0 || v.Holders[0].IsKey && gen.intN(10) > 0 {
		return maybeGuard(gen.rng, gen.table(), &locktable.UpdateKeys{
			Request: gen.request(), Metadata: make([]byte, gen.intN(20)),
			Keys: randomKeyUpdates(gen.rng, gen.table(), append(gen.names(), fmt.Sprint("key", gen.intN(2)))),
		})
	}
	lease, short := v.Holders[0], time.Duration(1+gen.intN(999))*time.Millisecond
	switch gen.intN(3) {
	case 0:
		return &locktable.RenewLease{Name: name, ID: lease.Lease, Token: lease.Token, TTL: short}
	case 1:
		return &locktable.TakeLease{Name: name, ID: lease.Lease, Token: lease.Token, NewID: gen.id(), TTL: short}
	default:
		return &locktable.ReleaseLease{Name: name, ID: lease.Lease, Token: lease.Token, After: 5 * short}
	}
}

// v6Command returns a command that requires cluster version 6. An UpdateKeys may name the locks
// that a burst has left with many holds, waiters or deadlines.
func (h *history) v6Command() locktable.Command {
	switch g := h.randomGrant(); h.rng.IntN(4) {
	case 0:
		return h.shortLeaseCommand()
	case 1:
		return &locktable.ReleaseLease{
			Name: g.acquire.Names[0], ID: g.acquire.LeaseID, Token: g.token, After: h.randomSeconds(9),
		}
	}
	prefix := []string{"n", "lease/", "many/"}[h.rng.IntN(3)]
	names := numberedNames(prefix, h.rng.IntN(h.numNames), 1+h.rng.IntN(locktable.MaxNames))
	return maybeGuard(h.rng, h.table, &locktable.UpdateKeys{
		Request: h.randomRequest(h.randomSession()), Keys: randomKeyUpdates(h.rng, h.table, names),
	})
}

// keyCoverage counts the kinds of holds of recent cluster versions in rebuilt tables.
type keyCoverage map[string]int

func (c keyCoverage) add(table *locktable.Table) {
	for _, name := range table.Names("") {
		v, _ := table.Lock(name, 1)
		for _, h := range v.Holders {
			for kind, isPresent := range holdKinds(h, v.Queue) {
				if isPresent {
					c[kind]++
				}
			}
		}
	}
}

func holdKinds(h locktable.Holder, waiters int) map[string]bool {
	return map[string]bool{
		"key without a deadline": h.IsKey && h.Until == 0,
		"key with a waiter":      h.IsKey && waiters > 0,
		"key with an account":    h.IsKey && h.Account != "",
		"broken key":             h.IsKey && h.Broken != nil,
		"short lease":            !h.IsKey && h.Retained == locktable.NotEnded && h.TTL > 0 && h.TTL < time.Second,
		"retained exit code":     h.WorkEnd.OrZero().Result.HasExitCode,
		"retained liveness":      h.WorkEnd.OrZero().Liveness != 0,
	}
}

func (c keyCoverage) check(t *testing.T) {
	t.Helper()
	for kind := range holdKinds(locktable.Holder{}, 0) {
		if c[kind] == 0 {
			t.Errorf("no rebuilt table contained a %s", kind)
		}
	}
}
