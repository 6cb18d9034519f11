package config

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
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

func TestAmbiguousRetentionKeepsAnOlderHistory(t *testing.T) {
	for _, test := range []struct {
		value     string
		age, want time.Duration
	}{
		{"6m", 0, 6 * time.Minute},
		{"6m", 2 * day, 180 * day},
		{"6min", 2 * day, 6 * time.Minute},
	} {
		c := &Config{Values: Values{DataDir: t.TempDir()}, mistakes: map[string]string{}}
		file, written := filepath.Join(c.DataDir, "history", "1.hist"), time.Now().Add(-test.age)
		i := slices.IndexFunc(Settings(), func(s Setting) bool { return s.Name == "history-retention" })
		if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600),
			os.Chtimes(file, written, written), c.set(Settings()[i], test.value)); err != nil {
			t.Fatal(err)
		}
		if got := c.historyRetention(); got != test.want {
			t.Errorf("%s with a history of %v: got %v, want %v", test.value, test.age, got, test.want)
		}
	}
}
