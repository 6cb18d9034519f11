//go:build unix

package main

import (
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// TestHistoryAfterRestart checks that the history is collected from all nodes. It queries a node
// that has restarted and has therefore lost its own in-memory history.
func TestHistoryAfterRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	holder := newTestClient(t, c.Endpoints()[1])
	l := mustLock(t, holder, "jobs/a")
	heldAt := time.Now()
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Crash(0)
	c.Run(0)
	c.WaitReady()
	endpoint := c.Endpoints()[0]
	stdout, stderr, code := runSubprocess(t, endpoint, "history", "jobs/a", "--at", heldAt.Format("15:04"))
	if code != 0 || stderr != "" || !strings.Contains(stdout, "the-test") || !strings.Contains(stdout, "released") {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	for timeArg, wantText := range map[string]string{
		time.Now().Add(time.Second).Format(time.DateTime): `lockd: "jobs/a" was not held at `,
		"2020-01-01 02:00": `lockd: no record of "jobs/a" at that time; the history starts at `,
	} {
		stdout, stderr, code := runSubprocess(t, endpoint, "history", "jobs/a", "--at", timeArg)
		if code != exit.Failure || stdout != "" || !strings.HasPrefix(stderr, wantText) {
			t.Errorf("--at %s: got exit code %d (want %d), output:\n%s%s", timeArg, code, exit.Failure, stdout, stderr)
		}
	}
}

// TestParseTime checks that a time without a date refers to its most recent occurrence, and that a
// time without seconds covers a whole minute.
func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 1, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"01:30":                "2026-03-01 01:30:00 1m0s",
		"02:00":                "2026-02-28 02:00:00 1m0s",
		"00:00:05":             "2026-03-01 00:00:05 1s",
		"2026-01-31 02:00":     "2026-01-31 02:00:00 1m0s",
		"2026-01-31T02:00:01Z": "2026-01-31 02:00:01 1s",
		"2 o'clock":            "",
		"24:00":                "",
	} {
		got := ""
		if s, err := parseTime(text, now); err == nil {
			got = s.start.Format(time.DateTime) + " " + s.end.Sub(s.start).String()
		}
		if got != want {
			t.Errorf("parseTime(%q) = %q, want %q", text, got, want)
		}
	}
	span, err := parseTime("01:00", now)
	if err != nil {
		t.Fatal(err)
	}
	atMinute := func(minute int) time.Time { return now.Add(time.Duration(minute-30) * time.Minute) }
	for _, test := range []struct {
		hold client.HoldRecord
		want bool
	}{
		{client.HoldRecord{Began: atMinute(-1), Ended: atMinute(5), How: client.EndReleased}, true},
		{
			client.HoldRecord{
				Began: atMinute(0).Add(time.Second), Ended: atMinute(0).Add(2 * time.Second), How: client.EndReleased,
			},
			true,
		},
		{client.HoldRecord{Began: atMinute(-2), Ended: atMinute(-1), How: client.EndReleased}, false},
		{client.HoldRecord{Began: atMinute(1)}, false},
		{client.HoldRecord{Began: atMinute(-60)}, true},
	} {
		if span.overlaps(test.hold) != test.want {
			t.Errorf("overlaps(%+v) = %t, want %t", test.hold, !test.want, test.want)
		}
	}
}
