package model_test

import (
	"cmp"
	"flag"
	"os"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// TestDeadlocks asks over LOCKD_HISTORIES (2,000) random histories whether a request is refused with Deadlock exactly when it would wait for ever.
// That is decided by trying all orders in which locks may be released.
func TestDeadlocks(t *testing.T) {
	if err := flag.Set("rapid.checks", cmp.Or(os.Getenv("LOCKD_HISTORIES"), "2000")); err != nil {
		t.Fatal(err)
	}
	met := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		c := newCrowd(t)
		for range 4 + roll(t, "entries", 24) {
			met[c.step(t)]++
		}
	})
	for _, outcome := range []string{"refused", "waits", "handed over", "too few slots"} {
		if met[outcome] == 0 {
			t.Errorf("no entry of any history had the outcome %q", outcome)
		}
	}
	t.Logf("entries by outcome: %v", met)
}

// crowd asks for locks, many of them under others, and releases none before all is over that was asked for under it.
type crowd struct {
	table  *locktable.Table
	index  uint64
	lives  []session.Life
	seq    uint64
	limits map[string]uint32 // 0 = read-write
	claims []*claim
}

// claim is a request that waits, or its hold.
type claim struct {
	ask   *locktable.Acquire
	index uint64
	token uint64 // 0 while it waits
}

func newCrowd(t *rapid.T) *crowd {
	c := &crowd{table: locktable.NewTable(), limits: map[string]uint32{"a": 0, "b": 0, "c": 1, "d": 2, "e": 3}}
	c.apply(t, &locktable.Upgrade{Term: 1, Version: locktable.VersionMax})
	for _, name := range []string{"c", "d", "e"} {
		c.apply(t, &locktable.SetSlots{Name: name, Limit: c.limits[name]})
	}
	for id := range byte(2) {
		reply := c.apply(t, &locktable.Open{ID: session.ID{id + 1}, TTL: session.TTLMax})
		c.lives = append(c.lives, session.Life{ID: session.ID{id + 1}, Index: reply.Index})
	}
	return c
}

func (c *crowd) apply(t *rapid.T, cmd locktable.Command) locktable.Reply {
	c.index++
	applied, err := c.table.Apply(c.index, 1, locktable.Encode(cmd))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d: %T %+v → %v", c.index, cmd, cmd, applied.Reply.Code)
	for _, e := range applied.Effects {
		if e.Kind == locktable.WaitOver {
			i := slices.IndexFunc(c.claims, func(x *claim) bool { return x.ask.Seq == e.Seq })
			c.claims[i].token = e.Reply.Token
		}
	}
	return applied.Reply
}

// step applies a drawn entry and tells what became of it.
func (c *crowd) step(t *rapid.T) string {
	held := c.now().held
	switch n := roll(t, "step", 12); {
	case n > 9:
		return c.setSlots(t)
	case n > 7 && len(held) > 0:
		return c.release(t, pick(t, "released", held))
	}
	a := &locktable.Acquire{
		Request: c.request(pick(t, "life", c.lives)), Owner: c.seq, Wait: locktable.Forever, Priority: pick(t, "priority", []uint8{0, 0, 0, 1, 2}),
		Mode:  pick(t, "mode", []locktable.Mode{locktable.Exclusive, locktable.Exclusive, locktable.Shared}),
		Names: pick(t, "names", [][]string{{"a"}, {"b"}, {"a", "b"}, {"c"}, {"d"}, {"d"}, {"e"}, {"e"}, {"d", "e"}}),
	}
	if c.limits[a.Names[0]] > 0 {
		a.Mode, a.Limit, a.Count = locktable.Slot, 4, 1+uint32(roll(t, "count", 3))
	}
	if len(held) > 0 && roll(t, "under", 4) > 0 {
		a.Parent = pick(t, "parent", held).token
	}
	if roll(t, "lease", 8) == 7 {
		a.LeaseID, a.LeaseTTL = session.ID{9, byte(c.seq), byte(c.seq >> 8)}, locktable.LeaseMax
	}
	return c.ask(t, &claim{ask: a, index: c.index + 1})
}

func (c *crowd) request(life session.Life) locktable.Request {
	c.seq++
	return locktable.Request{Session: life, Seq: c.seq, Acked: c.seq - 1}
}

func (c *crowd) ask(t *rapid.T, x *claim) string {
	reply := c.apply(t, x.ask)
	c.claims = append(c.claims, x)
	switch reply.Code { //nolint:exhaustive // there is no other outcome
	case locktable.Granted:
		x.token = reply.Token
		return "granted"
	case locktable.Queued:
		c.allGoOn(t)
		return "waits"
	case locktable.Deadlock:
		if c.now().resolves(x) {
			t.Fatalf("entry %d is refused, but would not wait for ever", c.index)
		}
		c.claims = c.claims[:len(c.claims)-1]
		return "refused"
	}
	t.Fatalf("entry %d: %v", c.index, reply.Code)
	return ""
}

// release releases a hold if nothing was asked for under it, half the time to a waiter that it names.
func (c *crowd) release(t *rapid.T, x *claim) string {
	if !c.now().free(x) {
		return "under it is more"
	}
	c.claims = slices.DeleteFunc(c.claims, func(other *claim) bool { return other == x })
	name, outcome := x.ask.Names[0], "released"
	if x.ask.LeaseTTL > 0 {
		c.apply(t, &locktable.ReleaseLease{Name: name, ID: x.ask.LeaseID, Token: x.token})
		return outcome
	}
	view, _ := c.table.Lock(name, 100)
	if x.ask.Mode == locktable.Exclusive && len(view.Waiters) > 0 && roll(t, "nominate", 2) == 1 {
		next := pick(t, "successor", view.Waiters)
		c.apply(t, &locktable.Nominate{Request: c.request(x.ask.Session), Name: name, Token: x.token, Successor: next.Session.Index, Waiter: next.Seq})
		outcome = "handed over"
	}
	c.apply(t, &locktable.Release{Request: c.request(x.ask.Session), Name: name, Token: x.token})
	c.allGoOn(t)
	return outcome
}

func (c *crowd) setSlots(t *rapid.T) string {
	name := pick(t, "slots of", []string{"c", "d", "e"})
	before := c.limits[name]
	c.limits[name] = pick(t, "limit", []uint32{max(before, 2) - 1, max(before, 2) - 1, before + 1, 4})
	if c.apply(t, &locktable.SetSlots{Name: name, Limit: c.limits[name]}).Code != locktable.Deadlock {
		c.allGoOn(t)
		return "slots set"
	}
	if now := c.now(); !slices.ContainsFunc(c.claims, func(x *claim) bool { return !now.resolves(x) }) {
		t.Fatalf("entry %d is refused, but nobody would wait for ever", c.index)
	}
	c.limits[name] = before
	return "too few slots"
}

// allGoOn fails if somebody waits for ever.
func (c *crowd) allGoOn(t *rapid.T) {
	now := c.now()
	for _, x := range c.claims {
		if !now.resolves(x) {
			t.Fatalf("after entry %d, that of entry %d waits for ever", c.index, x.index)
		}
	}
}

// moment is a state from which nobody asks for more.
type moment struct {
	*crowd
	held, waiting []*claim // the waiting in their order
}

func (c *crowd) now() moment {
	m := moment{crowd: c}
	for _, x := range c.claims {
		if x.token != 0 {
			m.held = append(m.held, x)
		} else {
			m.waiting = append(m.waiting, x)
		}
	}
	slices.SortFunc(m.waiting, func(a, b *claim) int {
		return cmp.Or(cmp.Compare(b.ask.Priority, a.ask.Priority), cmp.Compare(a.index, b.index))
	})
	return m
}

// free reports whether a hold may be released.
func (m moment) free(x *claim) bool {
	under := func(child *claim) bool { return x.token != 0 && child.ask.Parent == x.token } // nothing was asked for yet under what is granted later
	return x.ask.LeaseTTL > 0 || !slices.ContainsFunc(m.held, under) && !slices.ContainsFunc(m.waiting, under)
}

// resolves reports whether there is an order of releases after which a claim is granted.
func (m moment) resolves(goal *claim) bool {
	tried := map[string]bool{}
	var try func(m moment) bool
	try = func(m moment) bool {
		m = m.granted()
		if !slices.Contains(m.waiting, goal) {
			return true
		}
		key := m.key()
		if tried[key] {
			return false
		}
		tried[key] = true
		for i, x := range m.held {
			if m.free(x) && try(moment{m.crowd, slices.Concat(m.held[:i], m.held[i+1:]), m.waiting}) {
				return true
			}
		}
		return false
	}
	return try(m)
}

func (m moment) key() string {
	key := make([]byte, len(m.claims))
	for i, x := range m.claims {
		if slices.Contains(m.held, x) {
			key[i] = 1
		} else if slices.Contains(m.waiting, x) {
			key[i] = 2
		}
	}
	return string(key)
}

// granted grants what can be granted, the first waiters first.
func (m moment) granted() moment {
	for i := 0; i < len(m.waiting); i++ {
		x := m.waiting[i]
		if !slices.ContainsFunc(x.ask.Names, func(name string) bool { return !m.admits(x, name, m.waiting[:i]) }) {
			m.held, m.waiting = append(slices.Clone(m.held), x), slices.Concat(m.waiting[:i], m.waiting[i+1:])
			i = -1
		}
	}
	return m
}

func (m moment) admits(x *claim, name string, before []*claim) bool {
	taken := 0
	for _, others := range [...][]*claim{m.held, before} {
		for _, other := range others {
			if slices.Contains(other.ask.Names, name) && (x.ask.Mode != locktable.Shared || other.ask.Mode == locktable.Exclusive) {
				taken += int(max(other.ask.Count, 1))
			}
		}
	}
	return taken == 0 || x.ask.Mode == locktable.Slot && taken+int(x.ask.Count) <= int(m.limits[name])
}
