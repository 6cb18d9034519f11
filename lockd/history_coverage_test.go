package lockd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// TestOnlyConfirmedCoverageReachesThePresent delivers an entry to a follower during a query. The
// entry could be seconds old, so only the leader's confirmation shows that no other entry follows.
func TestOnlyConfirmedCoverageReachesThePresent(t *testing.T) {
	for delay, want := range map[time.Duration]bool{200 * time.Millisecond: true, 700 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.StartBubble(t, 3)
			time.Sleep(3 * time.Second)
			leader := c.MustLeader()
			follower := (leader + 1) % 3
			dial := func(i int) *rawClient { return connect(t, c.Net.Host("client").Dial, c.Endpoints()[i]) }
			holder, reader := dial(leader), dial(follower)
			ref := holder.open(1, time.Minute)
			c.Net.DelayOneWay(c.Name(follower), c.Name(leader), delay)
			if err := reader.send(&wire.History{ID: 1, Name: "a", Query: true}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			holder.acquire(ref, 1, "a", 0)
			holder.acquire(ref, 2, "b", 0) // delivers the commit of the first entry
			m, err := reader.read(time.Minute)
			reply, ok := m.(*wire.HistoryReply)
			if !ok || len(reply.Coverage) != 1 || (reply.Coverage[0].ToAgo == 0) != want {
				t.Errorf("delay %v: got %+v, %v; want one period that reaches the present: %t", delay, m, err, want)
			}
		})
	}
}
