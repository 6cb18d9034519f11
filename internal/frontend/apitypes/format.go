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

// QuoteList returns the quoted names, separated by commas.
func QuoteList(names []string) string {
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = fmt.Sprintf("%q", n)
	}
	return strings.Join(quoted, ", ")
}
