package schedule_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/schedule"
)

func mustParse(t *testing.T, text string) *schedule.Schedule {
	t.Helper()
	s, err := schedule.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRunPeriod(t *testing.T) {
	const layout = "2006-01-02 15:04:05" // in UTC
	for _, test := range []struct{ schedule, at, start, end string }{
		{"0 3 * * * Europe/Berlin", "2027-01-05 02:00:00", "2027-01-05 02:00:00", "2027-01-06 02:00:00"},
		{"0 3 * * * Europe/Berlin", "2027-01-05 01:59:59", "2027-01-05 02:00:00", "2027-01-06 02:00:00"},
		{"0 3 * * * Europe/Berlin", "2027-01-05 01:59:58", "2027-01-04 02:00:00", "2027-01-05 02:00:00"},
		{"CRON_TZ=Europe/Berlin\t30 2  * * *\r\n", "2027-03-28 01:00:00", "2027-03-28 01:00:00", "2027-03-29 00:30:00"},
		{"TZ='Europe/Berlin' 30 2 * * *", "2027-10-31 01:10:00", "2027-10-31 00:30:00", "2027-11-01 01:30:00"},
		{"30 2 * * * Europe/Berlin", "2027-10-31 01:30:00", "2027-10-31 00:30:00", "2027-11-01 01:30:00"},
		{"30 * * * * Europe/Berlin", "2027-10-31 01:30:00", "2027-10-31 01:30:00", "2027-10-31 02:30:00"},
		{"0 9 * * Mon-FRI utc", "2027-01-10 12:00:00", "2027-01-08 09:00:00", "2027-01-11 09:00:00"},
		{"CRON_TZ=UTC 0 9 * * sun", "2027-01-10 12:00:00", "2027-01-10 09:00:00", "2027-01-17 09:00:00"},
		{"0 9 * * Wednesday UTC", "2027-01-10 12:00:00", "2027-01-06 09:00:00", "2027-01-13 09:00:00"},
		{"0 9 * * 5L UTC", "2027-01-10 12:00:00", "2026-12-25 09:00:00", "2027-01-29 09:00:00"},
		{"5-59/10 * * * *", "2027-01-10 12:30:00", "2027-01-10 12:25:00", "2027-01-10 12:35:00"},
		{"0 9 * * 7 UTC", "2027-01-10 12:00:00", "2027-01-10 09:00:00", "2027-01-17 09:00:00"},
		{"0 0 13 * 5 UTC", "2027-01-10 12:00:00", "2027-01-08 00:00:00", "2027-01-13 00:00:00"},
		{"0 0 */2 * 5 UTC", "2027-01-10 12:00:00", "2027-01-01 00:00:00", "2027-01-15 00:00:00"},
		{"0 0 L * * UTC", "2027-02-10 12:00:00", "2027-01-31 00:00:00", "2027-02-28 00:00:00"},
		{"0 0 29 feb * UTC", "2097-01-01 00:00:00", "2096-02-29 00:00:00", "2104-02-29 00:00:00"},
		{"@daily Asia/Kolkata", "2027-01-10 12:00:00", "2027-01-09 18:30:00", "2027-01-10 18:30:00"},
		{"@hourly", "2027-01-10 12:30:00", "2027-01-10 12:00:00", "2027-01-10 13:00:00"},
		{"*/60 * * * *", "2027-01-10 12:30:00", "2027-01-10 12:00:00", "2027-01-10 13:00:00"},
		{"*/15 * * * * ?", "2027-01-10 12:30:20", "2027-01-10 12:30:15", "2027-01-10 12:30:30"},
		{"5m", "2027-01-10 12:34:00", "2027-01-10 12:30:00", "2027-01-10 12:35:00"},
		{"@every 1s", "2027-01-10 12:34:00", "2027-01-10 12:34:00", "2027-01-10 12:34:01"},
	} {
		at, _ := time.Parse(layout, test.at)
		s := mustParse(t, test.schedule)
		s.Forget()
		p, ok := s.RunPeriod(at)
		format := func(ms uint64) string { return time.UnixMilli(int64(ms)).UTC().Format(layout) }
		if !ok || format(p.Start) != test.start || format(p.End) != test.end {
			t.Errorf("%q at %s: got %s to %s, want %s to %s",
				test.schedule, test.at, format(p.Start), format(p.End), test.start, test.end)
		}
	}
}

// Every time must be in one period, also where the offset changes by half an hour or at midnight.
func TestPeriodsDivideTheYear(t *testing.T) {
	for _, zone := range []string{"America/New_York", "America/Santiago", "Australia/Lord_Howe", "Pacific/Chatham"} {
		for expression, perYear := range map[string]int{
			"0 0 * * *": 365, "45 1,23 * * *": 730, "15 2 * * *": 365, "50 * * * *": 0,
		} {
			s, start := mustParse(t, expression+" "+zone), time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
			previous, _ := s.PeriodAt(start)
			count := 0
			location, _ := time.LoadLocation(zone)
			next := func(at time.Time, periodEnd uint64) time.Time {
				if _, change := at.Add(-24 * time.Hour).In(location).ZoneBounds(); change.Sub(at) < 48*time.Hour {
					return at.Add(5 * time.Minute)
				}
				return time.UnixMilli(int64(periodEnd))
			}
			for at := start; !at.After(start.AddDate(1, 0, 0)); at = next(at, previous.End) {
				s.Forget()
				p, ok := s.PeriodAt(at)
				ms := uint64(at.UnixMilli())
				if !ok || ms < p.Start || ms >= p.End || (p != previous && p.Start != previous.End) {
					t.Fatalf("%s %s at %v: got %v after %v", expression, zone, at, p, previous)
				}
				if p != previous {
					previous, count = p, count+1
				}
			}
			if perYear != 0 && count != perYear {
				t.Errorf("%s %s: got %d periods, want %d", expression, zone, count, perYear)
			}
		}
	}
}

func TestParseNamesTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "0 fields",
		"daily":                        "expected a cron expression",
		"24h":                          "at most 1h",
		"7m":                           `"*/7 * * * *"`,
		"0,15 * * * *":                 "time zone is missing",
		"*/31 * * * *":                 "time zone is missing",
		"0~30 * * * *":                 `"0~30" is neither`,
		"1500ms":                       "whole seconds",
		"-5m":                          "positive",
		"0 3 * * *":                    `"0 3 * * * Europe/Berlin"`,
		"@daily":                       "time zone is missing",
		"0 * * * mon":                  "time zone is missing",
		"0 3 * * UTC":                  "4 fields",
		"0 3 * * * Berlin":             `"Berlin" is not a time zone`,
		"0 3 * * * Local":              "not a time zone",
		"CRON_TZ= 0 3 * * *":           "not a time zone",
		"0 25 * * * UTC":               "25",
		"0 0 30 2 * UTC":               "never occurs",
		"@reboot":                      "@reboot",
		"@triggered":                   "no scheduled times",
		"0 3 * * * \x1b[2J UTC":        `\x1b`,
		strings.Repeat("1,", 1<<20):    "longer than 512 bytes",
		"0 3 * * * root /bin/true UTC": "7 fields",
	} {
		if _, err := schedule.Parse(text); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%.40q: got the error %q, want one with %q", text, err, want)
		}
	}
}
