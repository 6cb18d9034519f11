//go:build unix

package inspectcmd

import (
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
)

func TestLatestShowsHungJobFirstWithItsHolder(t *testing.T) {
	holds := []client.HoldRecord{pastHold("old-host", 0, 0, 1), pastHold("hung-host", 5, 5, 0), pastHold("b", 8, 8, 9)}
	holds[1].Ended, holds[1].How = time.Time{}, client.EndUnknown
	holds[2].Name = "healthy"
	var out strings.Builder
	h := client.History{Holds: holds, End: secondOfDay(60)}
	if err := writeLatestTable(&out, 0, &client.HistoryQuery{Latest: true}, &h, false); err != nil {
		t.Fatal(err)
	}
	if first := strings.Split(out.String(), "\n")[1]; !strings.HasSuffix(first, " hung-host") {
		t.Errorf("want hung-host in the first row, got:\n%s", &out)
	}
}

func TestLatestReportsIncompleteList(t *testing.T) {
	period := func(from, to int) client.Period { return client.Period{From: secondOfDay(from), To: secondOfDay(to)} }
	for name, h := range map[string]client.History{
		"complete":    {Coverage: []client.Period{period(0, 60)}},
		"truncated":   {Coverage: []client.Period{period(0, 60)}, Truncated: true},
		"gap":         {Coverage: []client.Period{period(0, 10), period(20, 60)}},
		"no leader":   {Coverage: []client.Period{period(0, 10)}},
		"no coverage": {},
	} {
		h.End = secondOfDay(60)
		note := describeIncompleteLatest(&h)
		warns := strings.Contains(note, "incomplete") && strings.Contains(note, "lockd jobs")
		if warns != (name != "complete") {
			t.Errorf("%s: got the note %q", name, note)
		}
	}
}

func TestMisdatedHoldsKeepTheirOrder(t *testing.T) {
	h := client.History{
		Holds:     []client.HoldRecord{pastHold("first", 90, 90, 91), pastHold("second", 10, 10, 11)},
		Summaries: []client.HistorySummary{{Name: "y", Count: 1, To: secondOfDay(1)}},
	}
	h.Holds[1].Token = h.Holds[0].Token + 1
	h.Holds[1].Result = failedRun
	if got := describeLastHold("x", h); !strings.Contains(got, "failed") {
		t.Errorf("describeLastHold = %q, want the failure", got)
	}
	h.Holds[1].Name = "a"
	var names []string
	for _, run := range latestRuns(&h) {
		names = append(names, run.name)
	}
	if want := []string{"y", "x", "a"}; !slices.Equal(names, want) {
		t.Errorf("latest runs: got %q, want %q", names, want)
	}
}
