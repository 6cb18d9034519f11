package raft_test

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// countingTransport counts the nonempty Appends that a node sends, and records the last index sent
// to each peer.
type countingTransport struct {
	raft.Transport

	mu       sync.Mutex // guards the fields below
	appends  int
	lastSent map[raft.PeerID]raft.Index
}

func (tr *countingTransport) Send(ms []raft.Message) {
	tr.mu.Lock()
	for _, m := range ms {
		if a, ok := m.Body.(raft.Append); ok && len(a.Entries) > 0 {
			tr.appends++
			tr.lastSent[m.To] = a.Entries[len(a.Entries)-1].Index()
		}
	}
	tr.mu.Unlock()
	tr.Transport.Send(ms)
}

func (tr *countingTransport) sent() (appends int, last map[raft.PeerID]raft.Index) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.appends, maps.Clone(tr.lastSent)
}

// startWithBlockedDisk starts the cluster and returns its leader, whose next write will block.
func startWithBlockedDisk(t *testing.T, c *cluster) (m *member, tr *countingTransport, disk *gatedStorage) {
	t.Helper()
	disks, transports := map[*member]*gatedStorage{}, map[*member]*countingTransport{}
	for _, m := range c.members {
		disks[m] = &gatedStorage{gate: make(chan struct{}, 1000)}
		transports[m] = &countingTransport{lastSent: map[raft.PeerID]raft.Index{}}
		for range cap(disks[m].gate) {
			disks[m].gate <- struct{}{}
		}
		m.wrapStorage = func(s raft.Storage) raft.Storage { disks[m].Storage = s; return disks[m] }
		m.wrapTransport = func(n raft.Transport) raft.Transport { transports[m].Transport = n; return transports[m] }
	}
	c.startAll()
	m = c.leader()
	mustPropose(t, m, "first")
	for len(disks[m].gate) > 0 {
		<-disks[m].gate
	}
	return m, transports[m], disks[m]
}

// submitOneByOne submits proposals one at a time, and lets the cluster become idle after each.
func submitOneByOne(t *testing.T, m *member, proposals int) *submitResults {
	t.Helper()
	results := &submitResults{errs: map[string][]error{}}
	for i := range proposals {
		results.submit(t, m.node, i, i+1, nil)
		synctest.Wait()
	}
	return results
}

// TestProposalsAreBatchedDuringWrite checks that proposals that arrive during a write share the
// next write and one message per peer.
func TestProposalsAreBatchedDuringWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const proposals = 100
		c := newCluster(t, 3)
		m, tr, disk := startWithBlockedDisk(t, c)
		before, _ := tr.sent()
		results := submitOneByOne(t, m, proposals)
		close(disk.gate)
		time.Sleep(time.Second)
		for _, other := range c.members {
			results.check(t, other.machine.applied(), proposals)
		}
		if after, _ := tr.sent(); after-before != 4 {
			t.Errorf("%d proposals were sent in %d Appends, want 4 (two batches to two peers)", proposals, after-before)
		}
		c.close()
	})
}

// TestStalledDiskDoesNotDelayReplication checks that a leader with a stalled disk still sends
// proposals to its peers.
func TestStalledDiskDoesNotDelayReplication(t *testing.T) {
	withAndWithoutFastPath(t, func(t *testing.T, c *cluster) {
		const proposals = 100
		m, tr, disk := startWithBlockedDisk(t, c)
		submitOneByOne(t, m, proposals)
		time.Sleep(200 * time.Millisecond)
		_, sent := tr.sent()
		for peer, last := range sent {
			s, _, err := m.node.Status(t.Context())
			if err != nil || last != s.Last.Index || s.Stable+proposals != last {
				t.Errorf("%v was sent entries up to %d, want the whole log; status %+v, error %v", peer, last, s, err)
			}
		}
		close(disk.gate)
		c.close()
	})
}

const writeTime = time.Millisecond

// hookedDisk calls a hook before each write.
type hookedDisk struct {
	raft.Storage

	beforeWrite func()
}

func (d hookedDisk) Write(ws []raft.Write) error {
	d.beforeWrite()
	return d.Storage.Write(ws)
}

// measureBatching runs concurrent callers that each propose 200 times, pausing before each
// proposal. It returns the mean batch size and the mean latency in units of writeTime.
func measureBatching(t *testing.T, callers int, pause func(*rand.Rand) time.Duration) (batch, latency float64) {
	t.Helper()
	const perCaller = 200
	var writes, totalLatency atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		write := func() { writes.Add(1); time.Sleep(writeTime) }
		c.members[0].wrapStorage = func(s raft.Storage) raft.Storage { return hookedDisk{s, write} }
		c.startAll()
		m := c.leader()
		mustPropose(t, m, "first")
		writes.Store(0)
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(i)))
				for range perCaller {
					time.Sleep(pause(random))
					start := time.Now()
					if _, err := m.node.Propose(t.Context(), raft.Proposal{Data: []byte("x")}); err != nil {
						t.Error(err)
					}
					totalLatency.Add(int64(time.Since(start)))
				}
			})
		}
		wg.Wait()
		c.close()
	})
	total := float64(callers * perCaller)
	return total / float64(writes.Load()), float64(totalLatency.Load()) / float64(writeTime) / total
}

func shortPause(r *rand.Rand) time.Duration { return time.Duration(r.Int64N(int64(writeTime / 4))) }

func TestSingleCallerIsNotDelayed(t *testing.T) {
	if _, latency := measureBatching(t, 1, shortPause); latency != 1 {
		t.Errorf("latency = %.2f writes, want 1", latency)
	}
}

// TestCallersProposingInLoopShareOneWrite checks that callers that propose in a loop form a single
// batch. Without the batching delay, they would split into two alternating groups.
func TestCallersProposingInLoopShareOneWrite(t *testing.T) {
	if batch, latency := measureBatching(t, 16, shortPause); batch < 15 || latency > 1.25 {
		t.Errorf("batch size = %.1f, latency = %.2f writes; want at least 15 and at most 1.25", batch, latency)
	}
}

// TestCallersThatShareACPUShareOneWrite lets the callers of a batch propose again one after another,
// which takes them longer than two writes.
func TestCallersThatShareACPUShareOneWrite(t *testing.T) {
	const callers = 30
	var mu sync.Mutex
	var busyUntil time.Time
	work := func(*rand.Rand) time.Duration {
		mu.Lock()
		defer mu.Unlock()
		pause := max(time.Until(busyUntil), 0) + 3*writeTime/callers
		busyUntil = time.Now().Add(pause)
		return pause
	}
	if batch, _ := measureBatching(t, callers, work); batch < callers-2 {
		t.Errorf("batch size = %.1f, want about %d", batch, callers)
	}
}

// TestRandomArrivalLatency bounds the latency at several arrival rates. With a disk that is always
// busy, the mean latency is 1.5 writes even without a batching delay. The worst case is a rate that
// barely fills a batch in time.
func TestRandomArrivalLatency(t *testing.T) {
	tier.Full(t)
	for perWrite, maxLatency := range map[float64]float64{0.1: 1.15, 1: 1.55, 5: 1.75, 14: 2.5, 40: 1.75} {
		callers := 20 + 10*perWrite
		pause := func(r *rand.Rand) time.Duration {
			return time.Duration(r.ExpFloat64() * callers / perWrite * float64(writeTime))
		}
		if _, latency := measureBatching(t, int(callers), pause); latency > maxLatency {
			t.Errorf("at %v proposals per write: latency = %.2f writes, want at most %v", perWrite, latency, maxLatency)
		}
	}
}

type followUps int

func (n followUps) FollowUps() int { return int(n) }

// TestBatchHintJoinsCallersOfContendedLock imitates a lock with a queue. A release unblocks the
// next holder, which releases the lock in turn, and the previous holder, whose next acquire is
// queued.
func TestBatchHintJoinsCallersOfContendedLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const handovers = 100
		c := newCluster(t, 1)
		var writes atomic.Int64
		write := func() { writes.Add(1); time.Sleep(writeTime) }
		c.members[0].wrapStorage = func(s raft.Storage) raft.Storage { return hookedDisk{s, write} }
		c.members[0].machine.result = func(command string) any {
			return map[string]followUps{"release": 2, "acquire": 0}[command]
		}
		c.startAll()
		defer c.close()
		m := c.leader()
		mustPropose(t, m, "release")
		writes.Store(0)
		for range handovers {
			ignore := waiterFunc(func(raft.Result, error) {})
			if err := m.node.Submit(raft.Proposal{Data: []byte("acquire")}, ignore); err != nil {
				t.Fatal(err)
			}
			time.Sleep(writeTime / 4)
			mustPropose(t, m, "release")
		}
		if n := writes.Load(); n != handovers {
			t.Errorf("%d handovers took %d writes, want one each", handovers, n)
		}
	})
}
