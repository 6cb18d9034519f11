package raft_test

import (
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
)

// hookedReads calls a function before each read of the log.
type hookedReads struct {
	raft.Storage
	before func()
}

func (s hookedReads) Read(lo, hi raft.Index, maxBytes int) ([]raft.Entry, error) {
	s.before()
	return s.Storage.Read(lo, hi, maxBytes)
}

// hookedReader calls a function, if set, before each read.
type hookedReader struct {
	io.Reader
	before func()
}

func (r hookedReader) Read(p []byte) (int, error) {
	if r.before != nil {
		r.before()
	}
	return r.Reader.Read(p)
}

func TestLeaderYieldsIfReadForLaggingFollowerHangs(t *testing.T) {
	for _, source := range []string{"log", "snapshot"} {
		t.Run(source, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testHungRead(t, source == "snapshot") })
		})
	}
}

func testHungRead(t *testing.T, needsSnapshot bool) {
	t.Helper()
	const commands = 200
	c := newCluster(t, 3)
	var hung sync.Map
	repaired := make(chan struct{})
	for _, m := range c.members {
		hang := func() {
			if _, ok := hung.Load(m); ok {
				<-repaired
			}
		}
		if needsSnapshot {
			m.machine.persist, m.engine.KeepEntries, m.machine.beforeSnapshotRead = true, 1, hang
		} else {
			m.core.CacheEntries = 10
			m.wrapStorage = func(s raft.Storage) raft.Storage { return hookedReads{s, hang} }
		}
	}
	lagging := c.members[2]
	c.start(c.members[0])
	c.start(c.members[1])
	defer c.close()
	defer close(repaired)
	leader := c.leader()
	for range commands {
		if _, err := leader.propose(t.Context(), strings.Repeat("x", 1000)); err != nil {
			t.Fatal(err)
		}
	}
	hung.Store(leader, true)
	c.start(lagging)
	time.Sleep(5 * time.Second)
	synctest.Wait()
	if c.leader() == leader {
		t.Errorf("%v is still the leader", leader.id)
	}
	if got := len(lagging.machine.applied()); got != commands {
		t.Errorf("the lagging follower applied %d commands, want %d", got, commands)
	}
}

func TestLeaderYieldsOnlyAfterLastingCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startAll()
		defer c.close()
		leader := c.leader()
		for _, d := range []time.Duration{1500 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
			leader.machine.congested.Store(true)
			time.Sleep(d)
			leader.machine.congested.Store(false)
			time.Sleep(time.Second / 2)
			if got, want := c.leader() != leader, d > 2*time.Second; got != want {
				t.Fatalf("after %v of congestion: leader changed = %t, want %t", d, got, want)
			}
		}
	})
}

func TestLeaderStaysIfAllDisksAreSimilarlySlow(t *testing.T) {
	for delay := 1100 * time.Millisecond; delay < 3*time.Second; delay += 300 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			var slowest atomic.Value
			slowFrom := time.Now().Add(5 * time.Second)
			for i, m := range c.members {
				m.wrapStorage = func(s raft.Storage) raft.Storage {
					return hookedDisk{s, func() {
						if time.Now().After(slowFrom) { // the disks drift out of phase
							time.Sleep(delay + time.Duration(i)*30*time.Millisecond)
							if slowest.Load() == m {
								time.Sleep(delay / 2)
							}
						}
					}}
				}
			}
			c.startAll()
			defer c.close()
			leader := c.leader()
			slowest.Store(leader)
			term := leader.term(t)
			for range 600 {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				_, _ = leader.propose(ctx, "x") // times out, but keeps the disks busy
				<-ctx.Done()
				cancel()
			}
			if got := leader.term(t); got != term {
				t.Errorf("writes of %v: term = %d, want %d", delay, got, term)
			}
		})
	}
}
