package locktable_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// watcher reconstructs the state of every lock from its events.
type watcher struct {
	holders map[string]map[uint64]string // values by name and token
	waiters map[string]map[request]bool
}

type request struct {
	session session.Ref
	seq     uint64
}

func newWatcher() watcher {
	return watcher{holders: map[string]map[uint64]string{}, waiters: map[string]map[request]bool{}}
}

func (w watcher) applyEvents(t *testing.T, events []locktable.Event) {
	t.Helper()
	for _, e := range events {
		if w.holders[e.Name] == nil {
			w.holders[e.Name], w.waiters[e.Name] = map[uint64]string{}, map[request]bool{}
		}
		holders, waiters, req := w.holders[e.Name], w.waiters[e.Name], request{e.Session, e.Seq}
		_, held := holders[e.Token]
		ok := true
		switch e.Kind {
		case locktable.HoldStarted:
			ok = !held
			holders[e.Token] = string(e.Value)
		case locktable.ValueSet:
			ok = held
			holders[e.Token] = string(e.Value)
		case locktable.HoldEnded:
			ok = held && e.How != locktable.NotEnded
			delete(holders, e.Token)
		case locktable.WaitStarted:
			ok = !waiters[req]
			waiters[req] = true
		case locktable.WaitFailed:
			ok = waiters[req] && e.Code != 0
			delete(waiters, req)
		case locktable.BreakStarted, locktable.SlotsSet:
		}
		if !ok {
			t.Errorf("event %+v is inconsistent with the earlier events", e)
		}
	}
}

// compare checks that the reconstructed state matches the table for the locks that events name.
func (w watcher) compare(t *testing.T, table *locktable.Table, events []locktable.Event) {
	t.Helper()
	for _, e := range events {
		name, fromEvents := e.Name, w.holders[e.Name]
		v, _ := table.Lock(name, 1000)
		holders, waiters := map[uint64]string{}, map[request]bool{}
		for _, h := range v.Holders {
			if h.Ended == locktable.NotEnded {
				holders[h.Token] = string(h.Value)
			}
		}
		for _, x := range v.Waiters {
			waiters[request{x.Session, x.Seq}] = true
		}
		if v.Queue > len(v.Waiters) || v.Held > len(v.Holders) {
			continue // The view is truncated.
		}
		if !maps.Equal(fromEvents, holders) {
			t.Errorf("%s: holds from events = %v, want %v", name, fromEvents, holders)
		}
		if !maps.Equal(w.waiters[name], waiters) {
			t.Errorf("%s: waiters from events differ from the table: got %d, want %d",
				name, len(w.waiters[name]), len(waiters))
		}
	}
}

// removeGranted removes the waiters that an entry granted. A grant produces an event for the new
// hold but none for the end of the wait.
func (w watcher) removeGranted(effects []locktable.Effect) {
	for _, e := range effects {
		if e.Kind == locktable.WaitEnded && e.Reply.Code == locktable.Granted {
			for name := range w.waiters {
				delete(w.waiters[name], request{e.Session, e.Seq})
			}
		}
	}
}

// TestEventsOnSessionExpiry checks the events of an entry that ends the holds of an expired session
// and grants the next waiter.
func TestEventsOnSessionExpiry(t *testing.T) {
	env := newScriptEnv(t)
	for _, line := range []string{
		"open A",
		"open B",
		"acquire A 1 x value=1",
		"acquire B 1 x,y",
		"acquire A 2 z slots=2",
	} {
		env.runLine(line)
	}
	applied := env.apply(env.command(parseLine("expire A")))
	var kinds []locktable.EventKind
	for _, e := range applied.Events {
		kinds = append(kinds, e.Kind)
	}
	want := []locktable.EventKind{
		locktable.HoldEnded,
		locktable.HoldEnded,
		locktable.HoldStarted,
		locktable.HoldStarted,
	}
	if !slices.Equal(kinds, want) {
		t.Errorf("event kinds = %v, want %v; events: %+v", kinds, want, applied.Events)
	}
	if e := applied.Events[0]; e.Name != "x" || e.How != locktable.Expired ||
		string(e.Value) != "1" || e.Session != env.sessions["A"] {
		t.Errorf("first event = %+v, want the expiry of A's hold on x with value 1", e)
	}
}
