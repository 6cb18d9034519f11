package locktable_test

import (
	"maps"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

// TestQueues checks the queue lengths, queue positions and wait times that the table reports.
func TestQueues(t *testing.T) {
	env := newScriptEnv(t)
	for _, line := range []string{
		"open A",
		"open B",
		"open C",
		"acquire A 1 x",
		"acquire A 2 y",
		"acquire B 1 x,y",
		"acquire C 1 x",
		"acquire C 2 free",
	} {
		env.runLine(line)
	}
	if got, want := maps.Collect(env.table.Queues()), map[string]int{"x": 2, "y": 1}; !maps.Equal(got, want) {
		t.Errorf("Queues() = %v, want %v", got, want)
	}
	for _, test := range []struct {
		name string
		ref  session.Ref
		want int
	}{
		{"x", env.sessions["B"], 0},
		{"x", env.sessions["C"], 1},
		{"x", env.sessions["A"], 2},
		{"y", env.sessions["C"], 1},
		{"x", session.Ref{}, 2},
		{"free", env.sessions["A"], 0},
		{"nothing", env.sessions["A"], 0},
	} {
		if got := env.table.Ahead(test.name, test.ref); got != test.want {
			t.Errorf("Ahead(%q, %v) = %d, want %d", test.name, test.ref, got, test.want)
		}
	}
	env.clock += time.Second
	if events := env.apply(env.command(parseLine("release A 3 x token=1"))).Events; len(events) != 1 ||
		events[0].Waited != 0 {
		t.Errorf("got events %+v, want only the end of the hold", events) // B is still waiting for y.
	}
	events := env.apply(env.command(parseLine("release A 4 y token=2"))).Events
	if len(events) != 3 || events[1].Waited != time.Second || events[2].Waited != time.Second {
		t.Errorf("got events %+v, want the end of the hold and two grants that waited 1s", events)
	}
}
