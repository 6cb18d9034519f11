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

// TestDeadlocks checks that a request is rejected with Deadlock if and only if it would wait
// forever. The expected result comes from trying every order in which the locks can be released.
// LOCKD_HISTORIES sets the number of random histories (default 2,000).
func TestDeadlocks(t *testing.T) {
	if err := flag.Set("rapid.checks", cmp.Or(os.Getenv("LOCKD_HISTORIES"), "2000")); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := newNestedWorkload(t)
		for range 4 + roll(t, "entries", 24) {
			counts[w.step(t)]++
		}
	})
	for _, outcome := range []string{"rejected", "queued", "handed over", "limit rejected"} {
		if counts[outcome] == 0 {
			t.Errorf("outcome %q never occurred", outcome)
		}
	}
	t.Logf("entries by outcome: %v", counts)
}

// nestedWorkload issues random acquire requests, many of them with a parent hold. It releases a
// hold only after all of its children have finished.
type nestedWorkload struct {
	table    *locktable.Table
	index    uint64
	sessions []session.Ref
	seq      uint64
	limits   map[string]uint32 // slot limit by lock name; 0 for a read-write lock
	claims   []*claim
}

// claim is a queued or granted acquire request.
type claim struct {
	req   *locktable.Acquire
	index uint64
	token uint64 // 0 while queued
}

func newNestedWorkload(t *rapid.T) *nestedWorkload {
	w := &nestedWorkload{table: locktable.NewTable(), limits: map[string]uint32{"a": 0, "b": 0, "c": 1, "d": 2, "e": 3}}
	w.apply(t, &locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	for _, name := range []string{"c", "d", "e"} {
		w.apply(t, &locktable.SetSlots{Name: name, Limit: w.limits[name]})
	}
	for id := range byte(2) {
		reply := w.apply(t, &locktable.Open{ID: session.ID{id + 1}, TTL: session.MaxTTL})
		w.sessions = append(w.sessions, session.Ref{ID: session.ID{id + 1}, Index: reply.Index})
	}
	return w
}

func (w *nestedWorkload) apply(t *rapid.T, cmd locktable.Command) locktable.Reply {
	w.index++
	applied, err := w.table.Apply(w.index, 1, locktable.Encode(cmd))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d: %T %+v → %v", w.index, cmd, cmd, applied.Reply.Code)
	for _, e := range applied.Effects {
		if e.Kind == locktable.WaitEnded {
			i := slices.IndexFunc(w.claims, func(x *claim) bool { return x.req.Seq == e.Seq })
			w.claims[i].token = e.Reply.Token
		}
	}
	return applied.Reply
}

// step applies one random command and returns the name of its outcome.
func (w *nestedWorkload) step(t *rapid.T) string {
	held := w.snapshot().held
	switch n := roll(t, "step", 12); {
	case n > 9:
		return w.setSlots(t)
	case n > 7 && len(held) > 0:
		return w.release(t, pick(t, "released", held))
	}
	a := &locktable.Acquire{
		Request: w.request(pick(t, "session", w.sessions)), Owner: w.seq, Wait: locktable.Forever, Priority: pick(t,
			"priority", []uint8{0, 0, 0, 1, 2}),
		Mode:  pick(t, "mode", []locktable.Mode{locktable.Exclusive, locktable.Exclusive, locktable.Shared}),
		Names: pick(t, "names", [][]string{{"a"}, {"b"}, {"a", "b"}, {"c"}, {"d"}, {"d"}, {"e"}, {"e"}, {"d", "e"}}),
	}
	if w.limits[a.Names[0]] > 0 {
		a.Mode, a.Limit, a.Count = locktable.Slot, 4, 1+uint32(roll(t, "count", 3))
	}
	if len(held) > 0 && roll(t, "has parent", 4) > 0 {
		a.Parent = pick(t, "parent", held).token
	}
	if roll(t, "lease", 8) == 7 {
		a.LeaseID, a.LeaseTTL = session.ID{9, byte(w.seq), byte(w.seq >> 8)}, locktable.MaxLeaseTTL
	}
	return w.acquire(t, &claim{req: a, index: w.index + 1})
}

func (w *nestedWorkload) request(ref session.Ref) locktable.Request {
	w.seq++
	return locktable.Request{Session: ref, Seq: w.seq, Acked: w.seq - 1}
}

func (w *nestedWorkload) acquire(t *rapid.T, x *claim) string {
	reply := w.apply(t, x.req)
	w.claims = append(w.claims, x)
	switch reply.Code { //nolint:exhaustive // other codes fail the test below
	case locktable.Granted:
		x.token = reply.Token
		return "granted"
	case locktable.Queued:
		w.checkNoDeadlock(t)
		return "queued"
	case locktable.Deadlock:
		if w.snapshot().canGrant(x) {
			t.Fatalf("entry %d was rejected as a deadlock, but the request can be granted", w.index)
		}
		w.claims = w.claims[:len(w.claims)-1]
		return "rejected"
	}
	t.Fatalf("entry %d: unexpected result %v", w.index, reply.Code)
	return ""
}

// release releases x unless it has children. Half of the time it first nominates a waiter as the
// successor.
func (w *nestedWorkload) release(t *rapid.T, x *claim) string {
	if !w.snapshot().canRelease(x) {
		return "has children"
	}
	w.claims = slices.DeleteFunc(w.claims, func(other *claim) bool { return other == x })
	name, outcome := x.req.Names[0], "released"
	if x.req.LeaseTTL > 0 {
		w.apply(t, &locktable.ReleaseLease{Name: name, ID: x.req.LeaseID, Token: x.token})
		return outcome
	}
	view, _ := w.table.Lock(name, 100)
	if x.req.Mode == locktable.Exclusive && len(view.Waiters) > 0 && roll(t, "nominate", 2) == 1 {
		next := pick(t, "successor", view.Waiters)
		w.apply(t, &locktable.Nominate{
			Request:   w.request(x.req.Session),
			Name:      name,
			Token:     x.token,
			Successor: next.Session.Index,
			Waiter:    next.Seq,
		})
		outcome = "handed over"
	}
	w.apply(t, &locktable.Release{Request: w.request(x.req.Session), Name: name, Token: x.token})
	w.checkNoDeadlock(t)
	return outcome
}

func (w *nestedWorkload) setSlots(t *rapid.T) string {
	name := pick(t, "semaphore", []string{"c", "d", "e"})
	oldLimit := w.limits[name]
	w.limits[name] = pick(t, "limit", []uint32{max(oldLimit, 2) - 1, max(oldLimit, 2) - 1, oldLimit + 1, 4})
	if w.apply(t, &locktable.SetSlots{Name: name, Limit: w.limits[name]}).Code != locktable.Deadlock {
		w.checkNoDeadlock(t)
		return "slots set"
	}
	if state := w.snapshot(); !slices.ContainsFunc(w.claims, func(x *claim) bool { return !state.canGrant(x) }) {
		t.Fatalf("entry %d was rejected as a deadlock, but every waiter can be granted", w.index)
	}
	w.limits[name] = oldLimit
	return "limit rejected"
}

// checkNoDeadlock fails the test if any waiter can never be granted.
func (w *nestedWorkload) checkNoDeadlock(t *rapid.T) {
	state := w.snapshot()
	for _, x := range w.claims {
		if !state.canGrant(x) {
			t.Fatalf("after entry %d, the request of entry %d is deadlocked", w.index, x.index)
		}
	}
}

// searchState is a state in the search over release orders. No new requests arrive during the
// search.
type searchState struct {
	*nestedWorkload
	held, waiting []*claim // waiting is in queue order
}

func (w *nestedWorkload) snapshot() searchState {
	s := searchState{nestedWorkload: w}
	for _, x := range w.claims {
		if x.token != 0 {
			s.held = append(s.held, x)
		} else {
			s.waiting = append(s.waiting, x)
		}
	}
	slices.SortFunc(s.waiting, func(a, b *claim) int {
		return cmp.Or(cmp.Compare(b.req.Priority, a.req.Priority), cmp.Compare(a.index, b.index))
	})
	return s
}

// canRelease reports whether x can be released, which requires that it is a lease or has no
// children.
func (s searchState) canRelease(x *claim) bool {
	// A claim that is granted during the search has no token and therefore no children.
	isChild := func(child *claim) bool { return x.token != 0 && child.req.Parent == x.token }
	return x.req.LeaseTTL > 0 || !slices.ContainsFunc(s.held, isChild) && !slices.ContainsFunc(s.waiting, isChild)
}

// canGrant reports whether some order of releases leads to a grant of goal.
func (s searchState) canGrant(goal *claim) bool {
	visited := map[string]bool{}
	var try func(s searchState) bool
	try = func(s searchState) bool {
		s = s.grantAll()
		if !slices.Contains(s.waiting, goal) {
			return true
		}
		key := s.key()
		if visited[key] {
			return false
		}
		visited[key] = true
		for i, x := range s.held {
			if s.canRelease(x) &&
				try(searchState{s.nestedWorkload, slices.Concat(s.held[:i], s.held[i+1:]), s.waiting}) {
				return true
			}
		}
		return false
	}
	return try(s)
}

func (s searchState) key() string {
	key := make([]byte, len(s.claims))
	for i, x := range s.claims {
		if slices.Contains(s.held, x) {
			key[i] = 1
		} else if slices.Contains(s.waiting, x) {
			key[i] = 2
		}
	}
	return string(key)
}

// grantAll returns the state after all eligible waiters have been granted in queue order.
func (s searchState) grantAll() searchState {
	for i := 0; i < len(s.waiting); i++ {
		x := s.waiting[i]
		if !slices.ContainsFunc(x.req.Names, func(name string) bool { return !s.admits(x, name, s.waiting[:i]) }) {
			s.held, s.waiting = append(slices.Clone(s.held), x), slices.Concat(s.waiting[:i], s.waiting[i+1:])
			i = -1
		}
	}
	return s
}

func (s searchState) admits(x *claim, name string, ahead []*claim) bool {
	taken := 0
	for _, others := range [...][]*claim{s.held, ahead} {
		for _, other := range others {
			if slices.Contains(other.req.Names, name) &&
				(x.req.Mode != locktable.Shared || other.req.Mode == locktable.Exclusive) {
				taken += int(max(other.req.Count, 1))
			}
		}
	}
	return taken == 0 || x.req.Mode == locktable.Slot && taken+int(x.req.Count) <= int(s.limits[name])
}
