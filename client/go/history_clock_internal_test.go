package client

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// runsReply returns a reply with one-second holds of "x". The map has their ages by token.
func runsReply(mode Mode, ages map[uint64]time.Duration) wire.HistoryReply {
	r := wire.HistoryReply{Filtered: true}
	for token, age := range ages {
		r.Holds = append(r.Holds, wire.HoldRecord{
			Name: "x", Token: token, Mode: mode, StartedAgo: age + time.Second, EndedAgo: age, EndReason: EndReleased,
		})
	}
	return r
}

func TestMergeFindsLastRunDespiteWrongClock(t *testing.T) {
	type ages = map[uint64]time.Duration
	for name, nodes := range map[string][]ages{
		"ahead":                 {{1: 2 * time.Minute, 2: 0, 3: time.Minute}},
		"behind":                {{1: 3 * time.Minute, 2: 2 * time.Minute, 3: time.Hour}},
		"one node is ahead":     {{2: 0}, {3: time.Minute}, {3: time.Minute}},
		"one of two was behind": {{3: time.Hour}, {2: 2 * time.Minute, 3: time.Minute}},
	} {
		for _, mode := range []Mode{ModeExclusive, ModeSlot} {
			var replies []wire.HistoryReply
			for _, node := range nodes {
				replies = append(replies, runsReply(mode, node))
			}
			for _, q := range []HistoryQuery{{Latest: true}, {Limit: 1}, {Name: "x", Limit: 1}} {
				if holds := mergeReplies(q, replies...).Holds; len(holds) != 1 || holds[0].Token != 3 {
					t.Errorf("%s, %v, %+v: got %+v, want only token 3", name, mode, q, holds)
				}
			}
		}
	}
}

func TestMergeUsesTimesOfMajority(t *testing.T) {
	reply := func(age int) wire.HistoryReply {
		p := agoPeriod(age+1, age)
		r := runsReply(ModeExclusive, map[uint64]time.Duration{1: p.ToAgo})
		r.FailedWaits = []wire.FailedWait{{Name: "x", Period: p}}
		r.Summaries = []wire.HistorySummary{{Name: "x", Period: p, Count: 1}}
		return r
	}
	for _, wrongAge := range []int{0, 3660} {
		for i := range 3 {
			replies := slices.Insert([]wire.HistoryReply{reply(60), reply(60)}, i, reply(wrongAge))
			h := mergeReplies(HistoryQuery{Name: "x"}, replies...)
			got := []time.Time{h.Holds[0].Ended, h.FailedWaits[0].Ended, h.Summaries[0].To}
			if want := slices.Repeat([]time.Time{mergeNow.Add(-time.Minute)}, 3); !slices.Equal(got, want) {
				t.Errorf("node %d reports an age of %ds: got the end times %v, want %v", i, wrongAge, got, want)
			}
		}
	}
}
