package locktable_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/session"
)

// TestRandomPools disturbs the members of a pool with every kind of command. No item may have two
// owners, and the pool must be balanced once the faults stop. A second table, which is repeatedly
// rebuilt from its records, must produce the same results.
func TestRandomPools(t *testing.T) {
	seeds.Run(t, seeds.Count(t, 20, 10), func(t *testing.T, seed uint64) {
		env := newPoolEnv(t)
		gen := newCommandGen(seed, func() *locktable.Table { return env.table })
		gen.upgraded, gen.seqs = true, env.seqs // its commands can also use the sessions of members
		store := newMemStore()
		store.storeChanges(t, env.table)
		rebuilt := store.load(t)
		env.onEntry = func(data []byte, want locktable.Applied) {
			got, err := rebuilt.Apply(env.index, 1, data)
			if diff := diffApplied(want, got); err != nil || diff != "" {
				t.Fatalf("entry %d: %v (-live +rebuilt):\n%s", env.index, err, diff)
			}
			if gen.intN(20) == 0 {
				store.save(t, rebuilt)
				rebuilt = store.load(t)
				checkSamePools(t, env.table, rebuilt)
			} else {
				store.storeChanges(t, rebuilt)
			}
		}
		for range 500 {
			disturbPool(env, gen)
		}
		calmPool(env, gen)
		env.checkBalance()
		env.apply(&locktable.SetPool{Name: poolName, Delete: true})
		env.run(time.Minute)
		if _, ok := env.table.Lock(poolName, 1); ok || len(env.owners) > 0 {
			t.Errorf("the deleted pool remains, with the owners %v", env.owners)
		}
	})
}

func checkSamePools(t *testing.T, live, rebuilt *locktable.Table) {
	t.Helper()
	describe := func(table *locktable.Table) string {
		hash, _ := table.Hash()
		return fmt.Sprint(hash, table.Size(), table.Work(), slices.Collect(table.Pools("")),
			slices.Collect(table.Items(poolName, 0)))
	}
	if want, got := describe(live), describe(rebuilt); got != want {
		t.Fatalf("the table is %s, but %s after rebuilding", want, got)
	}
}

func (gen *commandGen) poolConfig() locktable.PoolConfig {
	config := locktable.PoolConfig{Settle: time.Duration(1+gen.intN(3)) * time.Second}
	if gen.intN(2) == 0 {
		config.Count = uint32(1 + 7*gen.intN(4))
		return config
	}
	for _, i := range gen.rng.Perm(12)[:1+gen.intN(12)] {
		config.Items = append(config.Items, fmt.Sprint(i))
	}
	return config
}

// disturbPool applies one random action.
func disturbPool(env *poolEnv, gen *commandGen) {
	env.clock += time.Duration(gen.rng.ExpFloat64() * float64(200*time.Millisecond))
	gen.clock = env.clock
	live := slices.DeleteFunc(slices.Clone(env.members), func(m *poolMember) bool {
		return m.token == 0 && len(m.shards) == 0
	})
	_, exists := env.table.Pool(poolName)
	switch k := gen.intN(100); {
	case k < 2 || (!exists && k < 50):
		env.apply(&locktable.SetPool{Name: poolName, Config: gen.poolConfig()})
	case k < 3 && gen.intN(3) == 0:
		env.apply(&locktable.SetPool{Name: poolName, Delete: true})
	case k < 15 || len(gen.sessions) == 0:
		for _, e := range env.applyData(gen.next()).Effects {
			if e.Kind == locktable.Opened {
				gen.sessions = append(gen.sessions, e.Session)
			}
		}
	case k < 25:
		env.apply(gen.outsiderCommand())
	case k < 28 || len(live) == 0:
		env.join()
	case k < 38:
		disturbMember(env, gen, live[gen.intN(len(live))])
	default:
		for _, m := range live {
			if gen.intN(3) > 0 {
				env.step(m)
			}
		}
	}
}

// outsiderCommand returns a command for the pool or an item from a session that is not a member.
func (gen *commandGen) outsiderCommand() locktable.Command {
	name := fmt.Sprint(poolName, "/", gen.intN(8))
	if v, _ := gen.table().Lock(name, 1); len(v.Holders) > 0 && gen.intN(2) == 0 {
		switch h := v.Holders[0]; {
		case slices.Contains(gen.sessions, h.Session):
			return &locktable.Release{Request: gen.requestFor(h.Session), Name: name, Token: h.Token}
		case h.Lease != (session.ID{}) && gen.intN(2) == 0:
			return &locktable.TakeLease{Name: name, ID: h.Lease, Token: h.Token, NewID: gen.id(), TTL: time.Second}
		case h.Lease != (session.ID{}):
			after := time.Duration(gen.intN(2)) * time.Second
			return &locktable.ReleaseLease{Name: name, ID: h.Lease, Token: h.Token, After: after}
		}
	}
	a, _ := gen.acquire().(*locktable.Acquire)
	a.Names = []string{name}
	if gen.intN(3) > 0 {
		a.Names, a.Mode, a.Options = []string{poolName}, locktable.Exclusive, &locktable.Options{Any: true}
		a.Limit, a.Count = 0, 0
		a.Reentrant, a.MinHold = false, 0
	}
	return a
}

func disturbMember(env *poolEnv, gen *commandGen, m *poolMember) {
	switch k := gen.intN(16); {
	case k == 0:
		env.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{m.session}})
	case k == 1:
		m.hasLeft = true
	case k == 2:
		m.isStuck = !m.isStuck
	case k == 3 && m.token != 0:
		env.apply(&locktable.Break{Name: poolName, Token: m.token, Now: true})
	case k == 6:
		m.account = &locktable.Account{Name: "limited", Holds: gen.rng.Uint32N(20)}
	case len(m.shards) == 0:
	case k < 6:
		s := m.shards[gen.intN(len(m.shards))]
		env.apply(&locktable.Break{Name: poolName + "/" + s.item, Token: s.token, Now: k == 4, Grace: time.Minute})
	default:
		env.release(m.shards[gen.intN(len(m.shards))], locktypes.Outcome(gen.intN(4)))
	}
}

// calmPool ends all faults and outside holds, and lets the members act.
func calmPool(env *poolEnv, gen *commandGen) {
	env.apply(&locktable.Expire{Term: 1, Lives: gen.sessions})
	env.apply(&locktable.SetSlots{Name: poolName})
	env.apply(&locktable.EndEmbargo{Term: 1})
	for _, m := range env.members {
		m.isStuck, m.account = false, nil
	}
	env.run(24 * time.Hour)
	for _, name := range env.table.Names("") { // such as keys, which need not expire
		if v, _ := env.table.Lock(name, 1); v.Pool.Name == "" && len(v.Holders) > 0 && v.Holders[0].IsKey {
			env.apply(&locktable.Break{Name: name, Token: v.Holders[0].Token, Now: true})
		}
	}
	if _, ok := env.table.Pool(poolName); !ok {
		env.apply(&locktable.SetPool{Name: poolName, Config: gen.poolConfig()})
	}
	env.join()
	env.run(24 * time.Hour)
}
