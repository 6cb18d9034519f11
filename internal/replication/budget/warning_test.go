package budget

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// TestWarnsOfAFullBudgetOnce until it has become much emptier, and of each by itself.
func TestWarnsOfAFullBudgetOnce(t *testing.T) {
	var out bytes.Buffer
	log, nearly := slog.New(slog.NewTextHandler(&out, nil)), make(map[string]bool)
	for i, test := range []struct {
		state, connections uint64 // percent
		warns              string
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
		warnNearlyFull(log, []Budget{{"state", test.state << 20, 100 << 20}, {"connections", test.connections, 100}}, nearly)
		if got := out.String(); strings.Count(got, "\n") != min(1, len(test.warns)) || !strings.Contains(got, "budget="+test.warns) && test.warns != "" {
			t.Errorf("step %d: %s", i, got)
		}
	}
}
