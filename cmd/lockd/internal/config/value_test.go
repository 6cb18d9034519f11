package config

import (
	"fmt"
	"testing"
)

func TestSettingsRoundTrip(t *testing.T) {
	defaults := Defaults()
	samples := map[string]string{
		"*string": "x", "*bool": "true", "*int": "7", "*uint64": "8", "*time.Duration": "9s",
		"*config.Size": "3KiB", "*[]string": "a,b", "*config.Retention": "3d", "*config.Interval": "70ms",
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
