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

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// chaos draws commands of every kind over few names, sessions and tokens, so that they meet.
type chaos struct {
	rng   *rand.Rand
	clock time.Duration
	lives []session.Life
	seqs  map[session.Life]uint64
	token func() uint64
	steer bool // with what needs cluster version 3
}

func newChaos(seed uint64, table func() *locktable.Table) *chaos {
	c := &chaos{rng: rand.New(rand.NewPCG(seed, 1)), seqs: make(map[session.Life]uint64)}
	c.token = func() uint64 { return table().Counter() - min(table().Counter(), c.rng.Uint64N(12)) }
	return c
}

func (c *chaos) pick(n int) int { return c.rng.IntN(n) }

func (c *chaos) names() []string {
	n := 1
	if c.pick(4) == 0 {
		n = 1 + c.pick(4)
	}
	var names []string
	for _, i := range c.rng.Perm(8)[:n] {
		names = append(names, fmt.Sprintf("n%d", i))
	}
	return names
}

func (c *chaos) id() session.ID { return session.ID{0: byte(1 + c.pick(6))} }

func (c *chaos) request() locktable.Request {
	l := c.lives[c.pick(len(c.lives))]
	if c.pick(8) > 0 {
		l = c.lives[max(0, len(c.lives)-1-c.pick(6))]
	}
	if c.pick(5) > 0 {
		c.seqs[l]++
	}
	q := locktable.Request{Session: l, Seq: max(c.seqs[l], 1)}
	if c.pick(2) == 0 {
		q.Acked = q.Seq - min(q.Seq, 1+c.rng.Uint64N(6))
	}
	for range c.pick(3) {
		q.Seen = append(q.Seen, q.Seq-min(q.Seq, c.rng.Uint64N(8)))
	}
	return q
}

func (c *chaos) acquire() locktable.Command {
	a := &locktable.Acquire{
		Request: c.request(), Names: c.names(), Mode: locktable.Exclusive, Owner: c.rng.Uint64N(4), Wait: locktable.Forever,
		Value: make([]byte, c.pick(20)),
	}
	switch c.pick(6) {
	case 0, 1:
		a.Mode = locktable.Shared
	case 2:
		a.Mode, a.Limit = locktable.Slot, 2
	}
	switch c.pick(3) {
	case 0:
		a.Wait = 0
	case 1:
		a.Wait = time.Duration(1+c.pick(10)) * time.Second
	}
	a.Delay = time.Duration(max(c.pick(10)-5, 0)) * time.Second
	a.Reentrant = len(a.Names) == 1 && c.pick(3) == 0
	if c.pick(4) == 0 {
		a.Reentrant, a.LeaseID, a.LeaseTTL = false, c.id(), time.Duration(1+c.pick(8))*time.Second
	}
	if c.steer {
		a.Owner = 1 + c.rng.Uint64N(3)
		a.Priority = uint8(max(c.pick(6)-3, 0))
		if a.Mode == locktable.Slot {
			a.Count = uint32(c.pick(3))
		}
		if c.pick(3) == 0 {
			a.Parent = c.token()
		}
		if a.LeaseTTL == 0 && c.pick(3) == 0 {
			a.MinHold = time.Duration(1+c.pick(20)) * time.Second
		}
	}
	return a
}

// steering returns one of the commands that need cluster version 3.
func (c *chaos) steering(name string) locktable.Command {
	switch c.pick(8) {
	case 0, 1:
		return &locktable.Break{
			Name: name, Token: c.token(), By: "ops", Reason: name, Grace: time.Duration(c.pick(20)) * time.Second, Now: c.pick(4) == 0,
		}
	case 2, 3:
		return &locktable.EndBroken{Term: 1, Name: name, Token: c.token()}
	case 4:
		return &locktable.SetSlots{Name: name, Limit: uint32(c.pick(5))}
	case 5, 6:
		n := &locktable.Nominate{Request: c.request(), Name: name, Token: c.token()}
		if c.pick(2) == 0 {
			of := c.request()
			n.Successor, n.Waiter = of.Session.Index, of.Seq
		}
		return n
	default:
		q := c.request()
		return &locktable.Ready{Request: q, Target: q.Seq - min(q.Seq, c.rng.Uint64N(6))}
	}
}

func (c *chaos) command() locktable.Command {
	c.clock += time.Duration(c.rng.ExpFloat64() * float64(400*time.Millisecond))
	if len(c.lives) == 0 || c.pick(20) == 0 {
		return &locktable.Open{ID: c.id(), TTL: time.Duration(1+c.pick(20)) * time.Second}
	}
	name := fmt.Sprintf("n%d", c.pick(8))
	if c.steer && c.pick(6) == 0 {
		return c.steering(name)
	}
	switch k := c.pick(100); {
	case k < 50:
		return c.acquire()
	case k < 70:
		return &locktable.Release{Request: c.request(), Name: name, Token: c.token()}
	case k < 80:
		q := c.request()
		return &locktable.Cancel{Request: q, Name: name, Target: q.Seq - min(q.Seq, c.rng.Uint64N(6))}
	case k < 83:
		return &locktable.SetValue{Request: c.request(), Name: name, Token: c.token(), LeaseID: c.id(), Value: make([]byte, c.pick(50))}
	case k < 87:
		return &locktable.RenewLease{Name: name, ID: c.id(), Token: c.token(), TTL: time.Duration(1+c.pick(9)) * time.Second}
	case k < 89:
		return &locktable.ReleaseLease{Name: name, ID: c.id(), Token: c.token()}
	case k < 92:
		return &locktable.TakeLease{Name: name, ID: c.id(), Token: c.token(), NewID: c.id(), TTL: time.Duration(1+c.pick(9)) * time.Second}
	case k < 94:
		return &locktable.Expire{Term: 1, Lives: []session.Life{c.request().Session, c.request().Session}}
	case k < 95:
		return &locktable.Close{Session: c.request().Session}
	case k < 99 || c.pick(20) > 0:
		return &locktable.Tick{Term: 1}
	}
	return &locktable.Incarnate{Incarnation: [16]byte(c.id()), Wait: time.Duration(c.pick(5)-1) * time.Second}
}

// next returns the bytes of the next entry.
func (c *chaos) next() []byte {
	cmd := c.command()
	if c.steer {
		onBehalf(c.rng, cmd, 40)
	}
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, c.clock)
	return data
}

// onBehalf lets most commands come from somebody who may have less than so much of each kind. It needs cluster version 4.
func onBehalf(rng *rand.Rand, cmd locktable.Command, most uint32) {
	if rng.IntN(3) > 0 {
		locktable.SetAccount(cmd, &locktable.Account{
			Name: []string{"billing", "mail"}[rng.IntN(2)], Sessions: rng.Uint32N(most), Holds: rng.Uint32N(most), Waits: rng.Uint32N(most),
		})
	}
}

// TestRebuiltTableGoesOnAlike runs random histories on two Tables, one of which is rebuilt from its records again and again: both
// must answer and do the same, entry by entry.
func TestRebuiltTableGoesOnAlike(t *testing.T) {
	for seed := range uint64(400) {
		live, rebuilt := locktable.NewTable(), locktable.NewTable()
		store := newStore()
		c := newChaos(seed, func() *locktable.Table { return live })
		for index := uint64(1); index <= 200; index++ {
			data := c.next()
			if seed%4 > 0 && index == 1+20*(seed%3) {
				data, c.steer = locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax}), true
			}
			want, err := live.Apply(index, 1, data)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			got, err := rebuilt.Apply(index, 1, data)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if diff := differ(want, got); diff != "" {
				t.Fatalf("seed %d, entry %d (-live +rebuilt):\n%s", seed, index, diff)
			}
			for _, e := range want.Effects {
				if e.Kind == locktable.Opened {
					c.lives = append(c.lives, e.Session)
				}
			}
			checkLocks(t, live)
			store.cut(t, rebuilt)
			if c.pick(10) == 0 {
				rebuilt = store.load(t)
			}
			wantHash, _ := live.Hash()
			if gotHash, _ := rebuilt.Hash(); gotHash != wantHash {
				t.Fatalf("seed %d, entry %d: hash %s, rebuilt %s", seed, index, wantHash, gotHash)
			}
			if live.Size() != rebuilt.Size() {
				t.Fatalf("seed %d, entry %d: %d bytes, rebuilt %d", seed, index, live.Size(), rebuilt.Size())
			}
			if got, want := slices.Collect(rebuilt.Accounts()), slices.Collect(live.Accounts()); !slices.Equal(got, want) {
				t.Fatalf("seed %d, entry %d: accounts %v, rebuilt %v", seed, index, want, got)
			}
			holds, waits := live.Totals()
			if h, w := rebuilt.Totals(); h != holds || w != waits {
				t.Fatalf("seed %d, entry %d: %d holds and %d waits, rebuilt %d and %d", seed, index, holds, waits, h, w)
			}
		}
		store.check(t, rebuilt)
	}
}

// TestRebuiltTableTakesTheSameSteps does so with crowds, where entries leave work to the next ones: how much of it must not depend on when a
// node was started.
func TestRebuiltTableTakesTheSameSteps(t *testing.T) {
	left := 0
	for seed := range uint64(6) {
		rebuilt, store := locktable.NewTable(), newStore()
		h := newHistory(t, seed)
		h.names, h.sessions, h.crowds = 12, 200, true
		h.each = func(data []byte, want locktable.Applied) {
			got, err := rebuilt.Apply(h.index, h.term, data)
			if err != nil {
				t.Fatal(err)
			}
			if diff := differ(want, got); diff != "" {
				t.Fatalf("seed %d, entry %d (-live +rebuilt):\n%s", seed, h.index, diff)
			}
			wantHash, _ := h.table.Hash()
			if gotHash, _ := rebuilt.Hash(); gotHash != wantHash || rebuilt.Cost() != h.table.Cost() || rebuilt.Size() != h.table.Size() {
				t.Fatalf("seed %d, entry %d: hash %s, %+v, rebuilt %s, %+v", seed, h.index, wantHash, h.table.Cost(), gotHash, rebuilt.Cost())
			}
			if got, want := slices.Collect(rebuilt.Accounts()), slices.Collect(h.table.Accounts()); !slices.Equal(got, want) {
				t.Fatalf("seed %d, entry %d: accounts %v, rebuilt %v", seed, h.index, want, got)
			}
			if cost := h.table.Cost(); h.table.Version() > locktable.VersionFirst && cost.Steps > locktable.EntryStepsMax {
				t.Fatalf("seed %d, entry %d: %+v", seed, h.index, cost)
			}
			if store.cut(t, rebuilt); h.table.Work().Left {
				left++
			}
			if h.one(100) {
				rebuilt = store.load(t)
			}
			if w := h.table.Forgotten(); h.index%20 == 0 && w != nil {
				t.Fatalf("seed %d, entry %d: %+v is not granted, and nothing is left to be done", seed, h.index, w)
			}
		}
		for h.index < 3000 {
			if h.table.Version() == locktable.VersionFirst && h.index >= 500*(seed%3) {
				h.apply(&locktable.Upgrade{Term: h.term, Version: locktable.VersionMax})
			}
			if h.table.Version() >= locktable.VersionSteering && h.one(3) {
				h.apply(h.steering())
			} else {
				h.step()
			}
		}
	}
	if left < 100 {
		t.Errorf("only %d entries left work to others", left)
	}
}

// steering returns something that needs cluster version 3.
func (h *history) steering() locktable.Command {
	g := h.of()
	name := g.ask.Names[h.rng.IntN(len(g.ask.Names))]
	switch h.rng.IntN(12) {
	case 0:
		return &locktable.Break{Name: name, Token: g.token, By: "ops", Grace: h.seconds(20), Now: h.one(3)}
	case 1:
		return &locktable.EndBroken{Term: h.term, Name: name, Token: g.token}
	case 2, 3:
		return &locktable.SetSlots{Name: fmt.Sprint("n", h.rng.IntN(h.names)/3*3), Limit: []uint32{0, 1, 2, 3, 40, 41, 100, 500}[h.rng.IntN(8)]}
	case 4:
		n := &locktable.Nominate{Request: h.request(g.life), Name: name, Token: g.token}
		if h.one(2) {
			l := h.life()
			n.Successor, n.Waiter = l.Index, h.seqs[l]-min(h.seqs[l], h.rng.Uint64N(4))
		}
		return n
	case 5:
		return &locktable.Release{Request: h.request(g.life), Name: name, Token: g.token}
	default:
		a := h.acquire()
		a.Priority = uint8(max(0, h.rng.IntN(6)-2))
		if a.Mode == locktable.Slot && a.Limit > 0 && h.one(2) {
			a.Count = uint32(h.rng.IntN(int(min(a.Limit, 12))))
		}
		if h.one(3) {
			a.Parent = h.of().token
		}
		if a.LeaseTTL == 0 && h.one(3) {
			a.MinHold = h.seconds(20)
		}
		return a
	}
}

// differ returns what differs. To look for that takes long, and nearly always there is nothing.
func differ(want, got locktable.Applied) string {
	if reflect.DeepEqual(want, got) {
		return ""
	}
	return cmp.Diff(want, got, cmpopts.EquateEmpty())
}

// checkLocks: no two holders that exclude each other, and no lock that is free while its first waiter wants nothing else.
func checkLocks(t *testing.T, table *locktable.Table) {
	t.Helper()
	work := table.Work()
	_, embargo := table.Incarnation()
	for _, name := range table.Names("") {
		v, ok := table.Lock(name, 100)
		if !ok {
			t.Fatalf("%s is listed and does not exist", name)
		}
		for _, h := range v.Holders {
			if h.Mode == locktable.Exclusive && v.Held != 1 || (h.Mode == locktable.Slot) != (v.Limit > 0) {
				t.Fatalf("the holders of %s: %+v", name, v.Holders)
			}
			if got := table.CheckToken(name, h.Token).Validity == locktable.Valid; got != (h.Ended == locktable.NotEnded) {
				t.Fatalf("token %d of %s is valid: %t, and its hold %s", h.Token, name, got, h.Ended)
			}
		}
		if v.Limit > 0 && v.Held > int(v.Limit) && table.Version() < 3 { // from then on the number can fall
			t.Fatalf("%s has %d holders", name, v.Held)
		}
		numbers := make(map[uint32]bool)
		for _, h := range v.Holders {
			for _, n := range h.Slots {
				if numbers[n] {
					t.Fatalf("two have slot %d of %s: %+v", n, name, v.Holders)
				}
				numbers[n] = true
			}
		}
		if v.Held == 0 && len(v.Waiters) > 0 && len(v.Waiters[0].Names) == 1 && !work.Left && work.Clock >= embargo {
			t.Fatalf("%s is free, and %+v waits", name, v.Waiters[0])
		}
	}
}
