package historystore_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/storage/historystore"
)

func TestRecordsSurviveRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		start := time.Now()
		e := locktable.Event{
			Kind: locktable.HoldStarted, Name: "a", At: n.clock(), Since: n.clock(), Token: 9, Waited: time.Second,
			Session: testSession, Mode: locktable.Shared, Metadata: []byte("host"), Account: "ci",
			Value: []byte("payload"),
		}
		n.commit(e)
		n.sleep(3 * time.Second)
		n.commit(locktable.Event{
			Kind: locktable.WaitFailed, Name: "a", At: n.clock(), Since: e.Since, Session: testSession, Seq: 4,
			Mode: locktable.Exclusive, Code: locktable.TimedOut,
		})
		e.Broken = &locktable.BreakMark{By: "ann", Account: "ops", Reason: "stuck", At: e.Since + time.Second}
		n.end(e, locktable.Broken)
		want := []historystore.Record{{
			Kind: historystore.Hold, Name: "a", Began: start, Ended: time.Now(), EndReason: locktable.Broken,
			Session: testSession.PublicRef(), Mode: locktable.Shared, Metadata: []byte("host"), Account: "ci",
			Token: 9, Waited: time.Second, WaitKnown: true,
			Break: &historystore.Break{By: "ann", Account: "ops", Reason: "stuck", At: start.Add(time.Second)},
		}, {
			Kind: historystore.FailedWait, Name: "a", Began: start, Ended: time.Now(),
			Session: testSession.PublicRef(), Mode: locktable.Exclusive, Seq: 4, Outcome: locktable.TimedOut,
		}}
		for _, phase := range []string{"before the write", "after a restart"} {
			got := n.query(all)
			if diff := cmp.Diff(want, slices.Concat(got.Holds, got.FailedWaits)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", phase, diff)
			}
			n.stop()
			n.open()
		}
		for _, file := range n.fs.files("") {
			data, _ := n.fs.Read(file.Name, 0, file.Size)
			if bytes.Contains(data, testSession.ID[:]) || bytes.Contains(data, e.Value) {
				t.Errorf("%s contains the private session ID or the value", file.Name)
			}
		}
	})
}

func TestFirstBreakIsKept(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		e := locktable.Event{Kind: locktable.BreakStarted, Name: "a", Since: n.clock(), Token: 9}
		var breaks []*historystore.Break
		for _, by := range []string{"ann", "bob", "eve"} {
			n.sleep(time.Second)
			e.At, e.Broken = n.clock(), &locktable.BreakMark{By: by, Account: "ops", Reason: by + "'s", At: n.clock()}
			breaks = append(breaks, &historystore.Break{By: by, Account: "ops", Reason: by + "'s", At: time.Now()})
			n.commit(e)
		}
		n.end(e, locktable.Broken)
		if b := n.store.FirstBreak(e.Token, e.Broken); b != nil {
			t.Errorf("the break %+v is still in memory after the hold ended", b)
		}
		n.stop()
		n.open()
		holds := n.query(all).Holds
		if len(holds) != 1 || !cmp.Equal(holds[0].FirstBreak, breaks[0]) || !cmp.Equal(holds[0].Break, breaks[2]) {
			t.Errorf("got %+v, want one hold with the breaks by ann and eve", holds)
		}
	})
}

func TestQueryFilters(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		start := time.Now()
		n.hold("jobs/a", time.Minute, locktable.Released)
		n.hold("jobs/ab", time.Second, locktable.Expired)
		n.hold("other", time.Second, locktable.Closed)
		n.hold("jobs/c", time.Second, locktable.Released)
		at := start.Add(30 * time.Second)
		n.wantHolds(historystore.Query{Name: "jobs/a"}, "jobs/a")
		n.wantHolds(historystore.Query{Prefix: "jobs/"}, "jobs/a", "jobs/ab", "jobs/c")
		n.wantHolds(historystore.Query{Since: at, Until: at}, "jobs/a")
		n.wantHolds(historystore.Query{Since: at.Add(31500 * time.Millisecond)}, "other", "jobs/c")
		n.wantHolds(historystore.Query{Since: at.AddDate(500, 0, 0)})
		n.wantHolds(historystore.Query{EndReasons: []locktable.EndReason{locktable.Expired, locktable.Closed}},
			"jobs/ab", "other")
		n.wantHolds(historystore.Query{Limit: 1, Visible: func(name string) bool { return name != "jobs/c" }}, "other")
		for limit, want := range map[int]bool{3: true, 4: false} {
			if got := n.query(historystore.Query{Limit: limit}).Truncated[historystore.Hold]; got != want {
				t.Errorf("limit %d: Truncated = %t, want %t", limit, got, want)
			}
		}
		if _, err := n.store.Query(t.Context(), historystore.Query{Limit: historystore.MaxLimit + 1}); err == nil {
			t.Error("Query accepted a limit above the maximum")
		}
	})
}

func TestQuerySkipsSegments(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.flood(5000)
		n.sleep(time.Minute)
		for _, q := range []historystore.Query{{Limit: 10}, {Since: time.Now()}, expired} {
			n.fs.set(func() { n.fs.reads = 0 })
			n.query(q)
			if segments := len(n.fs.files("busy")); n.fs.reads > 2 || segments < 10 {
				t.Errorf("Query(%+v) read %d of %d segments, want at most 2", q, n.fs.reads, segments)
			}
		}
	}, func(o *historystore.Options) { o.MaxSize = 16 << 20 })
}

func TestBusyLockIsSummarized(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		for seq := range uint64(100) { // spans several frames
			n.hold("hot", 200*time.Millisecond, locktable.Released)
			n.commit(locktable.Event{
				Kind: locktable.WaitFailed, Name: "hot", At: n.clock(), Since: n.clock() - time.Second, Seq: seq,
				Code: locktable.Skipped + locktable.Code(seq%7), // every outcome of a standby
			})
		}
		n.hold("hot", time.Millisecond, locktable.Expired)
		n.hold("hot", historystore.LongHold, locktable.Released)
		got := n.query(all)
		const summarized = 100 - historystore.MaxPerMinute
		want := []historystore.Record{{
			Kind: historystore.HoldSummary, Name: "hot", EndReason: locktable.Released, Count: summarized,
			Began: got.Holds[0].Began.Add(2 * time.Second), Ended: got.Holds[0].Began.Add(20 * time.Second),
			Total: 18 * time.Second, Longest: 200 * time.Millisecond, LastToken: 100, WaitKnown: true,
		}}
		if diff := cmp.Diff(want, got.HoldSummaries); diff != "" {
			t.Errorf("summaries (-want +got):\n%s", diff)
		}
		if len(got.Holds) != historystore.MaxPerMinute+2 || len(got.FailedWaits) != historystore.MaxPerMinute ||
			len(got.WaitSummaries) != 1 || got.WaitSummaries[0].Count != summarized ||
			got.WaitSummaries[0].Longest != 0 { // a standby is not contention
			t.Errorf("got %d holds, %d waits and wait summaries %+v",
				len(got.Holds), len(got.FailedWaits), got.WaitSummaries)
		}
		for _, w := range got.FailedWaits {
			if want := locktable.Skipped + locktable.Code(w.Seq%7); w.Outcome != want {
				t.Errorf("wait %d has the outcome %d, want %d", w.Seq, w.Outcome, want)
			}
		}
	})
}

// TestRecordingDoesNotAllocate checks the cost that every node pays when it applies an entry. Only
// the buffer of a frame may be allocated, which is shared by hundreds of records.
func TestRecordingDoesNotAllocate(t *testing.T) {
	for _, numNames := range []int{1, 1000} { // summarized and individual records
		synctest.Test(t, func(t *testing.T) {
			l := newPairLoad(t, new(historystore.MemoryFS), numNames)
			for range numNames {
				l.pair()
			}
			if allocs := testing.AllocsPerRun(5000, l.pair); allocs > 0 {
				t.Errorf("%d names: got %v allocations per hold, want 0", numNames, allocs)
			}
			if stats := l.store.Stats(); stats.Recorded != l.events[0].Token {
				t.Errorf("%d names: got %+v, want %d recorded holds", numNames, stats, l.events[0].Token)
			}
		})
	}
}

func TestFloodKeepsNotableAndRareHolds(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("jobs/crashed", time.Second, locktable.Expired)
		start := time.Now()
		n.flood(2000)
		n.hold("jobs/nightly", time.Second, locktable.Released)
		n.flood(10000)
		n.sleep(time.Minute)
		if used := n.fs.used(); used > historystore.MinSize {
			t.Errorf("files use %d bytes, want at most %d", used, historystore.MinSize)
		}
		n.wantHolds(expired, "jobs/crashed")
		n.wantHolds(historystore.Query{Name: "jobs/nightly"}, "jobs/nightly")
		n.wantCovered(expired, start, true)
		n.wantCovered(all, start, false)
		n.wantCovered(all, time.Now(), true)
		if got := n.store.RecentDurations("jobs/nightly"); len(got) != 1 {
			t.Errorf("RecentDurations = %v, want one hold", got)
		}
	}, smallStore)
}

func TestOldRecordsAreDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		start := time.Now()
		for i := range 6 {
			n.hold(fmt.Sprint("lock", i), time.Second, locktable.Expired)
			n.sleep(25 * time.Minute)
		}
		n.wantHolds(all, "lock4", "lock5")
		n.wantCovered(all, start.Add(time.Minute), false)
		n.wantCovered(all, time.Now().Add(-time.Hour), true)
		for _, file := range n.fs.files("notable") {
			if data, _ := n.fs.Read(file.Name, 0, file.Size); strings.Contains(string(data), "lock0") {
				t.Errorf("%s still contains an old record", file.Name)
			}
		}
	}, func(o *historystore.Options) { o.Retention = time.Hour })
}

func TestHoldSpansRestartOfAllNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		start := time.Now()
		e := n.acquire("nightly")
		for _, stop := range []func(){n.crash, n.stop} {
			n.sleep(10 * time.Minute)
			stop()
			n.sleep(20 * time.Minute)
			n.open()
			n.elect()
		}
		if got, ok := n.store.TimeOf(e.Since); !ok || !got.Equal(start) {
			t.Errorf("TimeOf(start of the hold) = %v, %t; want %v", got, ok, start)
		}
		n.end(e, locktable.Released)
		end := time.Now()
		n.stop()
		n.open()
		got := n.query(all)
		if len(got.Holds) != 1 || !got.Holds[0].Began.Equal(start) || !got.Holds[0].Ended.Equal(end) {
			t.Errorf("got holds %+v, want one from %v to %v", got.Holds, start, end)
		}
		if len(got.Coverage) != 1 || !got.Covers(start) || !got.Covers(end) {
			t.Errorf("got coverage %v, want one period, because no entry was missed", got.Coverage)
		}
		if got := n.store.RecentDurations("nightly"); !slices.Equal(got, []time.Duration{end.Sub(start)}) {
			t.Errorf("RecentDurations = %v, want %v", got, end.Sub(start))
		}
	})
}

func TestMissedEntries(t *testing.T) {
	for _, tc := range []struct {
		name        string
		elect, skip bool
		want        []string
	}{
		{name: "same term", want: []string{"missed", "later"}},
		{name: "term with unknown time", elect: true, want: []string{"later"}},
		{name: "snapshot", skip: true, want: []string{"later"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				n.isFollower = true
				n.acquire("first")
				n.isOffline = true
				n.sleep(time.Minute)
				if tc.elect {
					n.elect()
				}
				n.hold("missed", time.Second, locktable.Expired)
				missed := time.Now()
				n.sleep(time.Minute)
				n.wantCovered(all, missed, false)
				if tc.skip {
					n.installSnapshot()
				} else {
					n.reconnect()
				}
				n.hold("later", time.Second, locktable.Expired)
				n.wantHolds(all, tc.want...)
				n.wantCovered(all, missed, len(tc.want) == 2)
				n.wantCovered(all, time.Now(), true)
			})
		})
	}
}

func TestUnobservedStartIsMarked(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.isOffline = true
		n.elect()
		e := n.acquire("a")
		n.sleep(time.Hour)
		n.elect()
		n.reconnect()
		n.end(e, locktable.Expired)
		if got := n.query(all).Holds; len(got) != 1 || !got[0].BeganEstimated {
			t.Errorf("got %+v, want one hold with an estimated start", got)
		}
	})
}

// TestLateEntryDoesNotShiftEarlierTimes uses a follower that catches up shortly after a grant, and
// is then partitioned. The release is the first entry of the term that counts as recent, although
// it arrives seconds late.
func TestLateEntryDoesNotShiftEarlierTimes(t *testing.T) {
	const catchUpDelay = 300 * time.Millisecond
	for _, source := range []string{"log", "snapshot"} {
		t.Run(source, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				n.isFollower = true
				n.elect()
				n.isOffline = true
				n.sleep(time.Minute)
				began, e := time.Now(), n.acquire("a")
				n.sleep(catchUpDelay)
				if source == "snapshot" {
					n.installSnapshot()
				} else {
					n.reconnect()
				}
				n.isOffline = true
				n.sleep(time.Second)
				n.end(e, locktable.Released)
				n.sleep(3 * time.Second)
				n.reconnect()
				if got := n.query(all).Holds; len(got) != 1 || got[0].Began.Sub(began).Abs() > catchUpDelay {
					t.Errorf("got %+v, want one hold that began within %v of %v", got, catchUpDelay, began)
				}
			})
		})
	}
}

// TestPauseDoesNotShiftUnconfirmedTimes uses a leader that stalls between an entry that the node
// replays and the first entry that counts as recent.
func TestPauseDoesNotShiftUnconfirmedTimes(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.isFollower, n.isOffline = true, true
		n.sleep(time.Minute)
		began, e := time.Now(), n.acquire("a")
		n.reconnect()
		n.sleep(2 * time.Minute)
		n.termClock -= time.Minute
		n.end(e, locktable.Released)
		if got := n.query(all).Holds; len(got) != 1 || !got[0].Began.Equal(began) || !got[0].Ended.Equal(time.Now()) {
			t.Errorf("got %+v, want one hold from %v to %v", got, began, time.Now())
		}
	})
}

// TestLagChangesWithinTerm shifts cluster time against the wall clock, as a step of the wall clock
// or a stalled leader does.
func TestLagChangesWithinTerm(t *testing.T) {
	for _, shift := range []time.Duration{time.Minute, -time.Minute} {
		inBubble(t, func(t *testing.T, n *node) {
			n.isFollower = true
			n.hold("before", time.Second, locktable.Expired)
			n.sleep(2 * time.Minute)
			n.termClock += shift
			n.hold("after", time.Second, locktable.Expired)
			got := n.query(all).Holds
			if len(got) != 2 || !got[1].Ended.Equal(time.Now()) || got[1].Ended.Sub(got[1].Began) != time.Second {
				t.Errorf("shift %v: got %+v, want a hold of 1s that ended at %v", shift, got, time.Now())
			}
		})
	}
}

// TestEntriesWithTheSameClusterTime starts and ends a hold at the same cluster time.
func TestEntriesWithTheSameClusterTime(t *testing.T) {
	for name, newTerms := range map[string]uint64{"pause": 0, "election": 1} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				began, e := time.Now(), n.acquire("a")
				n.sleep(time.Minute)
				n.termClock -= time.Minute
				n.position.Term += newTerms
				n.end(e, locktable.Expired)
				got := n.query(all).Holds
				if len(got) != 1 || !got[0].Began.Equal(began) || !got[0].Ended.Equal(time.Now()) {
					t.Errorf("got %+v, want one hold from %v to %v", got, began, time.Now())
				}
			})
		})
	}
}

func TestRestoreKeepsEarlierRecords(t *testing.T) {
	inBubble(t, func(_ *testing.T, n *node) {
		n.hold("old", time.Hour, locktable.Expired)
		n.stop()
		n.sleep(time.Minute)
		down := time.Now()
		n.position = historystore.Position{Incarnation: [16]byte{2}, Index: 1, Term: 1}
		n.log, n.applied, n.termStart = []entry{{Position: n.position}}, 1, time.Now()
		n.open()
		n.hold("new", time.Second, locktable.Expired)
		n.wantHolds(all, "old", "new")
		n.wantHolds(historystore.Query{Since: down}, "new")
		n.wantCovered(all, down.Add(-time.Second), false)
	})
}

// TestResultsAndWaitsAreNeverLost checks a busy lock, and a hold that spans a restart.
func TestResultsAndWaitsAreNeverLost(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		old := n.acquire("old")
		n.stop()
		n.open()
		n.sleep(2 * historystore.ConfirmInterval)
		n.end(old, locktable.Released)
		failure := locktable.Result{Outcome: locktypes.Failed, HasExitCode: true, Message: "disk full"}
		for i := range 50 {
			n.token++
			e := locktable.Event{
				Kind: locktable.HoldStarted, Name: "hot", At: n.clock(), Since: n.clock(), Token: n.token,
				Waited: time.Millisecond,
			}
			n.commit(e)
			if i >= 30 {
				e.WorkEnd = &locktable.WorkEnd{Result: failure}
			}
			n.end(e, locktable.Released)
		}
		n.stop()
		n.open()
		failed := n.query(historystore.Query{Outcomes: []locktypes.Outcome{locktypes.Failed}})
		if len(failed.Holds) != 20 || failed.Holds[19].Result != failure || len(failed.HoldSummaries) != 0 {
			t.Errorf("got %+v, want 20 failures", failed)
		}
		got := n.query(all)
		if s := got.HoldSummaries; len(s) != 1 || !s[0].WaitKnown || s[0].Waited != 20*time.Millisecond {
			t.Errorf("got the summaries %+v, want one with 20 waits of 1ms", s)
		}
		if h := got.Holds[0]; h.Name != "old" || h.WaitKnown {
			t.Errorf("got %+v, want the old hold with an unknown wait", h)
		}
	})
}
