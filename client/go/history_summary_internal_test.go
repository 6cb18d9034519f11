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
