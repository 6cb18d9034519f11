package textvalue_test

import (
	"math"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// checkParser checks that parse returns each key of valid for its texts, and an error that contains
// each key of invalid for its texts.
func checkParser[T comparable](
	t *testing.T, parse func(string) (T, error), valid map[T][]string, invalid map[string][]string,
) {
	t.Helper()
	for want, texts := range valid {
		for _, text := range texts {
			if got, err := parse(text); got != want || err != nil {
				t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for hint, texts := range invalid {
		for _, text := range texts {
			if got, err := parse(text); err == nil || !strings.Contains(err.Error(), hint) {
				t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, hint)
			}
		}
	}
}

func TestParseCount(t *testing.T) {
	checkParser(t, textvalue.ParseCount, map[int64][]string{
		-3:            {"-3"},
		10:            {"10", "010", "+10", " 10\r", "10.0"},
		1500:          {"1.5k", "1_500", "1 500", "1.5e3"},
		1_000_000:     {"1e6", "1e+06", "1000K", "1M"},
		math.MaxInt64: {"9223372036854775807"},
	}, map[string][]string{
		"whole number": {"", "many", "1.5", "1,000", "1m", "1Ki", "1 2", "_1", "1e-1", "NaN"},
		"period":       {"1.000", "10.000"},
		"too large":    {"9223372036854775808", "1e99"},
		"rounded":      {"1.7976931348623157e+18"},
	})
}

func TestParseSize(t *testing.T) {
	checkParser(t, textvalue.ParseSize, map[uint64][]string{
		0:             {"0", "0B", "0GB"},
		1126:          {"1126", "1126B", "1126 bytes", "1.1KiB"},
		512_000_000:   {"512M", "512m", "512MB", "512 mb", "5.12e+08"},
		1 << 30:       {"1Gi", "1GiB", "1gib", " 1 GiB ", "1024Mi", "1.073741824e+09"},
		1_500_000_000: {"1.5 GB", "1.5G"},
		1 << 62:       {"4194304TiB"},
	}, map[string][]string{
		"use e.g.": {"", "GB", "-1", "1.5", "1.000", "1,5GB", "10%", "1GBB", "1i", "1Gbit"},
		"maximum":  {"4194305TiB", "99999999999GiB", "1e99"},
	})
}

func TestParseBool(t *testing.T) {
	checkParser(t, textvalue.ParseBool, map[bool][]string{
		true:  {"true", "True", "T", "1", "YES", "y", "on", "true\r"},
		false: {"false", "FALSE", "f", "0", "No", "n", " off"},
	}, map[string][]string{"true or false": {"", "2", "perhaps"}})
}
