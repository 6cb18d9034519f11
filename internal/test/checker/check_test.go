package checker

import (
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

const numOperations = 500 // per generated history

// numHistories returns the number of histories to generate: n, or a tenth of n in short mode. Runs
// with the race detector use short mode.
func numHistories(n int) int {
	if testing.Short() {
		return n / 10
	}
	return n
}

// TestCleanHistories checks that correct histories produce no violations.
func TestCleanHistories(t *testing.T) {
	tier.Full(t)
	var total Result
	n := numHistories(200)
	for seed := range uint64(n) {
		s := newGenerator(t, seed, 6, 3).run(numOperations)
		result, err := Check(s.history, s.appliedLogs, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := result.Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		total.Grants += result.Grants
		total.Writes += result.Writes
		total.UnknownOutcomes += result.UnknownOutcomes
		total.UnackedApplied += result.UnackedApplied
		total.UnackedDropped += result.UnackedDropped
		total.Responses += result.Responses
		total.Reads += result.Reads
		total.Renewals += result.Renewals
		total.Expiries += result.Expiries
		total.SearchedLocks += result.SearchedLocks
		total.SkippedLocks += result.SkippedLocks
	}
	for category, count := range map[string]int64{
		"grants": total.Grants, "writes": total.Writes, "unknown": total.UnknownOutcomes, "reads": total.Reads,
		"unacked applied": total.UnackedApplied, "unacked dropped": total.UnackedDropped,
		"renewals": total.Renewals, "expiries": total.Expiries, "searched": total.SearchedLocks,
	} {
		if count < int64(n/4) {
			t.Errorf("%d histories have only %d in category %q, too few to exercise the checks", n, count, category)
		}
	}
	t.Logf("%+v", total)
}
