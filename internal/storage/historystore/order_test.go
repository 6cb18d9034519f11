package historystore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// withClockStep calls before, sets the wall clock back by an hour, and calls after and check. It
// does so for a clock that was ahead, and for one that is then behind. The records are in
// different segments.
func withClockStep(t *testing.T, before, after, check func(*node)) {
	t.Helper()
	for name, offset := range map[string]time.Duration{"ahead": time.Hour, "behind": 0} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(_ *testing.T, n *node) {
				n.wallOffset = offset
				before(n)
				n.stop()
				n.open()
				n.wallOffset -= time.Hour
				after(n)
				n.sleep(10 * time.Second)
				check(n)
			})
		})
	}
}

func TestLastHoldSurvivesClockStep(t *testing.T) {
	withClockStep(t, func(n *node) {
		for i := range 5 { // notable holds, which a query reads first
			n.hold("job", time.Second, locktable.Expired)
			n.hold(fmt.Sprint("other", i), time.Second, locktable.Expired)
		}
	}, func(n *node) {
		n.hold("job", time.Second, locktable.Released)
	}, func(n *node) {
		for _, q := range []historystore.Query{
			{Name: "job", Latest: true}, {Name: "job", Limit: 1}, {Limit: 1}, {Latest: true, Limit: 1},
		} {
			if holds := n.query(q).Holds; len(holds) != 1 || holds[0].Token != n.token {
				n.t.Errorf("%+v: got %+v, want only token %d", q, holds, n.token)
			}
		}
	})
}

func TestSummaryPrecedesLaterHoldDespiteClockStep(t *testing.T) {
	withClockStep(t, func(n *node) {
		for range 2 * historystore.MaxPerMinute {
			n.hold("job", time.Millisecond, locktable.Released)
		}
	}, func(n *node) {
		n.hold("job", time.Second, locktable.Expired)
	}, func(n *node) {
		r := n.query(historystore.Query{Latest: true})
		if len(r.Holds) != 1 || r.Holds[0].Token != n.token || r.HoldSummaries[0].Ended.After(r.Holds[0].Ended) {
			n.t.Errorf("got %+v, want token %d and a summary that ends before it", r, n.token)
		}
	})
}
