package config

import (
	"fmt"
	"testing"
)

func TestSettingsRoundTrip(t *testing.T) {
	defaults := Defaults()
	samples := map[string]string{
		"*string": "x", "*bool": "true", "*int": "7", "*uint64": "8", "*time.Duration": "9s",
		"*config.Size": "3KiB", "*[]string": "a,b", "*config.Retention": "3d",
	}
	names := map[any]string{}
	for _, s := range Settings() {
		field := s.field(defaults)
		if other, ok := names[field]; ok {
			t.Errorf("settings %s and %s use the same field", s.Name, other)
		}
		names[field] = s.Name

		want := samples[fmt.Sprintf("%T", field)]
		var v Values
		if err := parseValue(s.field(&v), want); err != nil || s.Format(&v) != want {
			t.Errorf("%s: got %q (%v), want %q", s.Name, s.Format(&v), err, want)
		}
		if text := s.Format(defaults); text != "" {
			if err := parseValue(s.field(&v), text); err != nil {
				t.Errorf("%s: parse default: %v", s.Name, err)
			}
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]Size{
		"0": 0, "1": 1, "512MiB": 512 << 20, "4 KiB": 4096, "3GiB": 3 << 30, "10B": 10,
	} {
		var got Size
		if err := got.parse(text); err != nil || got != want {
			t.Errorf("parse(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "-1", "1.5GiB", "1GB", "99999999999GiB"} {
		var got Size
		if got.parse(text) == nil {
			t.Errorf("parse(%q) = %d, want an error", text, got)
		}
	}
}
