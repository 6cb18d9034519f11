package apitypes

import (
	"fmt"
	"strings"
	"time"
)

// Milliseconds converts a duration to the unit that all JSON fields use.
func Milliseconds(d time.Duration) int64 { return d.Milliseconds() }

// FormatTime formats t as RFC 3339 in UTC, with a precision of one second.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// FormatTimeMillis is like [FormatTime], with a precision of one millisecond. It returns "" for the
// zero time.
func FormatTimeMillis(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// ApproxDuration formats d for display, rounded to at most two units, such as "3h5m".
func ApproxDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	case d < time.Hour:
		return FormatDuration(d.Round(time.Second))
	case d < 48*time.Hour:
		return FormatDuration(d.Round(time.Minute))
	default:
		hours := int64(d / time.Hour)
		return fmt.Sprintf("%dd%dh", hours/24, hours%24)
	}
}

// FormatDuration is like [time.Duration.String], but omits trailing zero units: "1h" instead of
// "1h0m0s".
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// QuoteList returns the quoted names, separated by commas.
func QuoteList(names []string) string {
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = fmt.Sprintf("%q", n)
	}
	return strings.Join(quoted, ", ")
}
