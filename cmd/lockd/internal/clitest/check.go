package clitest

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
)

// Timeout is the maximum time that a test waits for an expected event.
const Timeout = 30 * time.Second

// ShortTTL is the session TTL for tests that wait until a session expires. A holder loses its lock
// if it is not scheduled for about a third of the TTL, so a shorter TTL fails on a busy machine.
const ShortTTL = "5s"

// CheckJSONKeys checks that text is a JSON object, or a non-empty array of objects, with exactly
// the given keys.
func CheckJSONKeys(t *testing.T, text string, keys ...string) {
	t.Helper()
	var objects []map[string]any
	if strings.HasPrefix(text, "[") {
		if err := json.Unmarshal([]byte(text), &objects); err != nil {
			t.Errorf("decode JSON array: %v\n%s", err, text)
		}
	} else {
		var object map[string]any
		if err := json.Unmarshal([]byte(text), &object); err != nil {
			t.Errorf("decode JSON object: %v\n%s", err, text)
		}
		objects = append(objects, object)
	}
	if len(objects) == 0 {
		t.Errorf("got an empty array, want objects with keys %v", keys)
	}
	for _, o := range objects {
		if got := slices.Sorted(maps.Keys(o)); !slices.Equal(got, slices.Sorted(slices.Values(keys))) {
			t.Errorf("got keys %v, want %v in %s", got, keys, text)
		}
	}
}

// SkipIfShort skips a test that starts many subprocesses if -short is set.
func SkipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping in short mode: each subprocess takes half a second to start with the race detector")
	}
}

// FindSpan returns the first span with the given name and parent ID.
func FindSpan(t *testing.T, spans []otlptest.Span, name, parent string) otlptest.Span {
	t.Helper()
	i := slices.IndexFunc(spans, func(s otlptest.Span) bool { return s.Name == name && s.Parent == parent })
	if i < 0 {
		t.Fatalf("no span %s with parent %q in:\n%+v", name, parent, spans)
	}
	return spans[i]
}

// WaitFor polls cond until it returns true, and fails the test after Timeout. The pause between the
// calls grows, because some conditions start a process.
func WaitFor(t *testing.T, description string, cond func() bool) {
	t.Helper()
	const minPause, maxPause = 4 * time.Millisecond, 250 * time.Millisecond
	timeout := time.After(Timeout)
	for pause := minPause; !cond(); pause = min(pause+pause/4, maxPause) {
		select {
		case <-time.After(pause):
		case <-timeout:
			t.Fatalf("timed out waiting for %s after %v", description, Timeout)
		}
	}
}

// CheckWidth reports an error for each line that is wider than 80 columns.
func CheckWidth(t *testing.T, text string) {
	t.Helper()
	for line := range strings.Lines(text) {
		if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 80 {
			t.Errorf("line has %d columns, want at most 80: %s", n, line)
		}
	}
}
