package raft_test

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
)

// tally counts the messages of a node that carry entries, and the entries that the last one to each peer ended with.
type tally struct {
	raft.Transport

	mu      sync.Mutex // guards the fields below
	appends int
	last    map[raft.PeerID]raft.Index
}

func (y *tally) Send(ms []raft.Message) {
	y.mu.Lock()
	for _, m := range ms {
		if a, ok := m.Body.(raft.Append); ok && len(a.Entries) > 0 {
			y.appends++
			y.last[m.To] = a.Entries[len(a.Entries)-1].Index()
		}
	}
	y.mu.Unlock()
	y.Transport.Send(ms)
}

func (y *tally) sent() (appends int, last map[raft.PeerID]raft.Index) {
	y.mu.Lock()
	defer y.mu.Unlock()
	return y.appends, maps.Clone(y.last)
}

// gathering is the leader of three nodes with a disk that can be held up.
func gathering(t *testing.T, c *cluster) (m *member, y *tally, disk *gatedStorage) {
	t.Helper()
	disks, nets := map[*member]*gatedStorage{}, map[*member]*tally{}
	for _, m := range c.members {
		disks[m], nets[m] = &gatedStorage{gate: make(chan struct{}, 1000)}, &tally{last: map[raft.PeerID]raft.Index{}}
		for range cap(disks[m].gate) {
			disks[m].gate <- struct{}{}
		}
		m.storage = func(s raft.Storage) raft.Storage { disks[m].Storage = s; return disks[m] }
		m.network = func(n raft.Transport) raft.Transport { nets[m].Transport = n; return nets[m] }
	}
	c.startAll()
	m = c.leader()
	mustPropose(t, m, "first")
	for len(disks[m].gate) > 0 {
		<-disks[m].gate
	}
	return m, nets[m], disks[m]
}

// trickle submits proposals one after the other, each when all that it can bring about has happened.
func trickle(t *testing.T, m *member, proposals int) *told {
	t.Helper()
	d := &told{errs: map[string][]error{}}
	for i := range proposals {
		d.submit(t, m.node, i, i+1, nil)
		synctest.Wait()
	}
	return d
}

// While the leader's disk writes, proposals gather: they share the next write, and one message to each peer.
func TestProposalsGatherWhileTheDiskWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const proposals = 100
		c := newCluster(t, 3)
		m, y, disk := gathering(t, c)
		before, _ := y.sent()
		d := trickle(t, m, proposals)
		close(disk.gate)
		time.Sleep(time.Second)
		for _, other := range c.members {
			d.check(t, other.machine.applied(), proposals)
		}
		if after, _ := y.sent(); after-before != 4 {
			t.Errorf("%d proposals went out in %d messages, want two to each of two peers: the first, and all the others", proposals, after-before)
		}
		c.close()
	})
}

// A disk that stands still holds up what this node applies, and not what its peers write.
func TestProposalsDoNotWaitForADiskThatStandsStill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const proposals = 100
		c := newCluster(t, 3)
		m, y, disk := gathering(t, c)
		trickle(t, m, proposals)
		time.Sleep(200 * time.Millisecond)
		_, sent := y.sent()
		for peer, last := range sent {
			if s, _, err := m.node.Status(t.Context()); err != nil || last != s.Last.Index || s.Stable+proposals != last {
				t.Errorf("%v was sent entries up to %d; the log is %+v, %v", peer, last, s, err)
			}
		}
		close(disk.gate)
		c.close()
	})
}

const writeTime = time.Millisecond

// hookedDisk calls before ahead of each write.
type hookedDisk struct {
	raft.Storage

	before func()
}

func (d hookedDisk) Write(ws []raft.Write) error {
	d.before()
	return d.Storage.Write(ws)
}

// proposeInLoops lets callers propose 200 times each, with a pause before each proposal. It returns the mean size of a batch, and the mean
// time to an answer in units of writeTime.
func proposeInLoops(t *testing.T, callers int, pause func(*rand.Rand) time.Duration) (batch, latency float64) {
	t.Helper()
	const each = 200
	var writes, waited atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		write := func() { writes.Add(1); time.Sleep(writeTime) }
		c.members[0].storage = func(s raft.Storage) raft.Storage { return hookedDisk{s, write} }
		c.startAll()
		m := c.leader()
		mustPropose(t, m, "first")
		writes.Store(0)
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(i)))
				for range each {
					time.Sleep(pause(random))
					began := time.Now()
					if _, err := m.node.Propose(t.Context(), raft.Proposal{Data: []byte("x")}); err != nil {
						t.Error(err)
					}
					waited.Add(int64(time.Since(began)))
				}
			})
		}
		wg.Wait()
		c.close()
	})
	all := float64(callers * each)
	return all / float64(writes.Load()), float64(waited.Load()) / float64(writeTime) / all
}

func shortPause(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(writeTime / 4))) }

func TestCallerAloneWaitsForNobody(t *testing.T) {
	if _, latency := proposeInLoops(t, 1, shortPause); latency != 1 {
		t.Errorf("a proposal takes as long as %.2f writes, want 1", latency)
	}
}

// Without the wait, callers fall into two groups that take turns.
func TestCallersWhoProposeAgainShareOneWrite(t *testing.T) {
	if batch, latency := proposeInLoops(t, 16, shortPause); batch < 15 || latency > 1.25 {
		t.Errorf("%.1f of 16 callers share a write, and each waits for %.2f writes; want at least 15, and at most 1.25", batch, latency)
	}
}

// Behind a disk that is always busy a proposal waits for 1.5 writes in any case. The worst rate is one that just fills a batch in time.
func TestRandomCallersWaitLittle(t *testing.T) {
	for perWrite, most := range map[float64]float64{0.1: 1.15, 1: 1.55, 5: 1.75, 14: 2.5, 40: 1.75} {
		callers := 20 + 10*perWrite
		pause := func(r *rand.Rand) time.Duration {
			return time.Duration(r.ExpFloat64() * callers / perWrite * float64(writeTime))
		}
		if _, latency := proposeInLoops(t, int(callers), pause); latency > most {
			t.Errorf("at %v proposals in the time of a write, each waits for %.2f writes, want at most %v", perWrite, latency, most)
		}
	}
}
