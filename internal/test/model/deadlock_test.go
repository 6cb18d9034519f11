package model_test

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestDeadlocks checks that a request is rejected with Deadlock if and only if it would wait
// forever. The expected result comes from trying every order in which the locks can be released.
// LOCKD_HISTORIES sets the number of random histories (default 2,000).
func TestDeadlocks(t *testing.T) {
	configureRapid(t, "2000")
	counts := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := newNestedWorkload(t)
		for range 4 + randomInt(t, "entries", 24) {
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
	table        *locktable.Table
	index        uint64
	sessions     []session.Ref
	seq          uint64
	limits       map[string]uint32 // limit from SetSlots by lock name, or 0
	acquisitions []*acquisition
}

// acquisition is a queued or granted acquire request.
type acquisition struct {
	req   *locktable.Acquire
	index uint64
	token uint64 // 0 while queued
}

var semaphores = []string{"c", "d", "e"}

func newNestedWorkload(t *rapid.T) *nestedWorkload {
	w := &nestedWorkload{table: locktable.NewTable(), limits: map[string]uint32{}}
	w.apply(t, &locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	if rapid.Bool().Draw(t, "fixed") {
		for i, name := range semaphores {
			w.limits[name] = uint32(1 + i)
			w.apply(t, &locktable.SetSlots{Name: name, Limit: w.limits[name]})
		}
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
			i := slices.IndexFunc(w.acquisitions, func(x *acquisition) bool { return x.req.Seq == e.Seq })
			w.acquisitions[i].token = e.Reply.Token
		}
	}
	return applied.Reply
}

// step applies one random command and returns the name of its outcome.
func (w *nestedWorkload) step(t *rapid.T) string {
	held := w.snapshot().held
	switch n := randomInt(t, "step", 12); {
	case n > 10 || (n > 9 && len(w.limits) > 0):
		return w.setSlots(t)
	case n > 7 && len(held) > 0:
		return w.release(t, pick(t, "released", held))
	}
	a := &locktable.Acquire{
		Request:  w.request(pick(t, "session", w.sessions)),
		Owner:    w.seq,
		Wait:     locktable.Forever,
		Priority: pick(t, "priority", []uint8{0, 0, 0, 1, 2}),
		Mode:     pick(t, "mode", []locktable.Mode{locktable.Exclusive, locktable.Exclusive, locktable.Shared}),
		Names:    pick(t, "names", [][]string{{"a"}, {"b"}, {"a", "b"}, {"c"}, {"d"}, {"d"}, {"e"}, {"e"}, {"d", "e"}}),
	}
	if slices.Contains(semaphores, a.Names[0]) {
		a.Mode, a.Limit = locktable.Slot, 1+uint32(randomInt(t, "own limit", 5))
		a.Count = min(pick(t, "count", []uint32{1, 1, 1, 2, 3}), a.Limit)
	}
	if len(held) > 0 && randomInt(t, "has parent", 4) > 0 {
		a.Parent = pick(t, "parent", held).token
	}
	if randomInt(t, "lease", 8) == 7 {
		a.LeaseID, a.LeaseTTL = session.ID{9, byte(w.seq), byte(w.seq >> 8)}, locktable.MaxLeaseTTL
	}
	return w.acquire(t, &acquisition{req: a, index: w.index + 1})
}

func (w *nestedWorkload) request(ref session.Ref) locktable.Request {
	w.seq++
	return locktable.Request{Session: ref, Seq: w.seq, Acked: w.seq - 1}
}

func (w *nestedWorkload) acquire(t *rapid.T, x *acquisition) string {
	reply := w.apply(t, x.req)
	w.acquisitions = append(w.acquisitions, x)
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
		w.acquisitions = w.acquisitions[:len(w.acquisitions)-1]
		return "rejected"
	case locktable.WrongKind:
		isTooSmall := func(name string) bool { return w.limits[name] > 0 && w.limits[name] < x.req.Count }
		if slices.ContainsFunc(x.req.Names, isTooSmall) {
			w.acquisitions = w.acquisitions[:len(w.acquisitions)-1]
			return "too large"
		}
	}
	t.Fatalf("entry %d: unexpected result %v", w.index, reply.Code)
	return ""
}

// release releases x unless it has children. Half of the time it first nominates a waiter as the
// successor.
func (w *nestedWorkload) release(t *rapid.T, x *acquisition) string {
	if !w.snapshot().canRelease(x) {
		return "has children"
	}
	w.acquisitions = slices.DeleteFunc(w.acquisitions, func(other *acquisition) bool { return other == x })
	name, outcome := x.req.Names[0], "released"
	if x.req.LeaseTTL > 0 {
		w.apply(t, &locktable.ReleaseLease{Name: name, ID: x.req.LeaseID, Token: x.token})
		return outcome
	}
	view, _ := w.table.Lock(name, 100)
	if x.req.Mode == locktable.Exclusive && len(view.Waiters) > 0 && randomInt(t, "nominate", 2) == 1 {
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
	name := pick(t, "semaphore", semaphores)
	oldLimit := w.limits[name]
	w.limits[name] = pick(t, "limit", []uint32{max(oldLimit, 2) - 1, max(oldLimit, 2) - 1, oldLimit + 1, 4})
	if w.apply(t, &locktable.SetSlots{Name: name, Limit: w.limits[name]}).Code != locktable.Deadlock {
		w.checkNoDeadlock(t)
		return "slots set"
	}
	if state := w.snapshot(); !slices.ContainsFunc(w.acquisitions,
		func(x *acquisition) bool { return !state.canGrant(x) }) {
		t.Fatalf("entry %d was rejected as a deadlock, but every waiter can be granted", w.index)
	}
	w.limits[name] = oldLimit
	return "limit rejected"
}

// checkNoDeadlock fails the test if any waiter can never be granted.
func (w *nestedWorkload) checkNoDeadlock(t *rapid.T) {
	state := w.snapshot()
	for _, x := range w.acquisitions {
		if !state.canGrant(x) {
			t.Fatalf("after entry %d, the request of entry %d is deadlocked", w.index, x.index)
		}
	}
}

// searchState is a state in the search over release orders. No new requests arrive during the
// search.
type searchState struct {
	*nestedWorkload
	held, waiting []*acquisition // waiting is in queue order
}

func (w *nestedWorkload) snapshot() searchState {
	s := searchState{nestedWorkload: w}
	for _, x := range w.acquisitions {
		if x.token != 0 {
			s.held = append(s.held, x)
		} else {
			s.waiting = append(s.waiting, x)
		}
	}
	slices.SortFunc(s.waiting, func(a, b *acquisition) int {
		return cmp.Or(cmp.Compare(b.req.Priority, a.req.Priority), cmp.Compare(a.index, b.index))
	})
	return s
}

// canRelease reports whether x can be released, which requires that it is a lease or has no
// children.
func (s searchState) canRelease(x *acquisition) bool {
	// A request that is granted during the search has no token and therefore no children.
	isChild := func(child *acquisition) bool { return x.token != 0 && child.req.Parent == x.token }
	return x.req.LeaseTTL > 0 || !slices.ContainsFunc(s.held, isChild) && !slices.ContainsFunc(s.waiting, isChild)
}

// canGrant reports whether some order of releases leads to a grant of goal.
func (s searchState) canGrant(goal *acquisition) bool {
	visited := map[string]bool{}
	var search func(s searchState) bool
	search = func(s searchState) bool {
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
				search(searchState{s.nestedWorkload, slices.Concat(s.held[:i], s.held[i+1:]), s.waiting}) {
				return true
			}
		}
		return false
	}
	return search(s)
}

func (s searchState) key() string {
	key := make([]byte, len(s.acquisitions))
	for i, x := range s.acquisitions {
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

func (s searchState) admits(x *acquisition, name string, ahead []*acquisition) bool {
	usedSlots, limit := 0, x.req.Limit
	for _, others := range [...][]*acquisition{s.held, ahead} {
		for _, other := range others {
			if slices.Contains(other.req.Names, name) &&
				(x.req.Mode != locktable.Shared || other.req.Mode == locktable.Exclusive) {
				usedSlots += int(max(other.req.Count, 1))
				limit = min(limit, other.req.Limit)
			}
		}
	}
	limit = cmp.Or(s.limits[name], limit)
	return usedSlots == 0 || (x.req.Mode == locktable.Slot && usedSlots+int(x.req.Count) <= int(limit))
}
