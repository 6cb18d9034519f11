package leader_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/raft"
)

// clockedNode is a leader whose quorum clock shows the start of a year that the test sets.
type clockedNode struct {
	*fakeNode
	year   atomic.Int64
	grants uint64
}

// newClockedNode returns a node whose clock is in 2030.
func newClockedNode(t *testing.T) *clockedNode {
	n := &clockedNode{}
	n.year.Store(2030)
	n.fakeNode = newFakeNode(t, func(o *leader.Options) {
		o.WallClock = func(context.Context) (time.Time, error) {
			<-time.NewTimer(100 * time.Millisecond).C // the round trip to a quorum
			return startOf(n.year.Load()), nil
		}
	})
	n.apply(1, locktable.Encode(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion}))
	return n
}

func startOf(year int64) time.Time { return time.Date(int(year), 1, 1, 0, 0, 0, 0, time.UTC) }

// wantTokenFrom checks that the next token was derived from the clock in the given year.
func (n *clockedNode) wantTokenFrom(year int64) {
	n.t.Helper()
	seed, err := locktable.TokenSeed(startOf(year), time.Time{}, time.Time{}, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	n.grants++
	lease := newLease(n.open(n.grants, 0), 1, strconv.FormatUint(n.grants, 10), time.Hour)
	if token := n.mustPropose(lease, locktable.Granted).Token; token <= seed || token > seed+n.grants {
		n.t.Fatalf("got token %d, want one just above %d, the seed of %d", token, seed, year)
	}
}

func TestTokensFollowTheClockAfterEveryInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newClockedNode(t)
		n.becomeLeader(2)
		n.wantTokenFrom(2030)

		n.year.Store(2031)
		time.Sleep(time.Minute)
		n.wantTokenFrom(2030) // nothing has interrupted the leader
		n.becomeLeader(3)
		n.wantTokenFrom(2031)

		n.year.Store(2032)
		n.set(func() { n.viewDelay = 3 * time.Second })
		time.Sleep(time.Second)
		n.set(func() { n.viewDelay = 0 })
		time.Sleep(1900 * time.Millisecond) // the loop has not noticed the gap yet
		n.wantTokenFrom(2032)

		n.year.Store(2033)
		n.apply(3, nil) // a configuration change
		n.wantTokenFrom(2033)

		for i, year := range []int64{1970, 2025, 2200} {
			n.year.Store(year)
			n.becomeLeader(raft.Term(4 + i))
			n.wantTokenFrom(2033)
		}
	})
}

func TestTokensAreRaisedBeforeTheEmbargoEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newClockedNode(t)
		n.apply(1, locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{1}, Seed: 1, Exact: true}))
		n.apply(1, locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{2}, Wait: time.Second, Exact: true}))
		n.becomeLeader(2)
		waiter := newLease(n.open(1, 0), 1, "job", time.Hour)
		waiter.Wait = time.Hour
		n.mustPropose(waiter, locktable.Queued)
		n.year.Store(2031)
		time.Sleep(2 * time.Second)
		n.grants++ // the waiter
		n.wantTokenFrom(2031)
		seed, _ := locktable.TokenSeed(startOf(2031), time.Time{}, time.Time{}, 0)
		n.View(func(table *locktable.Table) {
			if got := table.Counter(); got != seed+2 {
				t.Errorf("the counter is %d, want %d: the waiter was granted before the raise", got, seed+2)
			}
		})
	})
}

func TestEndWaitRaisesTokensButNeverLowersThem(t *testing.T) {
	for _, year := range []int64{2029, 2031} {
		synctest.Test(t, func(t *testing.T) {
			n := newClockedNode(t)
			n.apply(1, locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{1}, Seed: 1, Exact: true}))
			n.apply(1, locktable.Encode(&locktable.Incarnate{Incarnation: [16]byte{2}, Wait: time.Hour, Exact: true}))
			n.becomeLeader(2)
			time.Sleep(time.Second)
			n.year.Store(year)
			if remaining, err := n.leader.EndWait(t.Context(), 2); remaining == 0 || err != nil {
				t.Fatalf("EndWait = %v, %v; want the rest of the embargo", remaining, err)
			}
			n.wantTokenFrom(max(year, 2030))
		})
	}
}

func TestClockErrorBetweenCommandsDoesNotRaiseTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newClockedNode(t)
		n.becomeLeader(2)
		time.Sleep(time.Second)
		n.year.Store(2050)
		n.set(func() { n.viewDelay = 3 * time.Second }) // a gap
		time.Sleep(time.Second)
		n.set(func() { n.viewDelay = 0 })
		time.Sleep(10 * time.Second)
		n.year.Store(2031)
		n.wantTokenFrom(2031)
	})
}
