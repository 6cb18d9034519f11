package inspectcmd

import (
	"fmt"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// timeSpan is the interval that a time on the command line stands for. For example, "02:00" stands
// for the minute from 02:00:00 to 02:01:00.
type timeSpan struct {
	start, end time.Time
	isUndated  bool // the text had only a time of day
}

// parseTime parses a time, a date, or a duration before now. A time without a date refers to its
// most recent occurrence. The text is in the time zone of now, unless it names another one.
func parseTime(text string, now time.Time) (timeSpan, error) {
	if age, ok := apitypes.ParseAge(text); ok {
		return timeSpan{start: now.Add(-age), end: now.Add(-age + time.Nanosecond)}, nil
	}
	zone := now.Location()
	normalized, isUTC := strings.CutSuffix(strings.ToUpper(strings.Join(strings.Fields(text), " ")), "UTC")
	if isUTC {
		now = now.UTC()
	}
	span, ok := parseCalendarTime(strings.TrimSpace(normalized), now)
	if !ok {
		return span, fmt.Errorf("invalid time %q (use e.g. 02:00, 'yesterday 22:00', '2026-01-31 02:00' or 12h)", text)
	}
	span.start, span.end = span.start.In(zone), span.end.In(zone)
	return span, nil
}

// parseCalendarTime parses a time or date in uppercase.
func parseCalendarTime(text string, now time.Time) (span timeSpan, ok bool) {
	if text == "NOW" {
		return timeSpan{start: now, end: now.Add(time.Nanosecond)}, true
	}
	if t, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1)); err == nil {
		if strings.Contains(text, ".") {
			return timeSpan{start: t, end: t.Add(time.Millisecond)}, true
		}
		return timeSpan{start: t, end: t.Add(time.Second)}, true
	}
	day, clock, hasDay := cutDay(text, now)
	if hasDay && clock == "" {
		return timeSpan{start: day, end: day.AddDate(0, 0, 1)}, true
	}
	clock = strings.NewReplacer(" AM", "AM", " PM", "PM", "NOON", "12:00", "MIDNIGHT", "00:00").Replace(clock)
	for layout, precision := range map[string]time.Duration{
		"15:04": time.Minute, "15:04:05": time.Second, "3PM": time.Minute, "3:04PM": time.Minute,
	} {
		c, err := time.Parse(layout, clock)
		if err != nil {
			continue
		}
		t := time.Date(day.Year(), day.Month(), day.Day(), c.Hour(), c.Minute(), c.Second(), 0, day.Location())
		if !hasDay && t.After(now) {
			t = t.AddDate(0, 0, -1)
		}
		return timeSpan{start: t, end: t.Add(precision), isUndated: !hasDay}, true
	}
	return timeSpan{}, false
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
	if i := strings.IndexAny(text+" ", "T "); i > 0 {
		if day, err := time.ParseInLocation(time.DateOnly, text[:i], now.Location()); err == nil {
			return day, text[min(i+1, len(text)):], true
		}
	}
	return today, text, false
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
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
