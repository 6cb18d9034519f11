package history_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/history"
)

// testNode applies entries to a Log as a node does.
type testNode struct {
	model
	log    history.Log
	offset time.Duration // wall-clock time minus cluster time
}

func (tn *testNode) now() time.Time { return time.Unix(0, int64(tn.clock+tn.offset)) }

func (tn *testNode) apply(events ...locktable.Event) {
	for i := range events {
		events[i].At = tn.clock
		switch e := &events[i]; e.Kind {
		case locktable.HoldStarted:
			tn.activeHolds++
		case locktable.HoldEnded:
			tn.activeHolds--
		case locktable.WaitStarted:
			tn.waiting[e.Name] = append(tn.waiting[e.Name], tn.clock)
		default:
		}
		if e := events[i]; e.Waited > 0 || e.Kind == locktable.WaitFailed {
			tn.waiting[e.Name] = tn.waiting[e.Name][1:]
		}
	}
	tn.log.Count(&tn.model, events)
	if tn.log.ShouldApply(events) {
		tn.log.Apply(tn.now(), &tn.model, events)
	}
}

// formatTimeline formats the non-empty minutes, labeled by age, and returns the total number of
// minutes.
func (tn *testNode) formatTimeline(name string, holders ...time.Duration) (text string, n int) {
	timeline, _ := tn.log.Timeline(tn.now(), name, holders)
	for i, m := range timeline {
		if m != (history.Minute{}) {
			text += fmt.Sprintf("%d: held %v, waited %v, longest %v\n", len(timeline)-1-i, m.Held, m.Waited, m.Longest)
		}
	}
	return text, len(timeline)
}

// TestTimeline uses this scenario: client a holds a lock for 90 s. Client b acquires it after a
// wait of 30 s and keeps it. While a holds the lock, another lock is held for 10 s.
func TestTimeline(t *testing.T) {
	const a, b = time.Hour, time.Hour + 90*time.Second
	start := func() *testNode {
		tn := &testNode{model: *newModel()}
		tn.apply()
		tn.apply(locktable.Event{Kind: locktable.HoldStarted, Name: "x"})
		tn.clock = a + 50*time.Second
		tn.apply(locktable.Event{Kind: locktable.HoldStarted, Name: "other"})
		tn.clock = a + time.Minute
		tn.apply(locktable.Event{Kind: locktable.HoldEnded, Name: "other", Since: a + 50*time.Second},
			locktable.Event{Kind: locktable.WaitStarted, Name: "x"})
		tn.clock = b
		tn.apply(locktable.Event{Kind: locktable.HoldEnded, Name: "x", Since: a},
			locktable.Event{Kind: locktable.HoldStarted, Name: "x", Waited: 30 * time.Second})
		tn.clock += time.Minute
		return tn
	}
	for _, test := range []struct {
		desc, name string
		setup      func(tn *testNode)
		holders    []time.Duration
		minutes    int
		want       string
	}{
		{
			desc: "contended", name: "x", holders: []time.Duration{b}, minutes: 3,
			want: `2: held 1m0s, waited 0s, longest 0s
1: held 1m0s, waited 30s, longest 30s
0: held 30s, waited 0s, longest 0s
`,
		},
		{desc: "uncontended", name: "other", minutes: 3, want: "2: held 10s, waited 0s, longest 0s\n"},
		{desc: "never used", name: "nothing", minutes: 3},
		{desc: "all", minutes: 3, want: `2: held 1m10s, waited 0s, longest 0s
1: held 1m0s, waited 30s, longest 30s
0: held 30s, waited 0s, longest 0s
`},
		{desc: "cluster time paused", setup: func(tn *testNode) {
			tn.offset = 10 * time.Minute
			tn.apply(locktable.Event{Kind: locktable.WaitStarted, Name: "y"})
			tn.clock += 20 * time.Second
		}, minutes: 13, want: `12: held 1m10s, waited 0s, longest 0s
11: held 1m0s, waited 30s, longest 30s
0: held 50s, waited 20s, longest 0s
`},
		{
			desc: "wall clock set back", name: "x", minutes: 2,
			setup: func(tn *testNode) { tn.offset = -10 * time.Minute },
			want: `1: held 1m0s, waited 0s, longest 0s
0: held 30s, waited 30s, longest 30s
`,
		},
		{
			desc: "an hour later", name: "x", setup: func(tn *testNode) { tn.clock += 58*time.Minute + 30*time.Second },
			minutes: 61, want: "60: held 30s, waited 30s, longest 30s\n",
		},
		{
			desc: "more than an hour later", name: "x", minutes: 61,
			setup: func(tn *testNode) { tn.clock += 5 * time.Hour },
		},
	} {
		t.Run(test.desc, func(t *testing.T) {
			tn := start()
			if test.setup != nil {
				test.setup(tn)
			}
			got, n := tn.formatTimeline(test.name, test.holders...)
			if diff := cmp.Diff(test.want, got); diff != "" || n != test.minutes {
				t.Errorf("got %d minutes, want %d; timeline (-want +got):\n%s", n, test.minutes, diff)
			}
		})
	}
}

// TestTimelineOmitsTimeBeforeStart checks that an exclusive lock does not appear to have more than
// one holder after a restart.
func TestTimelineOmitsTimeBeforeStart(t *testing.T) {
	tn := &testNode{model: *newModel()}
	heldSince := tn.clock
	tn.clock += 20 * time.Second
	tn.apply()
	tn.apply(locktable.Event{Kind: locktable.WaitStarted, Name: "contended"})
	tn.clock += 10 * time.Second
	tn.apply(locktable.Event{Kind: locktable.HoldEnded, Name: "contended", Since: heldSince},
		locktable.Event{Kind: locktable.HoldEnded, Name: "ended", Since: heldSince})
	for name, holders := range map[string][]time.Duration{"contended": nil, "ended": nil, "current": {heldSince}} {
		minutes, elapsed := tn.log.Timeline(tn.now(), name, holders)
		if len(minutes) != 1 || minutes[0].Held != elapsed || elapsed != 10*time.Second {
			t.Errorf("%s: got %+v for %v, want it held for all of 10s", name, minutes, elapsed)
		}
	}
}
