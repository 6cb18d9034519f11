package textvalue_test

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for want, texts := range map[time.Duration][]string{
		0:                       {"0", "0s", "0.0", "0 days"},
		time.Millisecond:        {"0d1ms", "1 ms", "1MS", "0.001", "1000 µs"},
		500 * time.Millisecond:  {".5", "0.5 sec", "PT0.5S"},
		10 * time.Minute:        {"600", " 600 ", "+600", "6e2", "0600", "10 min", "10 Minutes", "10m\r\n", "PT10M"},
		90 * time.Minute:        {"90m", "1.5h", "1h 30m", "1H30M", "1 hour, 30 minutes", "1 hr and 30 mins"},
		1_000_000 * time.Second: {"1e+06", "1_000_000", "1 000 000s"},
		day:                     {"1d", "1D", "1 day", "1\u00a0day", "P1D"},
		36 * time.Hour:          {"1.5d", "1d12h", "12h1d", "P1DT12H"},
		14 * day:                {"2w", "2 weeks", "1w7d"},
		-day:                    {"-1d", "-86400"},
		math.MaxInt64:           {"106751d23h47m16.854775807s"},
	} {
		for _, text := range texts {
			if got, err := textvalue.ParseDuration(text); got != want || err != nil {
				t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
			}
		}
	}
}

func TestParseDurationStatesTheCorrectForm(t *testing.T) {
	for hint, texts := range map[string][]string{
		"use e.g. 500ms": {
			"", " ", "d", ".d", "P", "1d-1h", "--1", "1d12", "1h30", "1 30m", "1d ago", "NaNd", "Inf", "1,5h", "1,000",
			"5:00", "0x10", "1/2", "1h,", "1e999", "P1M", strings.Repeat("1d", 1000),
		},
		"minutes or months": {"1M", "1 M"},
		"use days":          {"1 month", "1mo", "1y"},
		"maximum":           {"999999999d", "9999999999999h", "1e99", "106751d23h47m16.854775808s", "-1e99"},
	} {
		for _, text := range texts {
			got, err := textvalue.ParseDuration(text)
			var invalid *textvalue.Error
			if !errors.As(err, &invalid) || !strings.Contains(invalid.For("--wait"), hint) {
				t.Errorf("ParseDuration(%q) = %v, %v; want an error with %q", text, got, err, hint)
			}
		}
	}
}
