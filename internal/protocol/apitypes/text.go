package apitypes

import (
	"fmt"
	"strings"
	"time"
)

// Milliseconds is how every duration stands in JSON.
func Milliseconds(d time.Duration) int64 { return d.Milliseconds() }

// Moment is a time to the second, as JSON and people get it.
func Moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Exactly is a time to the millisecond; empty if there is none.
func Exactly(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// About is a duration for people: two units at most.
func About(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	case d < time.Hour:
		return Short(d.Round(time.Second))
	case d < 48*time.Hour:
		return Short(d.Round(time.Minute))
	default:
		hours := int64(d / time.Hour)
		return fmt.Sprintf("%dd%dh", hours/24, hours%24)
	}
}

// Short is a duration without the zero units that time.Duration writes.
func Short(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Quoted returns names in quotes, with commas between them.
func Quoted(names []string) string {
	all := make([]string, len(names))
	for i, n := range names {
		all[i] = fmt.Sprintf("%q", n)
	}
	return strings.Join(all, ", ")
}
