package config

import (
	"testing"
)

func TestParseRetention(t *testing.T) {
	for text, want := range map[string]string{
		"7d": "7d", "168h": "7d", "2w": "14d", "30 days": "30d", "36h": "36h", "1d12h": "36h",
		"off": "off", "OFF": "off", "false": "off", "0": "off", "0d": "off",
		"6m": "6min", "180m": "3h", "6min": "6min", "6m0s": "6min",
	} {
		var got Retention
		if err := got.parse(text); err != nil || got.String() != want {
			t.Errorf("parse(%q) = %s, %v; want %s", text, got.String(), err, want)
		}
	}
	for _, text := range []string{"", "7", "-7d", "7d ago", "on", "1y", "999999999d", "NaNd"} {
		var got Retention
		if got.parse(text) == nil {
			t.Errorf("parse(%q) = %s, want an error", text, got.String())
		}
	}
}
