package main

import (
	"fmt"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// timeSpan is the interval that a time on the command line stands for. For example, "02:00" stands
// for the minute from 02:00:00 to 02:01:00.
type timeSpan struct{ start, end time.Time }

// parseTime parses a local time, a date, or a duration before now. A time without a date refers to
// its most recent occurrence.
func parseTime(text string, now time.Time) (timeSpan, error) {
	normalized := strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if normalized == "NOW" {
		return timeSpan{now, now.Add(time.Nanosecond)}, nil
	}
	if age, ok := apitypes.ParseAge(text); ok {
		return timeSpan{now.Add(-age), now.Add(-age + time.Nanosecond)}, nil
	}
	if t, err := time.Parse(time.RFC3339, strings.Replace(normalized, " ", "T", 1)); err == nil {
		if t = t.In(now.Location()); strings.Contains(text, ".") {
			return timeSpan{t, t.Add(time.Millisecond)}, nil
		}
		return timeSpan{t, t.Add(time.Second)}, nil
	}
	day, clock, hasDay := cutDay(normalized, now)
	if hasDay && clock == "" {
		return timeSpan{day, day.AddDate(0, 0, 1)}, nil
	}
	for layout, precision := range map[string]time.Duration{
		"15:04": time.Minute, "15:04:05": time.Second, "3PM": time.Minute, "3:04PM": time.Minute,
	} {
		c, err := time.Parse(layout, strings.NewReplacer(" AM", "AM", " PM", "PM").Replace(clock))
		if err != nil {
			continue
		}
		t := time.Date(day.Year(), day.Month(), day.Day(), c.Hour(), c.Minute(), c.Second(), 0, day.Location())
		if !hasDay && t.After(now) {
			t = t.AddDate(0, 0, -1)
		}
		return timeSpan{t, t.Add(precision)}, nil
	}
	return timeSpan{}, fmt.Errorf(
		"invalid time %q (use e.g. 02:00, 'yesterday 22:00', '2026-01-31 02:00' or 12h)", text)
}

// cutDay removes a leading date, "TODAY" or "YESTERDAY" from text, and returns the start of that
// day. If text has none of them, the day is the current one and found is false.
func cutDay(text string, now time.Time) (day time.Time, rest string, found bool) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	switch word, after, _ := strings.Cut(text, " "); word {
	case "TODAY":
		return today, after, true
	case "YESTERDAY":
		return today.AddDate(0, 0, -1), after, true
	}
	date, after, _ := strings.Cut(strings.Replace(text, "T", " ", 1), " ")
	if day, err := time.ParseInLocation(time.DateOnly, date, now.Location()); err == nil {
		return day, after, true
	}
	return today, text, false
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func formatLocalTime(t time.Time) string { return t.Format(time.DateTime) }

// formatEndTime formats end, and omits the date if it is the same as that of start.
func formatEndTime(start, end time.Time) string {
	return strings.TrimPrefix(formatLocalTime(end), start.Format(time.DateOnly)+" ")
}

func formatPeriods(periods []client.Period) string {
	texts := make([]string, len(periods))
	for i, p := range periods {
		texts[i] = formatLocalTime(p.From) + " to " + formatEndTime(p.From, p.To)
	}
	return strings.Join(texts, ", ")
}
