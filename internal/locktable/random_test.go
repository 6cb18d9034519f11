package locktable_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// commandGen generates random commands of every kind. It uses few names, sessions and tokens, so
// that the commands interact.
type commandGen struct {
	rng      *rand.Rand
	clock    time.Duration
	sessions []session.Ref
	seqs     map[session.Ref]uint64
	table    func() *locktable.Table
	token    func() uint64
	upgraded bool // also use features of cluster version 3 and later
}

func newCommandGen(seed uint64, table func() *locktable.Table) *commandGen {
	gen := &commandGen{rng: rand.New(rand.NewPCG(seed, 1)), seqs: make(map[session.Ref]uint64), table: table}
	gen.token = func() uint64 { return table().Counter() - min(table().Counter(), gen.rng.Uint64N(12)) }
	return gen
}

func (gen *commandGen) intN(n int) int { return gen.rng.IntN(n) }

func (gen *commandGen) names() []string {
	n := 1
	if gen.intN(4) == 0 {
		n = 1 + gen.intN(4)
	}
	var names []string
	for _, i := range gen.rng.Perm(8)[:n] {
		names = append(names, fmt.Sprintf("n%d", i))
	}
	return names
}

func (gen *commandGen) id() session.ID { return session.ID{0: byte(1 + gen.intN(6))} }

func (gen *commandGen) request() locktable.Request {
	ref := gen.sessions[gen.intN(len(gen.sessions))]
	if gen.intN(8) > 0 {
		ref = gen.sessions[max(0, len(gen.sessions)-1-gen.intN(6))]
	}
	return gen.requestFor(ref)
}

func (gen *commandGen) requestFor(ref session.Ref) locktable.Request {
	if gen.intN(5) > 0 {
		gen.seqs[ref]++
	}
	req := locktable.Request{Session: ref, Seq: max(gen.seqs[ref], 1)}
	if gen.intN(2) == 0 {
		req.Acked = req.Seq - min(req.Seq, 1+gen.rng.Uint64N(6))
	}
	for range gen.intN(3) {
		req.Seen = append(req.Seen, req.Seq-min(req.Seq, gen.rng.Uint64N(8)))
	}
	return req
}

func (gen *commandGen) acquire() locktable.Command {
	a := &locktable.Acquire{
		Request: gen.request(),
		Names:   gen.names(),
		Mode:    locktable.Exclusive,
		Owner:   gen.rng.Uint64N(4),
		Wait:    locktable.Forever,
		Value:   make([]byte, gen.intN(20)),
	}
	switch gen.intN(6) {
	case 0, 1:
		a.Mode = locktable.Shared
	case 2:
		a.Mode, a.Limit = locktable.Slot, 2
	}
	switch gen.intN(3) {
	case 0:
		a.Wait = 0
	case 1:
		a.Wait = time.Duration(1+gen.intN(10)) * time.Second
	}
	a.Delay = time.Duration(max(gen.intN(10)-5, 0)) * time.Second
	a.Reentrant = len(a.Names) == 1 && gen.intN(3) == 0
	if gen.intN(4) == 0 {
		a.Reentrant, a.LeaseID, a.LeaseTTL = false, gen.id(), time.Duration(1+gen.intN(8))*time.Second
	}
	if gen.upgraded {
		a.Owner = 1 + gen.rng.Uint64N(3)
		a.Priority = uint8(max(gen.intN(6)-3, 0))
		if a.Mode == locktable.Slot {
			a.Count = uint32(gen.intN(3))
			a.Limit += uint32(gen.intN(3))
		}
		if gen.intN(3) == 0 {
			a.Parent = gen.token()
		}
		if a.LeaseTTL == 0 && gen.intN(3) == 0 {
			a.MinHold = time.Duration(1+gen.intN(20)) * time.Second
		}
	}
	return a
}

// v3Command returns a command that requires cluster version 3.
func (gen *commandGen) v3Command(name string) locktable.Command {
	switch gen.intN(8) {
	case 0, 1:
		return &locktable.Break{
			Name:   name,
			Token:  gen.token(),
			By:     "ops",
			Reason: name,
			Grace:  time.Duration(gen.intN(20)) * time.Second,
			Now:    gen.intN(4) == 0,
		}
	case 2, 3:
		return &locktable.EndBroken{Term: 1, Name: name, Token: gen.token()}
	case 4:
		return &locktable.SetSlots{Name: name, Limit: uint32(gen.intN(5))}
	case 5, 6:
		n := &locktable.Nominate{Request: gen.request(), Name: name, Token: gen.token()}
		if gen.intN(2) == 0 {
			waiter := gen.request()
			n.Successor, n.Waiter = waiter.Session.Index, waiter.Seq
		}
		return n
	default:
		req := gen.request()
		return &locktable.Ready{Request: req, Target: req.Seq - min(req.Seq, gen.rng.Uint64N(6))}
	}
}

func (gen *commandGen) command() locktable.Command {
	gen.clock += time.Duration(gen.rng.ExpFloat64() * float64(400*time.Millisecond))
	if len(gen.sessions) == 0 || gen.intN(20) == 0 {
		return &locktable.Open{ID: gen.id(), TTL: time.Duration(1+gen.intN(20)) * time.Second}
	}
	name := fmt.Sprintf("n%d", gen.intN(8))
	if gen.upgraded && gen.intN(3) == 0 {
		return gen.runCommand()
	}
	if gen.upgraded && gen.intN(6) == 0 {
		return gen.v3Command(name)
	}
	if gen.upgraded && gen.intN(6) == 0 {
		return gen.v6Command(name)
	}
	switch k := gen.intN(100); {
	case k < 50:
		return gen.acquire()
	case k < 70:
		if v, _ := gen.table().Lock(name, 1); gen.upgraded && len(v.Holders) > 0 && gen.intN(3) == 0 {
			req := gen.requestFor(v.Holders[0].Session)
			return &locktable.Release{Request: req, Name: name, Token: v.Holders[0].Token}
		}
		return &locktable.Release{Request: gen.request(), Name: name, Token: gen.token()}
	case k < 80:
		req := gen.request()
		return &locktable.Cancel{Request: req, Name: name, Target: req.Seq - min(req.Seq, gen.rng.Uint64N(6))}
	case k < 83:
		return &locktable.SetValue{
			Request: gen.request(),
			Name:    name,
			Token:   gen.token(),
			LeaseID: gen.id(),
			Value:   make([]byte, gen.intN(50)),
		}
	case k < 87:
		return &locktable.RenewLease{
			Name:  name,
			ID:    gen.id(),
			Token: gen.token(),
			TTL:   time.Duration(1+gen.intN(9)) * time.Second,
		}
	case k < 89:
		return &locktable.ReleaseLease{Name: name, ID: gen.id(), Token: gen.token()}
	case k < 92:
		return &locktable.TakeLease{
			Name:  name,
			ID:    gen.id(),
			Token: gen.token(),
			NewID: gen.id(),
			TTL:   time.Duration(1+gen.intN(9)) * time.Second,
		}
	case k < 94:
		return &locktable.Expire{Term: 1, Lives: []session.Ref{gen.request().Session, gen.request().Session}}
	case k < 95:
		return &locktable.Close{Session: gen.request().Session}
	case k < 99 || gen.intN(20) > 0:
		return &locktable.Tick{Term: 1}
	}
	return &locktable.Incarnate{Incarnation: [16]byte(gen.id()), Wait: time.Duration(gen.intN(5)-1) * time.Second}
}

// next returns the next encoded entry.
func (gen *commandGen) next() []byte {
	cmd := gen.command()
	if gen.upgraded {
		setRandomAccount(gen.rng, cmd, 40)
		setRandomOptions(gen.rng, cmd)
		setRandomJobOptions(gen.rng, cmd)
		gen.setPeriodOptions(cmd)
	}
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, gen.clock)
	return data
}

// setRandomAccount attributes most commands to an account with random quotas below maxQuota. It
// requires cluster version 4.
func setRandomAccount(rng *rand.Rand, cmd locktable.Command, maxQuota uint32) {
	if rng.IntN(3) > 0 {
		locktable.SetAccount(cmd, &locktable.Account{
			Name:     []string{"billing", "mail"}[rng.IntN(2)],
			Sessions: rng.Uint32N(maxQuota),
			Holds:    rng.Uint32N(maxQuota),
			Waits:    rng.Uint32N(maxQuota),
		})
	}
}

// TestRebuiltTableMatchesOriginal applies random commands to two tables, one of which is repeatedly
// rebuilt from its records. Both must produce the same results for every entry.
func TestRebuiltTableMatchesOriginal(t *testing.T) {
	tier.System(t)
	coverage := keyCoverage{}
	for seed := range uint64(400) {
		live, rebuilt := locktable.NewTable(), locktable.NewTable()
		store := newMemStore()
		gen := newCommandGen(seed, func() *locktable.Table { return live })
		for index := uint64(1); index <= 200; index++ {
			data := gen.next()
			switch {
			case seed%4 == 3 && index == 1:
				data, gen.upgraded = locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionJobs}), true
			case seed%4 == 3 && index == 80, seed%4%3 > 0 && index == 1+20*(seed%3):
				data, gen.upgraded = locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion}), true
			}
			want, err := live.Apply(index, 1, data)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			got, err := rebuilt.Apply(index, 1, data)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if diff := diffApplied(want, got); diff != "" {
				t.Fatalf("seed %d, entry %d (-live +rebuilt):\n%s", seed, index, diff)
			}
			for _, e := range want.Effects {
				if e.Kind == locktable.Opened {
					gen.sessions = append(gen.sessions, e.Session)
				}
			}
			checkLocks(t, live)
			store.storeChanges(t, rebuilt)
			if gen.intN(10) == 0 {
				rebuilt = store.load(t)
				coverage.add(rebuilt)
			}
			wantHash, _ := live.Hash()
			if gotHash, _ := rebuilt.Hash(); gotHash != wantHash {
				t.Fatalf("seed %d, entry %d: hash is %s, but %s after rebuilding", seed, index, wantHash, gotHash)
			}
			if live.Size() != rebuilt.Size() {
				t.Fatalf("seed %d, entry %d: size is %d, but %d after rebuilding",
					seed, index, live.Size(), rebuilt.Size())
			}
			gotUsage, wantUsage := slices.Collect(rebuilt.Accounts()), slices.Collect(live.Accounts())
			if !slices.Equal(gotUsage, wantUsage) {
				t.Fatalf("seed %d, entry %d: accounts are %v, but %v after rebuilding",
					seed, index, wantUsage, gotUsage)
			}
			gotJobs, wantJobs := slices.Collect(rebuilt.JobTable()), slices.Collect(live.JobTable())
			if !reflect.DeepEqual(gotJobs, wantJobs) && !cmp.Equal(gotJobs, wantJobs, cmpopts.EquateEmpty()) {
				t.Fatalf("seed %d, entry %d: jobs are %v, but %v after rebuilding", seed, index, wantJobs, gotJobs)
			}
			holds, waits := live.Totals()
			if h, w := rebuilt.Totals(); h != holds || w != waits {
				t.Fatalf("seed %d, entry %d: %d holds and %d waits, but %d and %d after rebuilding",
					seed, index, holds, waits, h, w)
			}
		}
		store.check(t, rebuilt)
	}
	coverage.check(t)
}

// TestRebuiltTableDefersSameWork compares a rebuilt table with the original during bursts of
// commands, which cause entries to defer work. The amount of deferred work must not depend on when
// a node restarted.
func TestRebuiltTableDefersSameWork(t *testing.T) {
	tier.System(t)
	numDeferred, numKeysDuringDeferred := 0, 0
	for seed := range uint64(6) {
		rebuilt, store := locktable.NewTable(), newMemStore()
		h := newHistory(t, seed)
		h.numNames, h.numSessions, h.bursts, h.usesOptions = 12, 200, true, true
		h.onEntry = func(data []byte, want locktable.Applied) {
			got, err := rebuilt.Apply(h.index, h.term, data)
			if err != nil {
				t.Fatal(err)
			}
			if diff := diffApplied(want, got); diff != "" {
				t.Fatalf("seed %d, entry %d (-live +rebuilt):\n%s", seed, h.index, diff)
			}
			wantHash, _ := h.table.Hash()
			if gotHash, _ := rebuilt.Hash(); gotHash != wantHash || rebuilt.Cost() != h.table.Cost() ||
				rebuilt.Size() != h.table.Size() {
				t.Fatalf("seed %d, entry %d: hash %s and cost %+v, but %s and %+v after rebuilding",
					seed, h.index, wantHash, h.table.Cost(), gotHash, rebuilt.Cost())
			}
			gotUsage, wantUsage := slices.Collect(rebuilt.Accounts()), slices.Collect(h.table.Accounts())
			if !slices.Equal(gotUsage, wantUsage) {
				t.Fatalf("seed %d, entry %d: accounts are %v, but %v after rebuilding",
					seed, h.index, wantUsage, gotUsage)
			}
			if cost := h.table.Cost(); h.table.Version() > locktable.VersionFirst &&
				cost.Steps > locktable.MaxEntrySteps {
				t.Fatalf("seed %d, entry %d: cost %+v exceeds the maximum number of steps", seed, h.index, cost)
			}
			if store.storeChanges(t, rebuilt); h.table.Work().Left {
				numDeferred++
			}
			if h.oneIn(100) {
				rebuilt = store.load(t)
			}
			if w := h.table.StrandedWaiter(); h.index%20 == 0 && w != nil {
				t.Fatalf("seed %d, entry %d: waiter %+v is grantable, but no grant is pending", seed, h.index, w)
			}
		}
		for h.index < 3000 {
			if h.table.Version() == locktable.VersionFirst && h.index >= 500*(seed%3) {
				h.apply(&locktable.Upgrade{Term: h.term, Version: locktable.MaxVersion})
			}
			switch {
			case h.table.Version() >= locktable.VersionKeys && h.oneIn(8):
				if h.apply(h.v6Command()).Reply.Code == locktable.OK && h.table.Work().Left {
					numKeysDuringDeferred++
				}
			case h.table.Version() >= locktable.VersionBreak && h.oneIn(3):
				h.apply(h.v3Command())
			default:
				h.step()
			}
		}
	}
	if numDeferred < 100 {
		t.Errorf("only %d entries deferred work, want at least 100", numDeferred)
	}
	if numKeysDuringDeferred == 0 {
		t.Error("no command of cluster version 6 succeeded while work was deferred")
	}
}

// v3Command returns a command that uses features of cluster version 3 or later.
func (h *history) v3Command() locktable.Command {
	g := h.randomGrant()
	name := g.acquire.Names[h.rng.IntN(len(g.acquire.Names))]
	switch h.rng.IntN(12) {
	case 0:
		return &locktable.Break{Name: name, Token: g.token, By: "ops", Grace: h.randomSeconds(20), Now: h.oneIn(3)}
	case 1:
		return &locktable.EndBroken{Term: h.term, Name: name, Token: g.token}
	case 2, 3:
		return &locktable.SetSlots{
			Name:  fmt.Sprint("n", h.rng.IntN(h.numNames)/3*3),
			Limit: []uint32{0, 1, 2, 3, 40, 41, 100, 500}[h.rng.IntN(8)],
		}
	case 4:
		n := &locktable.Nominate{Request: h.randomRequest(g.session), Name: name, Token: g.token}
		if h.oneIn(2) {
			ref := h.randomSession()
			n.Successor, n.Waiter = ref.Index, h.seqs[ref]-min(h.seqs[ref], h.rng.Uint64N(4))
		}
		return n
	case 5:
		return &locktable.Release{Request: h.randomRequest(g.session), Name: name, Token: g.token}
	default:
		a := h.randomAcquire()
		a.Priority = uint8(max(0, h.rng.IntN(6)-2))
		if a.Limit > 0 && h.table.Version() >= locktable.VersionServices && h.oneIn(2) {
			a.Limit = 1 + h.rng.Uint32N(2*a.Limit)
		}
		if a.Mode == locktable.Slot && a.Limit > 0 && h.oneIn(2) {
			a.Count = uint32(h.rng.IntN(int(min(a.Limit, 12))))
		}
		if h.oneIn(3) {
			a.Parent = h.randomGrant().token
		}
		if a.LeaseTTL == 0 && h.oneIn(3) {
			a.MinHold = h.randomSeconds(20)
		}
		return a
	}
}

// diffApplied returns the difference between two results. They are nearly always equal, so it
// avoids the slow cmp.Diff in that case.
func diffApplied(want, got locktable.Applied) string {
	for _, a := range []*locktable.Applied{&want, &got} { // a table that reuses a slice returns it empty
		a.Effects, a.Timings, a.Events = nilIfEmpty(a.Effects), nilIfEmpty(a.Timings), nilIfEmpty(a.Events)
	}
	if reflect.DeepEqual(want, got) {
		return ""
	}
	return cmp.Diff(want, got, cmpopts.EquateEmpty())
}

func nilIfEmpty[T any](s []T) []T {
	if len(s) == 0 {
		return nil
	}
	return s
}

// checkLocks checks that no lock has conflicting holders, and that no lock is free while its first
// waiter needs no other lock, and is not in a retry delay.
func checkLocks(t *testing.T, table *locktable.Table) {
	t.Helper()
	work := table.Work()
	_, embargo := table.Incarnation()
	for _, name := range table.Names("") {
		v, ok := table.Lock(name, 100)
		if !ok {
			t.Fatalf("lock %s is listed but does not exist", name)
		}
		for _, h := range v.Holders {
			if h.Mode == locktable.Exclusive && v.Held != 1 || (h.Mode == locktable.Slot) != (v.Limit > 0) {
				t.Fatalf("lock %s has conflicting holders: %+v", name, v.Holders)
			}
			got := table.CheckToken(name, h.Token).Validity == locktable.Valid
			if got != (h.Ended == locktable.NotEnded && h.Retained == locktable.NotEnded) {
				t.Fatalf("token %d of %s: valid = %t, but the hold is %+v", h.Token, name, got, h)
			}
		}
		// From version 3 on, SetSlots can lower the limit below the number of holders.
		if v.Limit > 0 && v.Held > int(v.Limit) && table.Version() < 3 {
			t.Fatalf("lock %s has %d holders, more than its limit", name, v.Held)
		}
		usedSlots := make(map[uint32]bool)
		for _, h := range v.Holders {
			for _, n := range h.Slots {
				if usedSlots[n] {
					t.Fatalf("slot %d of %s is held twice: %+v", n, name, v.Holders)
				}
				usedSlots[n] = true
			}
		}
		if v.Held == 0 && len(v.Waiters) > 0 && len(v.Waiters[0].Names) == 1 && !work.Left && work.Clock >= embargo &&
			!table.IsInRetryDelay(name) {
			t.Fatalf("lock %s is free, but %+v is still waiting", name, v.Waiters[0])
		}
	}
}
