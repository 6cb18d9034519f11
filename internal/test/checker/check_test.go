package checker

import "testing"

const numOperations = 500 // per generated history

// numHistories returns n, or a tenth of n in short mode, which is used with the race detector.
// Every history goes through the same checks.
func numHistories(n int) int {
	if testing.Short() {
		return n / 10
	}
	return n
}

// TestCleanHistories checks that correct histories produce no violations.
func TestCleanHistories(t *testing.T) {
	var total Result
	n := numHistories(200)
	for seed := range uint64(n) {
		s := newGenerator(t, seed, 6, 3).run(numOperations)
		v, err := Check(s.h, s.audits, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := v.Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		total.Grants += v.Grants
		total.Writes += v.Writes
		total.Unknown += v.Unknown
		total.UnackedApplied += v.UnackedApplied
		total.UnackedDropped += v.UnackedDropped
		total.Responses += v.Responses
		total.Reads += v.Reads
		total.Renewals += v.Renewals
		total.Expiries += v.Expiries
		total.Searched += v.Searched
		total.TooLong += v.TooLong
	}
	for category, count := range map[string]int64{
		"grants": total.Grants, "writes": total.Writes, "unknown": total.Unknown, "reads": total.Reads,
		"unacked applied": total.UnackedApplied, "unacked dropped": total.UnackedDropped,
		"renewals": total.Renewals, "expiries": total.Expiries, "searched": total.Searched,
	} {
		if count < int64(n/4) {
			t.Errorf("%d histories have only %d in category %q, too few to exercise the checks", n, count, category)
		}
	}
	t.Logf("%+v", total)
}
