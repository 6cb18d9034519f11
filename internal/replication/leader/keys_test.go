package leader_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/replication/leader"
)

func TestUptimeFollowsCorrectionsOfTheWallClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var offset atomic.Int64
		offset.Store(int64(time.Hour))
		n := newFakeNode(t, func(o *leader.Options) {
			o.LocalClock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		})
		check := func(when string, wantOffset time.Duration, wantStep bool) {
			t.Helper()
			time.Sleep(time.Second)
			now, _ := n.leader.Now()
			got := now.Uptime - time.Duration(time.Now().UnixNano())
			if got != wantOffset || (now.SteppedTo != 0) != wantStep {
				t.Errorf("%s: got offset %v, step %d; want %v, %t", when, got, now.SteppedTo, wantOffset, wantStep)
			}
		}
		offset.Store(0)
		n.becomeLeader(1)
		check("corrected before the term", 0, false)
		offset.Store(int64(time.Minute))
		check("set forward", time.Minute, true)
		offset.Store(0)
		check("set back", time.Minute, true)
		n.becomeLeader(2)
		check("next term", 0, false)
	})
}
