package budget

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

func TestReserveRejectsHoldsThatOutliveTheirSession(t *testing.T) {
	table := locktable.NewTable()
	state := NewState(100, func(f func(*locktable.Table)) { f(table) })
	for name, c := range map[string]struct {
		request         locktable.Acquire
		outlivesSession bool
	}{
		"session hold":      {locktable.Acquire{}, false},
		"lease":             {locktable.Acquire{LeaseID: session.ID{1}, LeaseTTL: time.Hour}, true},
		"minimum hold time": {locktable.Acquire{MinHold: time.Hour}, true},
	} {
		c.request.Names, c.request.Mode = []string{"a"}, locktable.Exclusive
		for _, used := range []uint64{rejectLeasesPercent - 1, rejectLeasesPercent} {
			state.SetUsed(used)
			err := state.CheckGrowth(locktable.Encode(&c.request))
			if want := c.outlivesSession && used == rejectLeasesPercent; (err != nil) != want {
				t.Errorf("%s at %d%%: got %v, want rejected: %t", name, used, err, want)
			}
		}
	}
}
