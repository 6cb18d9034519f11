package tier_test

import (
	"flag"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// recorder records how a test would have ended.
type recorder struct {
	testing.TB
	end string
}

func (r *recorder) Skip(...any)  { r.end = "skipped" }
func (r *recorder) Fatal(...any) { r.end = "failed" }

// setFlag sets a flag of package testing until the test ends.
func setFlag(t *testing.T, name, value string) {
	t.Helper()
	old := flag.Lookup(name).Value.String()
	t.Cleanup(func() { _ = flag.Set(name, old) })
	if err := flag.Set(name, value); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyTheQuickRunLeavesOutTests(t *testing.T) {
	for _, test := range []struct {
		pattern, short, wantMarked, wantUnmarked string
		wantShort                                bool
	}{
		{"", "false", "skipped", "failed", true},
		{".", "false", "", "", false},
		{"TestLock", "true", "", "", true},
	} {
		setFlag(t, "test.run", test.pattern)
		setFlag(t, "test.short", test.short)
		for _, call := range []struct {
			name string
			f    func(testing.TB)
			want string
		}{
			{"System", tier.System, test.wantMarked},
			{"Full", tier.Full, test.wantMarked},
			{"NotQuick", tier.NotQuick, test.wantUnmarked},
		} {
			r := &recorder{TB: t}
			call.f(r)
			if r.end != call.want {
				t.Errorf("%s with -run=%q: got %q, want %q", call.name, test.pattern, r.end, call.want)
			}
		}
		if got := tier.Short(); got != test.wantShort {
			t.Errorf("Short with -run=%q -short=%s: got %t, want %t", test.pattern, test.short, got, test.wantShort)
		}
	}
}
