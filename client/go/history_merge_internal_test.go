package client

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockd/lockd/internal/protocol/holdorder"
	"github.com/lockd/lockd/internal/protocol/wire"
)

var mergeNow = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// agoPeriod returns the period between two numbers of seconds before mergeNow.
func agoPeriod(from, to int) wire.Period {
	return wire.Period{FromAgo: time.Duration(from) * time.Second, ToAgo: time.Duration(to) * time.Second}
}

func mergeReplies(q HistoryQuery, replies ...wire.HistoryReply) History {
	var responses []historyResponse
	for i := range replies {
		responses = append(responses, historyResponse{reply: &replies[i], sentAt: mergeNow})
	}
	return mergeHistory(&historyQuery{q, q.Name == ""}, responses, mergeNow)
}

// randomReply returns the reply of a node that has one gap and its own limit. The node received
// its last entries before the gap late, so it reports that period as too long. The holds are sorted
// by their end, newest first.
func randomReply(rng *rand.Rand, holds []wire.HoldRecord) wire.HistoryReply {
	gapEnd := rng.IntN(900)
	r := wire.HistoryReply{
		Filtered: true, Coverage: []wire.Period{agoPeriod(1000, gapEnd+1+rng.IntN(99)), agoPeriod(gapEnd, 0)},
	}
	limit := 1 + rng.IntN(2*len(holds))
	for _, h := range holds {
		switch {
		case h.EndedAgo < r.Coverage[0].ToAgo+holdorder.MaxEntryDelay && h.EndedAgo > r.Coverage[1].FromAgo:
		case len(r.Holds) == limit:
			r.Truncated, r.CutoffAgo = true, h.EndedAgo
			return r
		default:
			r.Holds = append(r.Holds, h)
		}
	}
	return r
}

// TestMergeIsCompleteWithinCoverage checks that the merged result contains each hold at most once,
// and contains every hold that ended in a period that it claims to cover.
func TestMergeIsCompleteWithinCoverage(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		holds := make([]wire.HoldRecord, 1+rng.IntN(60))
		for i := range holds {
			ended := time.Duration(rng.IntN(1000)) * time.Second
			holds[i] = wire.HoldRecord{
				Name: string(rune('a' + i%2)), Token: uint64(i / 2), EndReason: EndReleased,
				StartedAgo: ended + time.Minute, EndedAgo: ended,
			}
		}
		slices.SortFunc(holds, func(a, b wire.HoldRecord) int { return int((a.EndedAgo - b.EndedAgo) / time.Second) })
		replies := make([]wire.HistoryReply, 1+rng.IntN(4))
		reported, truncated := make(map[pastHoldKey]bool), false
		for i := range replies {
			replies[i] = randomReply(rng, holds)
			truncated = truncated || replies[i].Truncated
			for _, h := range replies[i].Holds {
				reported[pastHoldKey{h.Name, h.Token}] = true
			}
		}
		limit := 1 + rng.IntN(2*len(holds))
		h := mergeReplies(HistoryQuery{Limit: limit}, replies...)

		merged := make(map[pastHoldKey]bool)
		for _, hold := range h.Holds {
			merged[pastHoldKey{hold.Name, hold.Token}] = true
		}
		if want := min(limit, len(reported)); len(h.Holds) != want || len(merged) != want {
			t.Fatalf("seed %d: got %d holds, %d of them distinct, want %d", seed, len(h.Holds), len(merged), want)
		}
		if want := truncated || len(reported) > limit; h.Truncated != want {
			t.Fatalf("seed %d: Truncated = %t, want %t", seed, h.Truncated, want)
		}
		for _, hold := range holds {
			key, ended := pastHoldKey{hold.Name, hold.Token}, mergeNow.Add(-hold.EndedAgo)
			covered := len(clipPeriods(h.Coverage, Period{ended, ended})) > 0
			if covered && !merged[key] || !covered && reported[key] && ended.After(h.Cutoff) {
				t.Fatalf("seed %d: hold %v ended at %v; in result: %t, coverage: %v",
					seed, key, ended, merged[key], h.Coverage)
			}
		}
	}
}

// TestMergeKeepsFirstAndLastBreak merges a complete record with one from a node that lags behind
// the last break, or that missed the first one.
func TestMergeKeepsFirstAndLastBreak(t *testing.T) {
	both := []wire.BreakRecord{{Operator: "ann", Ago: 2 * time.Minute}, {Operator: "bob", Ago: time.Minute}}
	for _, order := range [][][]wire.BreakRecord{{both, both[:1]}, {both[:1], both}, {both[1:], both}} {
		var replies []wire.HistoryReply
		for _, breaks := range order {
			hold := wire.HoldRecord{Token: 1, StartedAgo: time.Hour, Breaks: breaks}
			replies = append(replies, wire.HistoryReply{Filtered: true, Holds: []wire.HoldRecord{hold}})
		}
		holds := mergeReplies(HistoryQuery{Name: "x"}, replies...).Holds
		if len(holds) != 1 || holds[0].FirstBreak.By != "ann" || holds[0].Break.By != "bob" {
			t.Errorf("%+v: got %+v, want one hold with the breaks by ann and bob", order, holds)
		}
	}
}

func TestLatestKeepsSummaryThatFollowsFailure(t *testing.T) {
	failure := wire.HoldRecord{
		Name: "x", Token: 1, StartedAgo: time.Minute, EndedAgo: time.Minute, EndReason: EndReleased,
		Result: Result{Outcome: OutcomeFailed},
	}
	for after, want := range map[time.Duration]int{time.Millisecond: 1, -time.Millisecond: 0} {
		summary := wire.HistorySummary{Name: "x", Count: 5, Period: wire.Period{ToAgo: time.Minute - after}}
		h := mergeReplies(HistoryQuery{Name: "x", Latest: true}, wire.HistoryReply{
			Filtered: true, Holds: []wire.HoldRecord{failure}, Summaries: []wire.HistorySummary{summary},
		})
		if len(h.Summaries) != want {
			t.Errorf("summary ends %v after the failure: got %d summaries, want %d", after, len(h.Summaries), want)
		}
	}
}

func TestMergeCombinesPartialRecords(t *testing.T) {
	active := wire.HoldRecord{Token: 1, StartedAgo: time.Hour, Waited: time.Second}
	broken := wire.HoldRecord{
		Token: 1, StartedAgo: 9 * time.Minute, StartEstimated: true, EndedAgo: time.Minute, EndReason: EndBroken,
		Breaks: []wire.BreakRecord{{Operator: "ann", Ago: 2 * time.Minute}},
	}
	want := []HoldRecord{{
		Name: "x", Token: 1, Began: mergeNow.Add(-time.Hour), Ended: mergeNow.Add(-time.Minute), How: EndBroken,
		Waited: time.Second, WaitKnown: true, Result: Result{Outcome: OutcomeInterrupted},
		Break: BreakRecord{By: "ann", At: mergeNow.Add(-2 * time.Minute)},
	}}
	for _, order := range [][]wire.HoldRecord{{active, broken}, {broken, active}} {
		var replies []wire.HistoryReply
		for _, hold := range order {
			replies = append(replies, wire.HistoryReply{Filtered: true, Holds: []wire.HoldRecord{hold}})
		}
		if diff := cmp.Diff(want, mergeReplies(HistoryQuery{Name: "x"}, replies...).Holds); diff != "" {
			t.Errorf("merged holds differ (-want +got):\n%s", diff)
		}
	}
}

func TestMergePrefersRealEndToForgotten(t *testing.T) {
	forgotten := wire.HoldRecord{
		Token: 1, StartedAgo: 9 * time.Minute, StartEstimated: true, EndedAgo: time.Minute, EndReason: EndForgotten,
	}
	earlier := forgotten
	earlier.StartedAgo = time.Hour
	released := wire.HoldRecord{Token: 1, StartedAgo: 2 * time.Hour, EndedAgo: time.Hour, EndReason: EndReleased}
	for _, better := range []wire.HoldRecord{earlier, released} {
		a := wire.HistoryReply{Filtered: true, Holds: []wire.HoldRecord{better}}
		b := wire.HistoryReply{Filtered: true, Holds: []wire.HoldRecord{forgotten}}
		q := HistoryQuery{Name: "x"}
		for _, merged := range []History{mergeReplies(q, a, b), mergeReplies(q, b, a)} {
			if diff := cmp.Diff(mergeReplies(q, a).Holds, merged.Holds); diff != "" {
				t.Errorf("merged holds differ (-want +got):\n%s", diff)
			}
		}
	}
}

func TestMergeReportsLaterGaps(t *testing.T) {
	a := wire.HistoryReply{Filtered: true, Coverage: []wire.Period{
		agoPeriod(900, 800), agoPeriod(700, 300), agoPeriod(100, 5),
	}}
	b := wire.HistoryReply{Filtered: true, Coverage: []wire.Period{agoPeriod(200, 5)}}
	at := mergeNow.Add(-500 * time.Second)
	want := []Period{{mergeNow.Add(-305 * time.Second), mergeNow.Add(-200 * time.Second)}}
	if diff := cmp.Diff(want, mergeReplies(HistoryQuery{Since: at, Until: at}, a, b).LaterGaps); diff != "" {
		t.Errorf("later gaps differ (-want +got):\n%s", diff)
	}
}

// TestMergeCountsSummarizedHoldsOnce uses a lock with one hold per second, and a node that was down
// during part of the second of three minutes.
func TestMergeCountsSummarizedHoldsOnce(t *testing.T) {
	summaries := func(counts ...uint64) (r wire.HistoryReply) {
		for minute, count := range counts {
			r.Summaries = append(r.Summaries, wire.HistorySummary{Name: "x", Minute: uint64(minute), Count: count})
		}
		r.Filtered, r.WaitSummaries = true, []wire.HistorySummary{{Name: "x", Count: 1000}}
		return r
	}
	restarted, steady := summaries(60, 40, 60), summaries(60, 60, 60)
	count := 0
	for _, s := range mergeReplies(HistoryQuery{Name: "x"}, restarted, steady, steady).Summaries {
		count += s.Count
	}
	if count != 180 {
		t.Errorf("summaries count %d holds, want 180", count)
	}
}

func TestMergeFiltersReplyWithoutDurableHistory(t *testing.T) {
	recent := wire.HistoryReply{Window: time.Hour, Holds: []wire.HoldRecord{
		{Token: 1, StartedAgo: 50 * time.Minute, EndedAgo: 40 * time.Minute, EndReason: EndExpired},
		{Token: 2, StartedAgo: 9 * time.Minute, EndedAgo: 8 * time.Minute, EndReason: EndExpired},
		{Token: 3, StartedAgo: 7 * time.Minute, EndedAgo: 6 * time.Minute, EndReason: EndReleased},
		{Token: 4, StartedAgo: 5 * time.Minute},
	}}
	current := wire.HistoryReply{Filtered: true, Coverage: []wire.Period{agoPeriod(60, 0)}}
	q := HistoryQuery{Name: "x", Since: mergeNow.Add(-30 * time.Minute), Ended: []EndReason{EndExpired}}
	h := mergeReplies(q, recent, current)
	if len(h.Holds) != 1 || h.Holds[0].Token != 2 || !h.Since.Equal(mergeNow.Add(-time.Minute)) {
		t.Errorf("got %+v, want only hold 2, and only the coverage of the current node", h)
	}
}

// TestMergeSubtractsListedHoldsFromSummary uses a node that restarted within a minute, and
// therefore listed holds that the other node summarized.
func TestMergeSubtractsListedHoldsFromSummary(t *testing.T) {
	hold := func(token uint64, endedAgo time.Duration) wire.HoldRecord {
		return wire.HoldRecord{
			Token: token, StartedAgo: endedAgo + time.Second, EndedAgo: endedAgo, EndReason: EndReleased,
		}
	}
	for count, want := range map[uint64][]HistorySummary{2: nil, 5: {{
		Period: Period{mergeNow.Add(-50 * time.Second), mergeNow.Add(-10 * time.Second)},
		Name:   "x", Count: 3, Total: 3 * time.Second, Longest: time.Second,
	}}} {
		steady := wire.HistoryReply{
			Filtered: true, Coverage: []wire.Period{agoPeriod(900, 0)},
			Holds: []wire.HoldRecord{hold(1, 50*time.Second)},
			Summaries: []wire.HistorySummary{{
				Name: "x", Period: agoPeriod(50, 10), Count: count,
				Total: time.Duration(count) * time.Second, Longest: time.Second,
			}},
		}
		restarted := wire.HistoryReply{
			Filtered: true, Coverage: []wire.Period{agoPeriod(30, 0)},
			Holds: []wire.HoldRecord{hold(5, 20*time.Second), hold(6, 10*time.Second-time.Millisecond)},
		}
		h := mergeReplies(HistoryQuery{Name: "x"}, restarted, steady)
		if diff := cmp.Diff(want, h.Summaries, cmpopts.EquateEmpty()); diff != "" || len(h.Holds) != 3 {
			t.Errorf("got %d holds, want 3; summaries (-want +got):\n%s", len(h.Holds), diff)
		}
	}
}

// TestMergeDistrustsSubtractedWait uses a listed hold whose wait spans a change of leader, which
// only the listing node has included in its measurement.
func TestMergeDistrustsSubtractedWait(t *testing.T) {
	for waited, wantKnown := range map[time.Duration]bool{0: true, 3 * time.Second: false} {
		coverage := []wire.Period{agoPeriod(900, 0)}
		summarizing := wire.HistoryReply{Filtered: true, Coverage: coverage, Summaries: []wire.HistorySummary{{
			Name: "x", Period: agoPeriod(50, 10), Count: 2, Waited: 4 * time.Second, WaitKnown: true,
		}}}
		listing := wire.HistoryReply{Filtered: true, Coverage: coverage, Holds: []wire.HoldRecord{{
			Token: 1, StartedAgo: 20 * time.Second, EndedAgo: 20 * time.Second, EndReason: EndReleased,
			Waited: waited, WaitKnown: true,
		}}}
		got := mergeReplies(HistoryQuery{Name: "x"}, listing, summarizing).Summaries
		if len(got) != 1 || got[0].Waited != 4*time.Second-waited || got[0].WaitKnown != wantKnown {
			t.Errorf("listed wait of %v: got %+v, want the remainder and WaitKnown = %t", waited, got, wantKnown)
		}
	}
}

// TestMergePrefersSummaryWithMostUnlistedHolds uses a node that missed the start of a minute and
// has lost its memory of recent holds. Its summary is the larger one, but counts only holds that
// the other node lists.
func TestMergePrefersSummaryWithMostUnlistedHolds(t *testing.T) {
	steady := wire.HistoryReply{
		Filtered: true, Coverage: []wire.Period{agoPeriod(900, 0)},
		Summaries: []wire.HistorySummary{{Name: "x", Period: agoPeriod(50, 40), Count: 2}},
	}
	for i := range uint64(3) {
		ago := time.Duration(20-i) * time.Second
		steady.Holds = append(steady.Holds,
			wire.HoldRecord{Token: 1 + i, StartedAgo: ago, EndedAgo: ago, EndReason: EndReleased})
	}
	restarted := wire.HistoryReply{
		Filtered: true, Coverage: []wire.Period{agoPeriod(35, 0)},
		Summaries: []wire.HistorySummary{{Name: "x", Period: agoPeriod(20, 18), Count: 3}},
	}
	if got := mergeReplies(HistoryQuery{Name: "x"}, restarted, steady).Summaries; len(got) != 1 || got[0].Count != 2 {
		t.Errorf("got summaries %+v, want one that counts 2 holds", got)
	}
}

// TestMergeDropsStaleCurrentHold uses a partitioned node whose lock table still contains a hold.
// The other node omits that hold, because it ended before the queried period.
func TestMergeDropsStaleCurrentHold(t *testing.T) {
	stale := wire.HistoryReply{
		Filtered: true, Index: 10, Coverage: []wire.Period{agoPeriod(900, 500)},
		Holds: []wire.HoldRecord{{Token: 1, StartedAgo: 10 * time.Minute}},
	}
	q := HistoryQuery{Name: "x", Since: mergeNow.Add(-time.Minute)}
	// If the other node started recording later, the hold may have ended during the period.
	for recordedFor, want := range map[int]int{900: 0, 550: 0, 30: 1} {
		current := wire.HistoryReply{Filtered: true, Index: 20, Coverage: []wire.Period{agoPeriod(recordedFor, 0)}}
		if h := mergeReplies(q, stale, current); len(h.Holds) != want {
			t.Errorf("other node recorded %ds: got holds %+v, want %d", recordedFor, h.Holds, want)
		}
	}
}

// TestMergeCutoffAdvances checks that the cutoff includes the newest omitted record even if it is
// printed in milliseconds, and that it is zero if it would return the same page again.
func TestMergeCutoffAdvances(t *testing.T) {
	r := wire.HistoryReply{Filtered: true, Truncated: true, CutoffAgo: time.Minute + 100*time.Microsecond}
	next := mergeNow.Add(-time.Minute)
	for _, test := range []struct{ until, want time.Time }{
		{time.Time{}, next},
		{next.Add(time.Second), next},
		{next, time.Time{}},
		{next.Add(time.Millisecond - 1), time.Time{}}, // --until includes the whole millisecond
		{next.Add(-time.Second), time.Time{}},
	} {
		if h := mergeReplies(HistoryQuery{Until: test.until}, r); !h.Truncated || !h.Cutoff.Equal(test.want) {
			t.Errorf("until %v: got cutoff %v, truncated: %t; want %v", test.until, h.Cutoff, h.Truncated, test.want)
		}
	}
}

// TestMergeFiltersReplyThatIgnoresSearch merges the reply of a 0.5.0 node, in which other locks have
// displaced the matching records.
func TestMergeFiltersReplyThatIgnoresSearch(t *testing.T) {
	q := HistoryQuery{Search: "QUIET"}
	coverage := []wire.Period{agoPeriod(100, 0)}
	busy := []wire.HistorySummary{{Name: "busy", Period: agoPeriod(9, 8), Count: 1}}
	old := wire.HistoryReply{
		Filtered: true, Index: 2, Coverage: coverage, Truncated: true, CutoffAgo: 10 * time.Second,
		Holds:       []wire.HoldRecord{{Name: "busy", Token: 2}, {Name: "Quiet/new", Token: 3}},
		FailedWaits: []wire.FailedWait{{Name: "busy"}}, Summaries: busy, WaitSummaries: busy,
	}
	h := mergeReplies(q, old)
	if len(h.Holds) != 1 || len(h.FailedWaits)+len(h.Summaries)+len(h.WaitSummaries) != 0 {
		t.Errorf("got %+v, want only the hold of Quiet/new", h)
	}
	cutoff := mergeNow.Add(-old.CutoffAgo)
	if !h.Truncated || !h.Cutoff.Equal(cutoff) || len(h.Coverage) != 1 || !h.Coverage[0].From.After(cutoff) {
		t.Errorf("got %+v, want a truncated result that covers only the time after %v", h, cutoff)
	}

	// The old node has applied more entries, but its reply does not show that this hold has ended.
	lagging := wire.HistoryReply{
		Filtered: true, Index: 1, Coverage: coverage,
		Holds: []wire.HoldRecord{{Name: "quiet/old", Token: 1, StartedAgo: time.Minute}},
	}
	if h := mergeReplies(q, old, lagging); len(h.Holds) != 2 {
		t.Errorf("got holds %+v, want those of quiet/old and Quiet/new", h.Holds)
	}
}
