package locktable_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

// A Cancel finds the hold of the canceled request by searching backward from the session's newest
// hold. Cluster versions before 5 must not count that search as steps. The step count determines
// which other work an entry performs, so it must stay the same for those versions.
func TestCancelCountsSearchSteps(t *testing.T) {
	const numNewerHolds = 100
	cancelSteps := func(version uint64) int {
		fx := newFixtureAtVersion(t, version)
		ref := fx.open()
		acquire := func(seq uint64) {
			fx.expect(fx.apply(&locktable.Acquire{
				Session: ref, Seq: seq, Names: []string{fmt.Sprint("lock", seq)},
				Mode: locktable.Exclusive,
			}).Reply.Code, locktable.Granted)
		}
		for seq := range uint64(1 + numNewerHolds) {
			acquire(1 + seq)
		}
		cancel := &locktable.Cancel{
			Session: ref, Seq: numNewerHolds + 2, Name: "lock1", Target: 1,
		}
		fx.expect(fx.apply(cancel).Reply.Code, locktable.Granted)
		return fx.table.Cost().Steps
	}
	stepsV4, stepsV5 := cancelSteps(locktable.VersionAccounts), cancelSteps(locktable.VersionMinHold)
	if stepsV5 != stepsV4+numNewerHolds {
		t.Errorf("%d steps in version 4 and %d in version 5, want %d more", stepsV4, stepsV5, numNewerHolds)
	}
}
