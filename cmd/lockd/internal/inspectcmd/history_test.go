//go:build unix

package inspectcmd

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestHistoryAfterRestart checks that the history is collected from all nodes. It queries a node
// that crashed right after the release.
func TestHistoryAfterRestart(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3)
	holder := clitest.NewClient(t, c.Endpoints()[1])
	l := clitest.MustLock(t, holder, "jobs/a")
	heldAt := time.Now()
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Crash(0)
	c.Run(0)
	c.WaitReady()
	endpoint := c.Endpoints()[0]
	stdout, stderr, code := runAgainst(t, endpoint, "history", "jobs/a", "--at", heldAt.Format("15:04"))
	if code != 0 || stderr != "" || !strings.Contains(stdout, "the-test") || !strings.Contains(stdout, "released") {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	stdout, _, _ = runAgainst(t, endpoint, "history", "jobs/a", "--at", heldAt.Format("15:04"), "-v")
	if !strings.Contains(stdout, "\ncomplete from ") {
		t.Errorf("--at -v does not state the covered period:\n%s", stdout)
	}
	for timeArg, wantText := range map[string]string{
		time.Now().Add(time.Second).Format(time.DateTime): `lockd: "jobs/a" was not held at `,
		"2020-01-01 02:00": `lockd: no record of "jobs/a" at 2020-01-01 02:00:00; the history starts at `,
	} {
		stdout, stderr, code := runAgainst(t, endpoint, "history", "jobs/a", "--at", timeArg)
		if code != exit.Failure || stdout != "" || !strings.HasPrefix(stderr, wantText) {
			t.Errorf("--at %s: got exit code %d (want %d), output:\n%s%s", timeArg, code, exit.Failure, stdout, stderr)
		}
	}
}

// TestParseTime checks that a time without a date refers to its most recent occurrence, and that a
// time without seconds covers a whole minute.
func TestParseTime(t *testing.T) {
	tier.System(t)
	now := time.Date(2026, 3, 1, 1, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"01:30":                         "2026-03-01 01:30:00 1m0s",
		"02:00":                         "2026-02-28 02:00:00 1m0s",
		"00:00:05":                      "2026-03-01 00:00:05 1s",
		"2026-01-31 02:00":              "2026-01-31 02:00:00 1m0s",
		"2026-01-31T02:00:01Z":          "2026-01-31 02:00:01 1s",
		"yesterday 22:00":               "2026-02-28 22:00:00 1m0s",
		"Today 1:05":                    "2026-03-01 01:05:00 1m0s",
		"yesterday":                     "2026-02-28 00:00:00 24h0m0s",
		"10 pm":                         "2026-02-28 22:00:00 1m0s",
		"2026-01-31":                    "2026-01-31 00:00:00 24h0m0s",
		"2026-01-31T02:00":              "2026-01-31 02:00:00 1m0s",
		"2026-01-31T02:00:01.250+01:00": "2026-01-31 01:00:01 1ms",
		"12h":                           "2026-02-28 13:30:00 1ns",
		"1d12h":                         "2026-02-27 13:30:00 1ns",
		"7 days ago":                    "2026-02-22 01:30:00 1ns",
		"noon":                          "2026-02-28 12:00:00 1m0s",
		"midnight":                      "2026-03-01 00:00:00 1m0s",
		"2026-01-31 midnight":           "2026-01-31 00:00:00 1m0s",
		"yesterday noon":                "2026-02-28 12:00:00 1m0s",
		"99999999999d":                  "",
		"2026-02-30":                    "",
		"":                              "",
		"2 o'clock":                     "",
		"24:00":                         "",
	} {
		got := ""
		if s, err := parseTime(text, now); err == nil {
			got = s.start.Format(time.DateTime) + " " + s.end.Sub(s.start).String()
		}
		if got != want {
			t.Errorf("parseTime(%q) = %q, want %q", text, got, want)
		}
	}
}

// TestCheckHeld checks that --at reports a lock as free only if the history proves it.
func TestCheckHeld(t *testing.T) {
	at := time.Date(2026, 3, 1, 2, 0, 0, 0, time.UTC)
	q := client.HistoryQuery{Name: "x", Since: at, Until: at.Add(time.Minute)}
	later := at.Add(time.Hour)
	covered := []client.Period{{From: q.Since, To: q.Until}}
	for _, test := range []struct {
		history client.History
		want    string
	}{
		{client.History{Coverage: covered}, `"x" was not held at 2026-03-01 02:00:00`},
		{client.History{Holds: []client.HoldRecord{{Began: at.Add(-time.Hour)}}}, "<nil>"},
		{
			client.History{Coverage: covered, LaterGaps: []client.Period{{From: later, To: later}}},
			"a hold is missing if it ended in the gap from 2026-03-01 03:00:00",
		},
		{
			client.History{Coverage: covered, Summaries: []client.HistorySummary{{Period: covered[0], Count: 41}}},
			"41 short holds were summarized from 2026-03-01 02:00:00 to 02:01:00",
		},
		{client.History{Start: at.Add(time.Hour), End: q.Until}, "the history starts at 2026-03-01 03:00:00"},
		{client.History{Start: at.Add(-time.Hour), End: q.Until}, "no responding node was recording then"},
		{
			client.History{Coverage: []client.Period{{From: at, To: at.Add(time.Second)}}},
			"covers only 2026-03-01 02:00:00 to 02:00:01",
		},
	} {
		if got := fmt.Sprint(checkHeld(&q, &test.history, at.Add(2*time.Hour))); !strings.Contains(got, test.want) {
			t.Errorf("checkHeld(%+v) = %s, want %s", test.history, got, test.want)
		}
	}
}

// TestHistoryTable checks that the details of a break are shown, are inert, and fit the terminal.
func TestEmptyHistoryNamesTheSearch(t *testing.T) {
	at := time.Date(2026, 3, 1, 2, 0, 0, 0, time.UTC)
	q := client.HistoryQuery{Prefix: "jobs/", Search: "night", Since: at, Until: at}
	h := client.History{Coverage: []client.Period{{From: at, To: at}}}
	for _, got := range []string{describeNoMatch(&q), fmt.Sprint(checkHeld(&q, &h, at))} {
		if want := `lock with prefix "jobs/" whose name contains "night"`; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

func TestHistoryTable(t *testing.T) {
	const hostile = "a\x1b[2J\nb\u202e"
	began := time.Date(2026, 3, 1, 23, 0, 0, 0, time.UTC)
	hold := client.HoldRecord{
		Identity: strings.Repeat(hostile, 9), Name: strings.Repeat(hostile, 9), Token: 1 << 52,
		Began: began, Ended: began.Add(2 * time.Hour), How: client.EndReleased,
		Result: client.Result{Outcome: client.OutcomeFailed, Message: hostile},
		Origin: client.Origin{Program: hostile, Account: "batch", TraceID: strings.Repeat("f", 32)},
		Break: client.BreakRecord{
			By: hostile, Account: "oncall", Reason: "stuck" + hostile, At: began.Add(time.Minute),
		},
	}
	for _, withNames := range []bool{false, true} {
		for _, width := range []int{0, 80} {
			var b strings.Builder
			layout := historyLayout{withNames: withNames}
			rows := []historyRow{newHoldRow(&hold, hostile, layout)}
			if err := writeHistoryTable(&b, width, rows, layout); err != nil {
				t.Fatal(err)
			}
			got := b.String()
			if strings.ContainsAny(got, "\x1b\u202e") || width == 0 && strings.Count(got, "\n") != 2 {
				t.Errorf("output contains control characters: %q", got)
			}
			if width > 0 {
				clitest.CheckWidth(t, got)
			}
			for _, want := range []string{"held 2h", "account batch", "(account oncall) at 23:01:00", `"stuck`, "fff"} {
				if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
					t.Errorf("output does not contain %q:\n%s", want, got)
				}
			}
		}
	}
}

func TestHistoryRejectsInvalidFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"":                        "missing NAME",
		"x --prefix y":            "NAME and --prefix cannot be combined",
		"x --search y":            "NAME and --search cannot be combined",
		"x --at 02:00 --since 1h": "--at cannot be combined",
		"--since 1h --until 2h":   "is after --until",
		"--since 2999-01-01":      "is in the future",
		"--since 12":              `invalid time "12"`,
		"--ended expired,lost":    `unknown end reason "lost"`,
		"--ended expired,failed":  "use --outcome failed",
		"--failed":                "use --outcome failed",
		"--outcome killed":        "use succeeded, failed or interrupted",
		"--limit 0":               "invalid --limit 0 (use 1 to 1000)",
	} {
		_, stderr, code := runAgainst(t, "127.0.0.1:1", strings.Fields("history "+args)...)
		if code != exit.Usage || !strings.Contains(stderr, want) {
			t.Errorf("history %s: got exit code %d and %q, want %d and %q", args, code, stderr, exit.Usage, want)
		}
	}
}

// TestPipedHistoryEndsWithCompleteSince checks the last line that scripts expect.
// Every hold that ended after its time must be listed.
func TestPipedHistoryEndsWithCompleteSince(t *testing.T) {
	start := time.Date(2026, 3, 1, 2, 0, 0, 0, time.UTC)
	middle, end := start.Add(time.Hour), start.Add(2*time.Hour)
	for _, test := range []struct {
		name    string
		history client.History
		want    time.Time
	}{
		{"complete", client.History{Since: start, Coverage: []client.Period{{From: start, To: end}}}, start},
		{"no leader", client.History{Since: start, Coverage: []client.Period{{From: start, To: middle}}}, end},
		{"no coverage", client.History{Since: end}, end},
		{"summarized", client.History{
			Since: middle, Coverage: []client.Period{{From: start, To: end}},
			Summaries: []client.HistorySummary{{From: start, To: middle, Count: 1}},
		}, middle},
	} {
		var stdout, stderr strings.Builder
		c := newTestContext(&stdout, &stderr, new(flag.FlagSet))
		test.history.End, test.history.Holds = end, []client.HoldRecord{{}}
		err := c.printHistory(&client.HistoryQuery{Name: "x"}, &test.history)
		if want := "complete since " + formatLocalTime(test.want) + "\n"; err != nil ||
			!strings.HasSuffix(stdout.String(), "\n"+want) {
			t.Errorf("%s: got %q, %v; want %q", test.name, &stdout, err, want)
		}
		if isComplete := test.want.Equal(start); isComplete != (stderr.Len() == 0) {
			t.Errorf("%s: got notes %q, want notes only for an incomplete history", test.name, &stderr)
		}
	}
}

func TestHistoryMarksEstimatedStartOfCurrentHold(t *testing.T) {
	row := newHoldRow(&client.HoldRecord{Began: time.Now(), BeganEstimated: true}, "", historyLayout{})
	if got := strings.Join(row.details, "\n"); !strings.Contains(got, "the grant was not recorded") {
		t.Errorf("got details %q, want a note about the estimated start", got)
	}
}

// TestHistoryPeriod checks how times without a date are resolved, and that a day other than the
// current one is stated.
func TestHistoryClaimsNoDurationForForgottenHold(t *testing.T) {
	hold := client.HoldRecord{Began: time.Now().Add(-time.Hour), Ended: time.Now(), How: client.EndForgotten}
	details := strings.Join(newHoldRow(&hold, "", historyLayout{}).details, "; ")
	if !strings.Contains(details, "ended earlier") || strings.Contains(details, "held") {
		t.Errorf("got details %q, want no duration and a note that the hold may have ended earlier", details)
	}
}

func TestHistoryPeriod(t *testing.T) {
	now := time.Date(2026, 3, 2, 15, 11, 0, 0, time.FixedZone("", 2*60*60))
	for _, test := range []struct{ since, until, want, wantNote string }{
		{"15:00", "16:00", "03-02 15:00 03-02 16:00", ""},
		{"15:00", "15:00", "03-02 15:00 03-02 15:00", ""},
		{"22:00", "02:00", "03-01 22:00 03-02 02:00", "--since 22:00 means 2026-03-01 22:00:00"},
		{"2026-01-31 22:00", "midnight", "01-31 22:00 02-01 00:00", "--until midnight means 2026-02-01 00:00:00"},
		{"13:00 UTC", "14:00utc", "03-02 15:00 03-02 16:00", ""},
		{"2026-01-31T02:00:00 UTC", "today UTC", "01-31 04:00 03-03 01:59", ""},
		{"", "16:00", "01-01 00:00 03-01 16:00", "--until 16:00 means 2026-03-01 16:00:00"},
	} {
		flags := new(flag.FlagSet)
		for name, value := range map[string]string{"since": test.since, "until": test.until} {
			if flags.String(name, "", ""); value != "" {
				_ = flags.Set(name, value)
			}
		}
		var stderr strings.Builder
		c := newTestContext(nil, &stderr, flags)
		since, until, err := c.historyPeriod(now)
		got := since.Format("01-02 15:04 ") + until.Format("01-02 15:04")
		if note := strings.TrimPrefix(strings.TrimSpace(stderr.String()), "lockd: "); err != nil ||
			got != test.want || note != test.wantNote {
			t.Errorf("%+v: got %s, %v and the note %q", test, got, err, note)
		}
	}
}

func TestHistoryExplainsEmptyResult(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "mine/a")
	for args, want := range map[string]string{
		"x":                     `no holds match for "x"`,
		"--ended revoked":       "no holds match for any lock with the given --ended",
		"--outcome failed":      "no holds match for any lock with the given --outcome",
		"x --since 2020-01-01":  `no holds match for "x" since 2020-01-01 00:00:00`,
		"x --until 2020-01-01":  `no holds match for "x" until 2020-01-01 23:59:59`,
		"mine/":                 "use --prefix mine/\n",
		"mine/*":                "use --prefix mine/\n",
		"--prefix mine/*":       "use --prefix mine/\n",
		"mine/ --at 2020-01-01": "use --prefix mine/\n",
	} {
		stdout, stderr, code := runAgainst(t, endpoint, strings.Fields("history "+args)...)
		if !strings.Contains(stderr, want) || strings.Contains(stdout, "match") ||
			(code != 0) != strings.Contains(args, "--at") {
			t.Errorf("history %s: got exit code %d, %q and %q, want the note %q", args, code, stdout, stderr, want)
		}
	}
	if _, stderr, _ := runAgainst(t, endpoint, "history", "--prefix", "mine/"); stderr != "" {
		t.Errorf("got the note %q, although a hold matches", stderr)
	}
}
