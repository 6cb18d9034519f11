package raft_test

import (
	"errors"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
)

const applyDelay = 10 * time.Millisecond

// newFastCluster returns a cluster of three voters that use all parts of raft.FastPath.
func newFastCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, 3)
	for _, m := range c.members {
		m.fastPath = raft.FastPath{
			Inline:     true,
			CanApply:   func() bool { return true },
			ApplyDelay: func() time.Duration { return applyDelay },
		}
	}
	return c
}

// withAndWithoutFastPath runs f in two bubbles. It passes a cluster that has not been started.
func withAndWithoutFastPath(t *testing.T, f func(*testing.T, *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newCluster(t, 3)) })
	synctest.Test(t, func(t *testing.T) { f(t, newFastCluster(t)) })
}

func TestIdleLeaderReplicatesBeforeSubmitReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFastCluster(t)
		m, tr, disk := startWithBlockedDisk(t, c)
		defer c.close()
		defer close(disk.gate)
		synctest.Wait()
		before, _ := tr.sent()
		(&submitResults{errs: map[string][]error{}}).submit(t, m.node, 0, 1, nil)
		if after, _ := tr.sent(); after-before != 2 {
			t.Errorf("Submit returned after %d Appends, want 2", after-before)
		}
	})
}

type waiterFunc func(raft.Result, error)

func (f waiterFunc) Proposed(r raft.Result, err error) { f(r, err) }

// TestSubmitNeverCallsWaiter covers a caller that holds a lock that its Waiter needs.
func TestSubmitNeverCallsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFastCluster(t)
		c.startAll()
		defer c.close()
		follower := c.others(c.leader())[0]
		synctest.Wait()
		outcome := make(chan error, 1)
		err := follower.node.Submit(raft.Proposal{}, waiterFunc(func(_ raft.Result, err error) {
			if strings.Contains(string(debug.Stack()), "(*Node).Submit") {
				t.Error("Submit called the Waiter")
			}
			outcome <- err
		}))
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := errors.AsType[*raft.NotLeaderError](<-outcome); !ok {
			t.Error("a follower did not reject the proposal")
		}
	})
}

// TestCanApplySelectsGoroutine checks that only the apply worker runs an Apply that may block.
func TestCanApplySelectsGoroutine(t *testing.T) {
	for _, canApply := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newFastCluster(t)
			var inline atomic.Int32
			for _, m := range c.members {
				m.fastPath.CanApply = func() bool { return canApply }
				m.machine.beforeApply = func() {
					if strings.Contains(string(debug.Stack()), "runInline") {
						inline.Add(1)
					}
				}
			}
			c.startAll()
			defer c.close()
			leader := c.leader()
			for i := range 10 {
				mustPropose(t, leader, strconv.Itoa(i))
				time.Sleep(2 * applyDelay)
			}
			if n := inline.Load(); n > 0 != canApply {
				t.Errorf("CanApply returned %v, and %d batches were applied inline", canApply, n)
			}
		})
	}
}

func TestBlockedApplyOnFollowersCausesNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFastCluster(t)
		var leader atomic.Pointer[member]
		for _, m := range c.members {
			m.machine.beforeApply = func() {
				if l := leader.Load(); l != nil && l != m && len(m.machine.applied()) == 0 {
					time.Sleep(time.Minute)
				}
			}
		}
		c.startAll()
		defer c.close()
		m := c.leader()
		time.Sleep(time.Second)
		leader.Store(m)
		term := m.term(t)
		mustPropose(t, m, "x")
		time.Sleep(2 * time.Minute)
		if got := m.term(t); got != term {
			t.Errorf("term = %d, want %d", got, term)
		}
	})
}

// TestStalledDisksDoNotDelayHeartbeats checks that no write runs on a goroutine that sends or
// receives messages.
func TestStalledDisksDoNotDelayHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFastCluster(t)
		var stalled atomic.Bool
		for _, m := range c.members {
			m.core.DiskStall = time.Hour
			m.wrapStorage = func(s raft.Storage) raft.Storage {
				return hookedDisk{s, func() {
					if stalled.Load() {
						time.Sleep(time.Minute)
					}
				}}
			}
		}
		c.startAll()
		defer c.close()
		leader := c.leader()
		term := leader.term(t)
		stalled.Store(true)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if _, err := leader.propose(t.Context(), "x"); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Minute / 2)
		stalled.Store(false)
		for _, m := range c.members {
			s, _, err := m.node.Status(t.Context())
			if err != nil || s.Term != term || s.Leader != leader.id {
				t.Errorf("%v: status %+v, error %v; want leader %v in term %d", m.id, s, err, leader.id, term)
			}
		}
	})
}

func TestApplyDelayBatchesEntriesOnFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const proposals = 25
		c := newFastCluster(t)
		batches := map[*member]*atomic.Int32{}
		for _, m := range c.members {
			count := new(atomic.Int32)
			batches[m], m.machine.beforeApply = count, func() { count.Add(1) }
		}
		c.startAll()
		defer c.close()
		leader := c.leader()
		// A heartbeat may happen to end the last delay of one burst, but not of all of them.
		for burst := 1; burst <= 4; burst++ {
			start := time.Now()
			for i := range proposals {
				mustPropose(t, leader, strconv.Itoa(i))
				time.Sleep(applyDelay / 10)
			}
			if elapsed := time.Since(start); elapsed != proposals*applyDelay/10 {
				t.Errorf("the proposals took %v of fake time, so the leader delayed them", elapsed)
			}
			time.Sleep(applyDelay)
			synctest.Wait()
			for _, m := range c.others(leader) {
				applied, n := len(m.machine.applied()), batches[m].Swap(0)
				if applied != burst*proposals || n > 5 {
					t.Errorf("%v has applied %d entries, and the last burst in %d batches; want %d and at most 5",
						m.id, applied, n, burst*proposals)
				}
			}
		}
	})
}

func TestApplyDelayDoesNotDelayReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFastCluster(t)
		c.startAll()
		defer c.close()
		leader := c.leader()
		follower, start := c.others(leader)[0], time.Now()
		for i := range 10 {
			mustPropose(t, leader, strconv.Itoa(i))
			synctest.Wait()
			if _, err := follower.node.Read(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if elapsed := time.Since(start); elapsed >= applyDelay {
			t.Errorf("the reads took %v of fake time, want less than the apply delay", elapsed)
		}
	})
}
