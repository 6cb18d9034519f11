//go:build unix

package inspectcmd

import (
	"cmp"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// secondOfDay returns a time on the day on which a synctest bubble starts.
func secondOfDay(n int) time.Time { return time.Date(2000, 1, 1, 0, 0, n, 0, time.UTC) }

// pastHold returns a released hold of the lock "x". Its times are in seconds.
func pastHold(identity string, queued, began, ended int) client.HoldRecord {
	return client.HoldRecord{
		Name: "x", Identity: identity, Token: uint64(began + 1), Session: client.SessionID{1},
		Began: secondOfDay(began), Ended: secondOfDay(ended), How: client.EndReleased,
		Waited: time.Duration(began-queued) * time.Second, WaitKnown: true,
	}
}

func TestHistoryTableShowsOutcomesAndWaits(t *testing.T) {
	holds := []client.HoldRecord{
		pastHold("plain", 0, 0, 10), pastHold("failed", 4, 10, 12), pastHold("killed", 20, 20, 40),
		pastHold("at-least", 50, 50, 100), pastHold("old-node", 110, 110, 111), pastHold("leader", 0, 120, 130),
		pastHold("finished", 140, 140, 0),
	}
	holds[1].Result = failedRun
	holds[2].How, holds[2].Result.Outcome = client.EndExpired, client.OutcomeInterrupted
	holds[2].Liveness = client.LivenessDisconnected
	for _, r := range []*client.HoldRecord{&holds[3], &holds[6]} {
		r.Result, r.Retained, r.Worked, r.Session = succeededRun, true, 2*time.Second, client.SessionID{}
	}
	holds[4].WaitKnown, holds[5].Origin.Candidate = false, true
	holds[6].Ended, holds[6].How, holds[6].FreeAt = time.Time{}, client.EndUnknown, secondOfDay(190)
	h := client.History{Holds: holds, Summaries: []client.HistorySummary{{
		From: secondOfDay(131), To: secondOfDay(139), Name: "x", Count: 30,
		Waited: 9 * time.Second, LongestWait: time.Second,
	}}}
	var b strings.Builder
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(150 * time.Second)
		for _, width := range []int{0, 80, minWideTerminal} {
			layout := historyLayout{workColumns: width == minWideTerminal}
			rows := newTestContext(nil, nil, nil).historyRows(&client.HistoryQuery{Name: "x"}, &h, layout, false)
			if err := writeHistoryTable(&b, width, rows, layout); err != nil {
				t.Fatal(err)
			}
			b.WriteString("--\n")
		}
	})
	clitest.CheckGolden(t, "history.txt", b.String())
}

func TestLongestWaitNamesItsCause(t *testing.T) {
	waiter, standby, otherLock := pastHold("w", 10, 30, 31), pastHold("s", 0, 99, 100), pastHold("o", 0, 0, 30)
	standby.Origin.Candidate, otherLock.Name = true, "y"
	unknown := pastHold("u", 40, 40, 41)
	unknown.WaitKnown = false
	day := client.Period{From: secondOfDay(0), To: secondOfDay(86400)}
	holds := func(list ...client.HoldRecord) client.History {
		return client.History{Holds: list, Coverage: []client.Period{day}}
	}
	summarized, gaveUp := holds(pastHold("a", 0, 0, 12), waiter), holds(pastHold("a", 0, 0, 60))
	summarized.Summaries = []client.HistorySummary{{Period: day, Name: "x", WaitKnown: true}}
	gaveUp.FailedWaits = []client.FailedWait{
		{Person: waiter.Person, Name: "x", Began: secondOfDay(10), Ended: waiter.Began},
		{Person: standby.Person, Name: "x", Began: secondOfDay(0), Ended: secondOfDay(60), Outcome: "skipped"},
		{Person: standby.Person, Name: "x", Began: secondOfDay(0), Ended: secondOfDay(70), Outcome: "period over"},
	}
	const start = `longest wait: w waited 20s for "x" at 2000-01-01 00:00:10, blocked by `
	for name, test := range map[string]struct {
		query           client.HistoryQuery
		result, lookUps client.History
		want            string
	}{
		"no wait":      {result: holds(pastHold("a", 0, 0, 9))},
		"only standby": {result: holds(pastHold("a", 0, 0, 99), standby)},
		"sum per client": {
			result: holds(otherLock, pastHold("a", 0, 0, 18),
				pastHold("b", 18, 18, 24), pastHold("b", 24, 24, 30), waiter),
			want: start + "b (12s) and a (8s)",
		},
		"concurrent holds": {
			result: holds(pastHold("a", 0, 0, 30), pastHold("a", 1, 1, 29), waiter, standby), want: start + "a (20s)",
		},
		"failed wait": {result: gaveUp, want: start + "a (20s)"},
		"summarized":  {result: summarized, want: start + "summarized holds (18s) and a (2s)"},
		"lock-delay": {
			result: holds(pastHold("a", 0, 0, 25), waiter),
			want:   start + "a (15s) and a lock-delay or another lock (5s)",
		},
		"not covered": {
			result: client.History{Holds: []client.HoldRecord{waiter}}, want: start + "holds outside this result (20s)",
		},
		"filtered": {
			query: client.HistoryQuery{Latest: true}, result: holds(waiter), lookUps: holds(pastHold("a", 0, 0, 30)),
			want: strings.Replace(start, ":", " of only these holds:", 1) + "a (20s)",
		},
		"unknown wait": {
			result: holds(pastHold("a", 0, 0, 30), waiter, unknown),
			want:   start + "a (20s)\nnot all waits were recorded",
		},
		"only a summary": {
			result: client.History{Summaries: []client.HistorySummary{
				{Name: "x", LongestWait: time.Second, WaitKnown: true},
			}},
			want: `longest summarized wait: 1s for "x"; summaries do not record clients`,
		},
	} {
		lookUp := func(client.HistoryQuery) client.History { return test.lookUps }
		if got := strings.Join(describeLongestWait(&test.query, &test.result, lookUp), "\n"); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

// TestHistoryFindsProblemJobs checks that the history identifies the job that failed, the job that
// was killed, the job that has stopped running and the client that caused the longest wait.
func TestHistoryFindsProblemJobs(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	results := map[string]client.Result{"failed": failedRun, "killed": {Outcome: client.OutcomeInterrupted}}
	finishJob(t, clitest.MustLock(t, c, "stopped"), succeededRun)
	finishJob(t, clitest.MustLock(t, c, "fixed"), failedRun)
	for range 15 { // some are summarized
		finishJob(t, clitest.MustLock(t, c, "failed"), succeededRun)
	}
	for _, name := range []string{"failed", "killed", "fixed", "slow"} {
		finishJob(t, clitest.MustLock(t, c, name), cmp.Or(results[name], succeededRun))
	}
	clitest.MustLock(t, c, "slow")
	checkOutput(t, endpoint, "lease acquire slow --identity victim --wait 200ms", exit.NotAcquired, "not acquired")

	checkOutput(t, endpoint, "history --latest", 0, `^NAME +OUTCOME +EXIT +STARTED +WORKED +NOW +HOLDER\n`+
		`stopped +succeeded +- +\S+ ago .*\nfailed +failed +3 .*\nkilled +interrupted .*\nfixed +succeeded .*\n`+
		`slow +succeeded .* running \d.*\ncomplete since .*\nlockd: .* --since `)
	checkOutput(t, endpoint, "history --latest --limit 2", 0, `list is incomplete: .* lockd jobs`)
	checkOutput(t, endpoint, "history --outcome interrupted", 0, `DETAILS\nkilled .* interrupted, held .*\ncomplete`)
	checkOutput(t, endpoint, "history --outcome failed", 0, `DETAILS\nfixed .*\nfailed .*"disk full".*\ncomplete`)
	checkOutput(t, endpoint, "history fixed --at now --outcome interrupted", exit.Failure, `no (hold|record) of`)
	stdout, stderr, _ := runAgainst(t, endpoint, "history", "--since", "1h")
	if !regexp.MustCompile(`longest wait: victim.* for "slow" at .*, blocked by the-test`).MatchString(stderr) ||
		!regexp.MustCompile(`\ncomplete since .*\n$`).MatchString(stdout) {
		t.Errorf("want the coverage as the last line and the longest wait as a note; got:\n%s%s", stdout, stderr)
	}
}
