package locktable_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// TestTimings checks the reported duration for each way in which a wait or a hold can end.
func TestTimings(t *testing.T) {
	fx := newFixture(t)
	seconds := func(n int) time.Duration { return time.Duration(n) * time.Second }
	step := func(at int, cmd locktable.Command, want ...locktable.Timing) locktable.Reply {
		t.Helper()
		fx.clock = seconds(at)
		applied := fx.apply(cmd)
		if diff := cmp.Diff(want, append([]locktable.Timing(nil), applied.Timings...)); diff != "" {
			t.Fatalf("entry %d at %ds: timings mismatch (-want +got):\n%s", fx.index, at, diff)
		}
		return applied.Reply
	}
	waited := func(took int, code locktable.Code) locktable.Timing {
		return locktable.Timing{Name: "x", Took: seconds(took), Code: code}
	}
	held := func(took int, reason locktable.EndReason) locktable.Timing {
		return locktable.Timing{Name: "x", Took: seconds(took), How: reason}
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

	first := step(1, acquire(a, 0), waited(0, locktable.Granted)).Token
	step(2, acquire(b, 0)) // A rejected try is not a wait.
	step(3, acquire(b, 100))
	step(4, acquire(c, 2))
	step(7, &locktable.Tick{Term: 1}, waited(2, locktable.TimedOut)) // The wait timed out at 6s.
	step(9, release(a, first), held(8, locktable.Released), waited(6, locktable.Granted))

	step(10, acquire(c, 100))
	target := fx.seqs[c]
	step(13, &locktable.Cancel{Request: fx.request(c), Target: target, Name: "x"}, waited(3, locktable.Cancelled))

	step(14, acquire(c, 100))
	step(20, &locktable.Expire{Term: 1, Lives: []session.Ref{b}}, held(11, locktable.Expired),
		waited(6, locktable.Granted))
	step(21, &locktable.Close{Session: c}, held(1, locktable.Closed))

	id, next := session.ID{1}, session.ID{2}
	lease := acquire(a, 0)
	lease.LeaseID, lease.LeaseTTL = id, 10*time.Second
	token := step(30, lease, waited(0, locktable.Granted)).Token
	step(32, &locktable.TakeLease{Name: "x", ID: id, Token: token, NewID: next, TTL: 5 * time.Second},
		held(2, locktable.HandedOver))
	step(40, &locktable.Tick{Term: 1}, held(5, locktable.Expired)) // The lease expired at 37s.
}
