package link

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestForwardedResultsFitInFrames checks that results with the largest deadlock cycles or holders
// are split across frames, and that a full batch of ordinary results fits in one.
func TestForwardedResultsFitInFrames(t *testing.T) {
	step := wire.DeadlockStep{Name: strings.Repeat("n", 512), Metadata: make([]byte, wire.MaxMetadata)}
	cycle := make([]wire.DeadlockStep, 64)
	for i := range cycle {
		cycle[i] = step
	}
	for _, test := range []struct {
		results, frames int
		outcome         wire.Outcome
	}{
		{10, 4, wire.Outcome{Code: wire.Deadlock, Cycle: cycle}},
		{wire.MaxForwardCommands, 5, wire.Outcome{Code: wire.Held, Holder: strings.Repeat("h", 1024)}},
		{wire.MaxForwardCommands, 1, wire.Outcome{
			Code: wire.Granted, Token: 1 << 52, Floor: 1 << 52, Deadline: wire.Forever,
			WaitersAhead: 1 << 40, WaitersBehind: 1 << 40, Slot: 1 << 20,
		}},
	} {
		results := make([]forwardedResult, test.results)
		for i := range results {
			results[i].Outcome, results[i].Position, results[i].Index = test.outcome, uint64(i), 1<<60
		}
		frames, total := 0, 0
		for ; len(results) > 0; frames++ {
			var m *wire.Forwarded
			m, results = nextForwarded(results)
			if _, err := wire.Append(nil, m); err != nil {
				t.Fatal(err)
			}
			total += len(m.Results)
		}
		if frames != test.frames || total != test.results {
			t.Errorf("%v: got %d results in %d frames, want %d in %d",
				test.outcome.Code, total, frames, test.results, test.frames)
		}
	}
}
