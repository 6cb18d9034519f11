package checker

import (
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// Releasing a lease can succeed after the lease has expired and been granted again, if an earlier
// attempt received no response. The same history is invalid for a session hold, because session
// requests take effect exactly once.
func TestSearchAllowsLateLeaseRelease(t *testing.T) {
	tier.Full(t)
	for _, lease := range []bool{true, false} {
		h := &History{Operations: []Operation{
			{
				Process:    "a",
				Kind:       Acquire,
				Keys:       []string{"x"},
				Mode:       Exclusive,
				Lease:      lease,
				Call:       10,
				Return:     20,
				Outcome:    OK,
				Token:      1,
				ValidUntil: 100,
			},
			{
				Process:    "b",
				Kind:       Acquire,
				Keys:       []string{"x"},
				Mode:       Exclusive,
				Lease:      lease,
				Call:       30,
				Return:     120,
				Outcome:    OK,
				Token:      2,
				ValidUntil: 200,
			},
			{
				Process: "b",
				Kind:    Release,
				Keys:    []string{"x"},
				Lease:   lease,
				Call:    130,
				Return:  140,
				Outcome: OK,
				Token:   2,
			},
			{
				Process: "a",
				Kind:    Release,
				Keys:    []string{"x"},
				Lease:   lease,
				Call:    150,
				Return:  160,
				Outcome: OK,
				Token:   1,
			},
		}}
		r := &report{countByCheck: map[string]int{}}
		if err := checkLinearizability(h, nil, Options{}, r); err != nil {
			t.Fatal(err)
		}
		if (r.ViolationCount == 0) != lease {
			t.Errorf("lease = %t: got %d violations, want none for a lease and some otherwise: %v",
				lease, r.ViolationCount, r.Violations)
		}
	}
}
