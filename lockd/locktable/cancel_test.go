package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/lockd/locktable"
)

// A Cancel searches the session's newer holds for the grant of its target. Versions before 5 must
// not count that search, because the step count determines which other work the entry performs.
func TestCancelCountsSearchSteps(t *testing.T) {
	const newer = 100
	steps := func(version uint64) int {
		fx := newFixtureAtVersion(t, version)
		ref := fx.open()
		acquire := func(seq uint64) {
			fx.expect(fx.apply(&locktable.Acquire{
				Request: locktable.Request{Session: ref, Seq: seq}, Names: []string{fmt.Sprint("lock", seq)},
				Mode: locktable.Exclusive,
			}).Reply.Code, locktable.Granted)
		}
		for seq := range uint64(1 + newer) {
			acquire(1 + seq)
		}
		cancel := &locktable.Cancel{Request: locktable.Request{Session: ref, Seq: newer + 2}, Name: "lock1", Target: 1}
		fx.expect(fx.apply(cancel).Reply.Code, locktable.Granted)
		return fx.table.Cost().Steps
	}
	if before, after := steps(locktable.VersionAccounts), steps(locktable.VersionMinHold); after != before+newer {
		t.Errorf("%d steps in version 4 and %d in version 5, want %d more", before, after, newer)
	}
}
