package textvalue

import (
	"fmt"
	"strings"
	"time"
)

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
