package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// A single release unblocks more requests with a duplicate lease ID than one entry can reject.
// Later entries must reject the remaining duplicates, and must then grant the waiter behind them.
func TestManyDuplicateLeasesAreRejectedInSteps(t *testing.T) {
	for _, test := range []struct{ duplicates, extraNames int }{
		{2 * locktable.MaxEntryRecords, 0},
		{100, locktable.MaxNames - 1},
	} {
		fx := newFixture(t)
		writer := fx.open()
		token := fx.acquire(writer, locktable.Exclusive, 0, "x").Token
		for i := range test.duplicates {
			fx.expect(fx.apply(&locktable.Acquire{
				Request: fx.request(fx.open()),
				Names:   append(numberedNames("own/", i*test.extraNames, test.extraNames), "x"),
				Mode:    locktable.Shared, Wait: locktable.Forever, LeaseID: session.ID{1}, LeaseTTL: time.Hour,
			}).Reply.Code, locktable.Queued)
		}
		fx.expect(fx.acquire(fx.open(), locktable.Shared, locktable.Forever, "x").Code, locktable.Queued)
		fx.table.Cut()

		fx.expect(fx.apply(&locktable.Release{Request: fx.request(writer), Name: "x", Token: token}).Reply.Code,
			locktable.OK)
		fx.checkEntryLimits()
		if fx.tickAll() == 0 {
			t.Errorf("%+v: one entry finished all waits, want several entries", test)
		}
		if holds, waits := fx.table.Totals(); holds != 2 || waits != 0 {
			t.Errorf("%+v: %d holds and %d waits, want 2 and 0", test, holds, waits)
		}
		if locks, _, _ := fx.table.Len(); locks != 1+test.extraNames {
			t.Errorf("%+v: %d locks, want %d", test, locks, 1+test.extraNames)
		}
	}
}
