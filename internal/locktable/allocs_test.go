package locktable_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
)

// TestCutAllocatesOnlyForItsRecords checks that a change set needs little more memory than its
// records, and none for holds that started and ended since the previous one.
func TestCutAllocatesOnlyForItsRecords(t *testing.T) {
	const holds = 1000
	for _, test := range []struct {
		released        bool
		maxBytesPerHold uint64
	}{{false, 130}, {true, 10}} {
		fx := newFixture(t)
		ref := fx.open()
		for i := range holds {
			name := fmt.Sprintf("name/%011d", i)
			token := fx.acquire(ref, locktable.Exclusive, 0, name).Token
			if test.released {
				fx.apply(&locktable.Release{Request: fx.request(ref), Name: name, Token: token})
			}
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		fx.table.Cut()
		runtime.ReadMemStats(&after)
		if got := (after.TotalAlloc - before.TotalAlloc) / holds; got > test.maxBytesPerHold {
			t.Errorf("released = %v: Cut allocated %d bytes per hold, want at most %d",
				test.released, got, test.maxBytesPerHold)
		}
	}
}
