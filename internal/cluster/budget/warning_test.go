package budget

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockd/lockd/lockd/nodetypes"
)

// TestNearlyFullWarningIsLoggedOnce checks that a warning is repeated only after usage has dropped
// well below the threshold, and that each budget is tracked separately.
func TestNearlyFullWarningIsLoggedOnce(t *testing.T) {
	var out bytes.Buffer
	log, warned := slog.New(slog.NewTextHandler(&out, nil)), make(map[string]bool)
	for i, test := range []struct {
		state, connections uint64 // percent
		wantWarning        string
	}{
		{79, 0, ""},
		{80, 0, "state"},
		{100, 0, ""},
		{70, 90, "connections"},
		{85, 90, ""},
		{69, 90, ""},
		{81, 0, "state"},
	} {
		out.Reset()
		warnNearlyFull(log, []nodetypes.Budget{
			{Name: "state", Used: test.state << 20, Limit: 100 << 20},
			{Name: "connections", Used: test.connections, Limit: 100},
		}, warned)
		if got := out.String(); strings.Count(got, "\n") != min(1, len(test.wantWarning)) ||
			!strings.Contains(got, "budget="+test.wantWarning) && test.wantWarning != "" {
			t.Errorf("step %d: unexpected log output %q", i, got)
		}
	}
}
