package client

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestCoverageOmitsHoldsThatNoSummaryCounts(t *testing.T) {
	now := time.Unix(1000, 0)
	ago := func(from, to int) wire.Period {
		return wire.Period{FromAgo: time.Duration(from) * time.Second, ToAgo: time.Duration(to) * time.Second}
	}
	node := func(count uint64, coverage ...wire.Period) historyResponse {
		return historyResponse{sentAt: now, reply: &wire.HistoryReply{
			Filtered: true, Coverage: coverage,
			Summaries: []wire.HistorySummary{{Name: "a", Period: ago(50, 10), Count: count}},
		}}
	}
	a, b, whole := node(7, ago(60, 40), ago(35, 0)), node(5, ago(60, 30), ago(20, 0)), node(9, ago(60, 0))
	check := func(nodes []historyResponse, want ...Period) {
		t.Helper()
		if got := mergeHistory(&historyQuery{}, nodes, now).Coverage; !slices.Equal(got, want) {
			t.Errorf("coverage = %v, want %v", got, want)
		}
	}
	check([]historyResponse{a, b}, a.periodOf(ago(60, 40)), a.periodOf(ago(35, 0)))
	check([]historyResponse{a, b, whole}, a.periodOf(ago(60, 0)))
}

// TestMergeSubtractsHoldThatOneNodeAppliedLate uses two nodes that assign different times to a
// hold, so that one lists it outside the period of the other's summary.
func TestMergeSubtractsHoldThatOneNodeAppliedLate(t *testing.T) {
	ago := func(seconds int) time.Time { return mergeNow.Add(-time.Duration(seconds) * time.Second) }
	all, endsSoon := []wire.Period{agoPeriod(900, 0)}, []wire.Period{agoPeriod(900, 26)}
	for _, test := range []struct {
		name     string
		endedAgo int // in seconds
		coverage []wire.Period
		behind   uint64 // entries that only the listing node has applied
		cutoff   time.Duration
		query    HistoryQuery
		want     int
	}{
		{name: "late summary", endedAgo: 32, coverage: all, want: 1},
		{name: "late hold", endedAgo: 27, coverage: all, want: 1},
		{name: "recent hold", endedAgo: 27, coverage: endsSoon, want: 1},
		{name: "applied long ago", endedAgo: 27, coverage: all, behind: 1, want: 1},
		{name: "distant hold", endedAgo: 20, coverage: all, want: 2},
		// In the remaining cases, the reply can lack the hold for another reason.
		{name: "after a gap", endedAgo: 32, coverage: []wire.Period{agoPeriod(34, 0)}, want: 2},
		{name: "after the coverage", endedAgo: 25, coverage: endsSoon, want: 2},
		{name: "before a gap", endedAgo: 27, coverage: []wire.Period{endsSoon[0], agoPeriod(9, 0)}, want: 2},
		{name: "not applied yet", endedAgo: 27, coverage: endsSoon, behind: 1, want: 2},
		{name: "truncated", endedAgo: 32, coverage: all, cutoff: 34 * time.Second, want: 2},
		{name: "since", endedAgo: 32, coverage: all, query: HistoryQuery{Since: ago(34)}, want: 2},
		{name: "until", endedAgo: 27, coverage: all, query: HistoryQuery{Until: ago(25)}, want: 2},
		{name: "latest", endedAgo: 32, coverage: all, query: HistoryQuery{Latest: true}, want: 2},
	} {
		summarizing := wire.HistoryReply{
			Filtered: true, Coverage: test.coverage, Truncated: test.cutoff > 0, CutoffAgo: test.cutoff,
			Summaries: []wire.HistorySummary{{Name: "x", Period: agoPeriod(30, 29), Count: 2}},
		}
		ended := mergeNow.Sub(ago(test.endedAgo))
		listing := wire.HistoryReply{Filtered: true, Index: test.behind, Holds: []wire.HoldRecord{{
			Name: "x", Token: 1, StartedAgo: ended, EndedAgo: ended, EndReason: EndReleased,
		}}}
		if got := mergeReplies(test.query, listing, summarizing).Summaries; len(got) != 1 || got[0].Count != test.want {
			t.Errorf("%s: got the summaries %+v, want one with the count %d", test.name, got, test.want)
		}
	}
}
