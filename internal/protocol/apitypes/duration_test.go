package apitypes_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "1.5d": 36 * time.Hour, "29d23h": 719 * time.Hour, "0d1ms": time.Millisecond,
		"90m": 90 * time.Minute, "-1s": -time.Second, "0": 0,
	} {
		if got, err := apitypes.ParseDuration(text); got != want || err != nil {
			t.Errorf("ParseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", ".d", "-1d", "1d-1h", "1d12", "1h1d", "1d ago", "NaNd", "999999999d"} {
		if got, err := apitypes.ParseDuration(text); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", text, got)
		}
	}
}
