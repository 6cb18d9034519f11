//go:build unix

package endurance

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

const (
	changesPerHour = 60
	// settleTime is long enough for all abandoned sessions and leases to expire. Leases last up to
	// a minute.
	settleTime = 80 * time.Second
	// historyRetention is short, so that the history reaches a steady size before the first sample
	// that counts.
	historyRetention = 10 * time.Minute
)

// stableNode is the index of the node that is never crashed or stopped, so that leaks accumulate in
// it.
const stableNode = 0

// changeKinds lists the ways to replace a leader. The test cycles through them.
var changeKinds = []string{"transferred", "partitioned", "crashed", "stopped"}

// A leakTest is the state of TestNoLeaksAcrossLeaderChanges.
type leakTest struct {
	t                 *testing.T
	cluster           *testcluster.Cluster
	load              *mixedLoad
	startTime         time.Time
	elapsed           time.Duration
	changes           map[string]int
	stableLeaderCount int // leader changes that started with stableNode as the leader
	samples           int
	series            seriesSet
}

// TestNoLeaksAcrossLeaderChanges runs three nodes under load for hours of fake time. Every minute,
// the leadership is transferred, or the leader is partitioned, crashed or stopped. The test
// periodically stops the load and takes a census of the idle cluster and its clients. The number of
// goroutines, the heap size and the length of every map, slice and channel must not grow.
func TestNoLeaksAcrossLeaderChanges(t *testing.T) {
	tier.Full(t)
	// A short run takes samples more often, because a few oscillating values can look like growth
	// by chance.
	const shortSamples, shortFirstSample = 30, 4
	changes, seed := changesPerHour*seeds.EnvInt(t, "LOCKD_HOURS", 2), seeds.First(t)
	samples, firstSample := changes/changesPerHour, 4
	if samples < 2*firstSample {
		samples, firstSample = shortSamples, shortFirstSample
	}
	if testing.Short() {
		changes = shortSamples
	}
	if !censusEnabled {
		t.Log("with the race detector only goroutines are counted, because it would report the census as a data race")
	}
	lt := &leakTest{changes: map[string]int{}, series: seriesSet{}}
	synctest.Test(t, func(t *testing.T) {
		shortHistory := func(_ int, c *lockd.Config) { c.HistoryRetention = historyRetention }
		lt.t, lt.cluster, lt.startTime = t, testcluster.StartBubble(t, 3, shortHistory), time.Now()
		lt.load = newMixedLoad(t, lt.cluster, seed)
		for range samples {
			lt.runLeaderChanges(changes / samples)
			lt.takeSample()
		}
		lt.checkGrowth(firstSample)
		lt.load.close()
	})
}

// runLeaderChanges replaces the leader once a minute under load, and then waits until the cluster
// is idle.
func (lt *leakTest) runLeaderChanges(changes int) {
	lt.load.start()
	for range changes {
		minute := time.NewTimer(time.Minute)
		kind := changeKinds[lt.totalChanges()%len(changeKinds)]
		lt.changeLeader(kind)
		lt.changes[kind]++
		<-minute.C
	}
	lt.load.stop()
	lt.quiesce()
}

func (lt *leakTest) totalChanges() (n int) {
	for _, k := range lt.changes {
		n += k
	}
	return n
}

// changeLeader ends the current leader's term in the given way. It waits for a new leader, and then
// until all nodes are ready.
func (lt *leakTest) changeLeader(kind string) {
	lt.t.Helper()
	const downtime = 8 * time.Second
	oldLeader, term := lt.cluster.Leader()
	if oldLeader == stableNode {
		lt.stableLeaderCount++
		// StableNode must not stop, so move the leadership first.
		if kind == "crashed" || kind == "stopped" {
			lt.transferLeadership(oldLeader)
			lt.awaitNewLeader(oldLeader, term, "transferred")
			oldLeader, term = lt.cluster.Leader()
		}
	}
	switch kind {
	case "transferred":
		lt.transferLeadership(oldLeader)
	case "partitioned":
		lt.cluster.Isolate(lt.cluster.Name(oldLeader))
	case "crashed":
		lt.cluster.Crash(oldLeader)
		lt.cluster.Net.Reset(lt.cluster.Name(oldLeader))
	case "stopped":
		lt.cluster.Stop(oldLeader)
	}
	lt.awaitNewLeader(oldLeader, term, kind)
	sleep(downtime)
	if kind == "partitioned" {
		lt.cluster.Reconnect(lt.cluster.Name(oldLeader))
	}
	if !lt.cluster.Running(oldLeader) {
		lt.cluster.Run(oldLeader)
	}
	lt.cluster.WaitReady()
}

func (lt *leakTest) transferLeadership(i int) {
	lt.t.Helper()
	if err := lt.cluster.Server(i).TransferLeadership(lt.t.Context()); err != nil {
		lt.t.Fatalf("transfer leadership from %s: %v", lt.cluster.Name(i), err)
	}
}

// awaitNewLeader waits until a node other than oldLeader is the leader in a later term.
func (lt *leakTest) awaitNewLeader(oldLeader int, term uint64, kind string) {
	lt.t.Helper()
	lt.await(fmt.Sprintf("a new leader after %s was %s", lt.cluster.Name(oldLeader), kind), func() bool {
		i, newTerm := lt.cluster.Leader()
		return i >= 0 && i != oldLeader && newTerm > term
	})
}

// await advances fake time until condition returns true.
func (lt *leakTest) await(description string, condition func() bool) {
	lt.t.Helper()
	const timeout, interval = time.Minute, 50 * time.Millisecond
	for end := time.Now().Add(timeout); !condition(); sleep(interval) {
		if time.Now().After(end) {
			lt.t.Fatalf("timed out waiting for %s after %v", description, timeout)
		}
	}
}

// quiesce waits for abandoned sessions and leases to expire. It then checks that every node has
// only the sessions of the long-lived clients.
func (lt *leakTest) quiesce() {
	lt.t.Helper()
	sleep(settleTime)
	synctest.Wait()
	for i := range 3 {
		s, err := lt.cluster.Server(i).Status(lt.t.Context())
		if err != nil {
			lt.t.Fatalf("%s: %v", lt.cluster.Name(i), err)
		}
		if s.Sessions != longLivedClients || s.Locks != 0 || s.Holds != 0 || s.Waiters != 0 {
			lt.t.Errorf("%s: got %d sessions, %d locks, %d holds and %d waiters when idle, want only %d sessions",
				s.Node, s.Sessions, s.Locks, s.Holds, s.Waiters, longLivedClients)
		}
	}
	synctest.Wait()
}

// takeSample takes a census and adds it to the series.
func (lt *leakTest) takeSample() {
	lt.t.Helper()
	counts, bytes := census{}, census{}
	if censusEnabled {
		counts, bytes = takeCensus(lt.cluster, lt.load.clients)
	}
	goroutines := countGoroutines(lt.t)
	total := 0
	for name, n := range goroutines {
		counts[name] = n
		total += n
	}
	if censusEnabled { // the sizes of the bounded containers come from the census
		boundedBytes := bytes[logEntries] + bytes[logCache] + counts[logBytes] + entryOverhead*counts[logEntries]
		boundedBytes += bytes[eventPages] + eventOverhead*bytes[eventPages]/eventSize + bytes[eventDetails]
		boundedBytes += counts[eventMetadata] + counts[eventValues] + eventSessionOverhead*counts[eventSessions]
		boundedBytes += historyLockOverhead * counts[historyLocks]
		counts[heapSeries] = liveHeap() - boundedBytes
		counts[historyFiles] -= epochSize * counts[historyEpochs]
	}
	lt.series.add(counts)
	lt.samples++
	lt.elapsed = time.Since(lt.startTime)
	lt.t.Logf("after %v: %d leader changes, %d operations, %d goroutines, %d connections, "+
		"%.2f MiB of heap excluding bounded containers, %d log entries",
		lt.elapsed.Round(time.Minute), lt.totalChanges(), lt.load.operations.Load(), total,
		counts["fakenet.Network.pipes"]/2,
		float64(counts[heapSeries])/(1<<20), counts[logEntries])
}

const (
	heapSeries = "heap excluding bounded containers"
	logEntries = "memlog.Log.entries"
	logCache   = "raft.raftLog.cache"
	logBytes   = "raft.Entry.frame" + bytesSuffix

	eventPages    = "watch.eventLog.pages[]"
	eventDetails  = "watch.record.details"
	eventSessions = "watch.detailsPool.latest"
	eventMetadata = "watch.eventDetails.metadata" + bytesSuffix
	eventValues   = "watch.eventDetails.value" + bytesSuffix
	historyLocks  = "history.lru[github.com/lockd/lockd/internal/replication/history.holdRing].byName"
	historyEpochs = "historystore.clockMap.epochs"
	historyFiles  = "historystore.memoryFile.data" + bytesSuffix
)

// These constants estimate the bytes per element that a census does not count.
const (
	entryOverhead        = 16  // allocator rounding of a log entry
	eventOverhead        = 24  // the lock name of an event
	eventSessionOverhead = 32  // a session in the event log's map
	historyLockOverhead  = 288 // a lock in the history, typically with one hold
)

// eventSize is the size in bytes of an event in a page of the event log.
const eventSize = 72

// epochSize is the size in bytes of a term's clock offset in the history's clock file.
const epochSize = 18

// containerLimits lists the containers that grow to a limit and are then trimmed, so that their
// size oscillates over hours. It maps a census name to the maximum total on all three nodes.
//
// A node compacts its log at 112,500 entries, which is 100,000 plus one eighth. It also caches the
// end of the log and the first index of each term.
var containerLimits = map[string]int{
	logEntries:               3 * 112_600,
	logCache:                 3 * 112_600,
	logBytes:                 3 * 112_600 * 200,
	"raft.raftLog.termRuns":  3 * 112_600,
	"raft.retention.samples": 3 * 66, // one per MiB of retained log, up to 64 MiB

	// The event log, whose pages are in a fixed array, and the lock history.
	eventSessions:               3 * 100_000,
	eventMetadata:               3 * 16 << 20,
	eventValues:                 3 * 16 << 20,
	historyLocks:                3 * 10 << 20 / historyLockOverhead,
	"history.wallClock.periods": 3 * 64,

	// The durable history keeps the clock offsets of 1,024 terms, and 20 durations of 8,192 locks.
	historyEpochs:                     3 * 1024,
	"historystore.recorder.samples":   3 * 8192,
	"historystore.recorder.samples[]": 3 * 8192 * 20,

	// A node keeps up to ten minutes of keepalive batches if the oldest batch gets no response.
	"link.batchLog.order": 3 * 4096,

	// The load leaves tombstones for five names. The list is compacted when it has more than 32
	// gaps.
	"locktable.orderedList[github.com/lockd/lockd/internal/locktable.tombstone].items": 3 * (5 + 33),
}

// checkGrowth fails the test if any series has grown. It considers only the samples from
// firstSample onward, counting from 1.
func (lt *leakTest) checkGrowth(firstSample int) {
	lt.t.Helper()
	for _, kind := range changeKinds {
		if lt.changes[kind] == 0 {
			lt.t.Errorf("no leader was %s", kind)
		}
	}
	if lt.stableLeaderCount < lt.totalChanges()/10 {
		lt.t.Errorf("%s was the leader before only %d of %d changes, want at least a tenth",
			lt.cluster.Name(stableNode), lt.stableLeaderCount, lt.totalChanges())
	}
	var grown []series
	all := lt.series.since(firstSample - 1)
	for name := range containerLimits {
		if censusEnabled && !slices.ContainsFunc(all, func(c series) bool { return c.name == name }) {
			lt.t.Errorf("the census has no entry %s; update the name if the field was renamed", name)
		}
	}
	for _, c := range all {
		if limit, ok := containerLimits[c.name]; ok {
			if got := slices.Max(c.values); got > float64(limit) {
				lt.t.Errorf("%v; want at most %d", c, limit)
			}
		} else if c.isGrowing() {
			grown = append(grown, c)
		}
	}
	for _, c := range grown {
		lt.t.Errorf("possible leak: %v: %v", c, c.values)
	}
	lt.t.Logf("changes: %v; %s was the leader %d times; %d series of %d samples; from sample %d, %d series grew",
		lt.changes, lt.cluster.Name(stableNode), lt.stableLeaderCount, len(all), lt.samples, firstSample, len(grown))
	if os.Getenv("LOCKD_CENSUS") != "" {
		for _, c := range all {
			lt.t.Log(c)
		}
	}
}
