package server

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestForwardedFits: the largest deadlocks do not fit one frame together, and as many plain results do as a batch has.
func TestForwardedFits(t *testing.T) {
	step := wire.Waits{Name: strings.Repeat("n", 512), Metadata: make([]byte, wire.MetadataMax)}
	cycle := make([]wire.Waits, 64)
	for i := range cycle {
		cycle[i] = step
	}
	for _, test := range []struct {
		results, frames int
		outcome         wire.Outcome
	}{
		{10, 4, wire.Outcome{Code: wire.Deadlock, Cycle: cycle}},
		{wire.ForwardMax, 1, wire.Outcome{Code: wire.Granted, Token: 1 << 52, Floor: 1 << 52, Deadline: wire.Forever, Ahead: 1 << 40, Behind: 1 << 40, Slot: 1 << 20}},
	} {
		results := make([]result, test.results)
		for i := range results {
			results[i].Outcome, results[i].Place, results[i].Index = test.outcome, uint64(i), 1<<60
		}
		frames, told := 0, 0
		for ; len(results) > 0; frames++ {
			var m *wire.Forwarded
			m, results = forwardedOf(results)
			if _, err := wire.Append(nil, m); err != nil {
				t.Fatal(err)
			}
			told += len(m.Results)
		}
		if frames != test.frames || told != test.results {
			t.Errorf("%v: %d results in %d frames, want %d in %d", test.outcome.Code, told, frames, test.results, test.frames)
		}
	}
}
