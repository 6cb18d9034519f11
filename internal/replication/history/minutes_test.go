package history_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/lockd/locktable"
)

// cluster applies entries to a Log as a node does.
type cluster struct {
	model
	log   history.Log
	ahead time.Duration // of the time of day, as cluster time stood still
}

func (c *cluster) now() time.Time { return time.Unix(0, int64(c.clock+c.ahead)) }

func (c *cluster) apply(events ...locktable.Event) {
	for i := range events {
		events[i].At = c.clock
		switch e := &events[i]; e.Kind {
		case locktable.HoldBegan:
			c.held++
		case locktable.HoldEnded:
			c.held--
		case locktable.WaitBegan:
			c.waiting[e.Name] = append(c.waiting[e.Name], c.clock)
		default:
		}
		if e := events[i]; e.Waited > 0 || e.Kind == locktable.WaitFailed {
			c.waiting[e.Name] = c.waiting[e.Name][1:]
		}
	}
	c.log.Count(&c.model, events)
	if c.log.Needs(events) {
		c.log.Apply(c.now(), &c.model, events)
	}
}

// shown are the minutes in which something was, by how many minutes ago they were.
func (c *cluster) shown(name string, holders ...time.Duration) (text string, n int) {
	timeline, _ := c.log.Timeline(c.now(), name, holders)
	for i, m := range timeline {
		if m != (history.Minute{}) {
			text += fmt.Sprintf("%d: held %v, waited %v, longest %v\n", len(timeline)-1-i, m.Held, m.Waited, m.Longest)
		}
	}
	return text, len(timeline)
}

// TestTimeline: a is held for 90 s, then b takes it, who has waited for 30 s, and keeps it. Another lock is held for 10 s meanwhile.
func TestTimeline(t *testing.T) {
	const a, b = time.Hour, time.Hour + 90*time.Second
	start := func() *cluster {
		c := &cluster{model: *newModel()}
		c.apply()
		c.apply(locktable.Event{Kind: locktable.HoldBegan, Name: "x"})
		c.clock = a + 50*time.Second
		c.apply(locktable.Event{Kind: locktable.HoldBegan, Name: "other"})
		c.clock = a + time.Minute
		c.apply(locktable.Event{Kind: locktable.HoldEnded, Name: "other", Since: a + 50*time.Second}, locktable.Event{Kind: locktable.WaitBegan, Name: "x"})
		c.clock = b
		c.apply(locktable.Event{Kind: locktable.HoldEnded, Name: "x", Since: a}, locktable.Event{Kind: locktable.HoldBegan, Name: "x", Waited: 30 * time.Second})
		c.clock += time.Minute
		return c
	}
	for _, test := range []struct {
		what, name string
		then       func(c *cluster)
		holders    []time.Duration
		minutes    int
		want       string
	}{
		{what: "contended", name: "x", holders: []time.Duration{b}, minutes: 3, want: `2: held 1m0s, waited 0s, longest 0s
1: held 1m0s, waited 30s, longest 30s
0: held 30s, waited 0s, longest 0s
`},
		{what: "never waited for", name: "other", minutes: 3, want: "2: held 10s, waited 0s, longest 0s\n"},
		{what: "never used", name: "nothing", minutes: 3},
		{what: "all", minutes: 3, want: `2: held 1m10s, waited 0s, longest 0s
1: held 1m0s, waited 30s, longest 30s
0: held 30s, waited 0s, longest 0s
`},
		{what: "cluster time stood still", then: func(c *cluster) {
			c.ahead = 10 * time.Minute
			c.apply(locktable.Event{Kind: locktable.WaitBegan, Name: "y"})
			c.clock += 20 * time.Second
		}, minutes: 13, want: `12: held 1m10s, waited 0s, longest 0s
11: held 1m0s, waited 30s, longest 30s
0: held 50s, waited 20s, longest 0s
`},
		{what: "the time of day was set back", name: "x", then: func(c *cluster) { c.ahead = -10 * time.Minute }, minutes: 2, want: `1: held 1m0s, waited 0s, longest 0s
0: held 30s, waited 30s, longest 30s
`},
		{what: "an hour later", name: "x", then: func(c *cluster) { c.clock += 58*time.Minute + 30*time.Second }, minutes: 61, want: "60: held 30s, waited 30s, longest 30s\n"},
		{what: "later than an hour", name: "x", then: func(c *cluster) { c.clock += 5 * time.Hour }, minutes: 61},
	} {
		t.Run(test.what, func(t *testing.T) {
			c := start()
			if test.then != nil {
				test.then(c)
			}
			got, n := c.shown(test.name, test.holders...)
			if diff := cmp.Diff(test.want, got); diff != "" || n != test.minutes {
				t.Errorf("%d minutes, want %d\n%s", n, test.minutes, diff)
			}
		})
	}
}
