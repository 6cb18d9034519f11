package apitypes_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

func TestParseAgeRequiresAUnit(t *testing.T) {
	for _, text := range []string{"90m", "90M", "-90m", "90 min ago", "1 hour 30 minutes AGO"} {
		if got, ok := apitypes.ParseAge(text); got != 90*time.Minute || !ok {
			t.Errorf("ParseAge(%q) = %v, %t; want 90m", text, got, ok)
		}
	}
	for _, text := range []string{"", "ago", "2026", "1700000000", "02:00", "+1h", "--1h", "2pm"} {
		if got, ok := apitypes.ParseAge(text); ok {
			t.Errorf("ParseAge(%q) = %v, want no result", text, got)
		}
	}
}
