package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// One release admits more duplicates than an entry may reject. The remaining ones must be rejected
// by later entries, and must not strand the waiter behind them.
func TestManyDuplicateLeasesAreRejectedInSteps(t *testing.T) {
	for _, test := range []struct{ copies, extraNames int }{
		{2 * locktable.EntryRecordsMax, 0},
		{100, locktable.NamesMax - 1},
	} {
		r := newRun(t)
		writer := r.open()
		token := r.acquire(writer, locktable.Exclusive, 0, "x").Token
		for i := range test.copies {
			r.want(r.apply(&locktable.Acquire{
				Request: r.request(r.open()), Names: append(names("own/", i*test.extraNames, test.extraNames), "x"),
				Mode: locktable.Shared, Wait: locktable.Forever, LeaseID: session.ID{1}, LeaseTTL: time.Hour,
			}).Reply.Code, locktable.Queued)
		}
		r.want(r.acquire(r.open(), locktable.Shared, locktable.Forever, "x").Code, locktable.Queued)
		r.table.Cut()

		r.want(r.apply(&locktable.Release{Request: r.request(writer), Name: "x", Token: token}).Reply.Code, locktable.OK)
		r.changed()
		if r.tickAll() == 0 {
			t.Errorf("%+v: one entry decided all waits", test)
		}
		if holds, waits := r.table.Totals(); holds != 2 || waits != 0 {
			t.Errorf("%+v: %d holds and %d waits, want 2 and 0", test, holds, waits)
		}
		if locks, _, _ := r.table.Len(); locks != 1+test.extraNames {
			t.Errorf("%+v: %d locks, want %d", test, locks, 1+test.extraNames)
		}
	}
}
