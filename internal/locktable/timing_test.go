package locktable_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestTimings checks the reported duration for each way in which a wait or a hold can end.
func TestTimings(t *testing.T) {
	fx := newFixture(t)
	seconds := func(n int) time.Duration { return time.Duration(n) * time.Second }
	step := func(second int, cmd locktable.Command, want ...locktable.Timing) locktable.Reply {
		t.Helper()
		fx.clock = seconds(second)
		applied := fx.apply(cmd)
		if diff := cmp.Diff(want, append([]locktable.Timing(nil), applied.Timings...)); diff != "" {
			t.Fatalf("entry %d at %ds: timings mismatch (-want +got):\n%s", fx.index, second, diff)
		}
		return applied.Reply
	}
	waitTiming := func(duration int, code locktable.Code) locktable.Timing {
		return locktable.Timing{Name: "x", Took: seconds(duration), Code: code}
	}
	holdTiming := func(duration int, reason locktable.EndReason) locktable.Timing {
		return locktable.Timing{Name: "x", Took: seconds(duration), How: reason}
	}
	acquire := func(ref session.Ref, wait int) *locktable.Acquire {
		return &locktable.Acquire{
			Request: fx.request(ref),
			Names:   []string{"x"},
			Mode:    locktable.Exclusive,
			Wait:    seconds(wait),
			Owner:   1,
		}
	}
	release := func(ref session.Ref, token uint64) *locktable.Release {
		return &locktable.Release{Request: fx.request(ref), Name: "x", Token: token}
	}
	a, b, c := fx.open(), fx.open(), fx.open()

	firstToken := step(1, acquire(a, 0), waitTiming(0, locktable.Granted)).Token
	// A rejected request that does not allow waiting has no timing.
	step(2, acquire(b, 0))
	step(3, acquire(b, 100))
	step(4, acquire(c, 2))
	step(7, &locktable.Tick{Term: 1}, waitTiming(2, locktable.TimedOut)) // The wait timed out at 6s.
	step(9, release(a, firstToken), holdTiming(8, locktable.Released), waitTiming(6, locktable.Granted))

	step(10, acquire(c, 100))
	target := fx.seqs[c]
	step(13, &locktable.Cancel{Request: fx.request(c), Target: target, Name: "x"}, waitTiming(3, locktable.Cancelled))

	step(14, acquire(c, 100))
	step(20, &locktable.Expire{Term: 1, Lives: []session.Ref{b}}, holdTiming(11, locktable.Expired),
		waitTiming(6, locktable.Granted))
	step(21, &locktable.Close{Session: c}, holdTiming(1, locktable.Closed))

	id, newID := session.ID{1}, session.ID{2}
	lease := acquire(a, 0)
	lease.LeaseID, lease.LeaseTTL = id, 10*time.Second
	token := step(30, lease, waitTiming(0, locktable.Granted)).Token
	step(32, &locktable.TakeLease{Name: "x", ID: id, Token: token, NewID: newID, TTL: 5 * time.Second},
		holdTiming(2, locktable.HandedOver))
	step(40, &locktable.Tick{Term: 1}, holdTiming(5, locktable.Expired)) // The lease expired at 37s.
}
