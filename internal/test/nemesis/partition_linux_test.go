package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	// minPartitionTime is the default and minimum duration of each partition.
	minPartitionTime = 6 * time.Second
	// longPartitionTime is the shortest partition for which the isolated clients use the regular
	// sessionTTL. In shorter partitions they use a shorter TTL, so that their sessions still
	// expire.
	longPartitionTime = 20 * time.Second
	// majorityTTL is the session TTL of clients that are never isolated. It allows for an election
	// and a reconnect.
	majorityTTL = 5 * time.Second
	// contentionTimeout limits the wait for lock contention between the two sides.
	contentionTimeout = time.Minute
)

// partitionCase describes one way to isolate a minority, which consists of some nodes and the first
// worker.
type partitionCase struct {
	name                    string
	nodeCount               int
	includesLeader          bool // the minority includes the leader
	cutOutbound, cutInbound bool // directions that are cut, as seen from the minority
}

// partitionCases returns the cases of TestHostPartition.
func partitionCases() []partitionCase {
	return []partitionCase{
		{
			name: "two nodes including the leader", nodeCount: 2, includesLeader: true,
			cutOutbound: true, cutInbound: true,
		},
		{name: "two followers", nodeCount: 2, cutOutbound: true, cutInbound: true},
		{name: "leader with outbound links cut", nodeCount: 1, includesLeader: true, cutOutbound: true},
		{name: "leader with inbound links cut", nodeCount: 1, includesLeader: true, cutInbound: true},
		{name: "two followers with inbound links cut", nodeCount: 2, cutInbound: true},
	}
}

// partitionTest is the state of TestHostPartition.
type partitionTest struct {
	*testbed
	reader              *client.Client // runs on controlHost
	duration            time.Duration  // length of each partition
	completedPartitions []checker.Partition
	droppedPackets      map[string]int64 // by case name
}

// TestHostPartition isolates several different minorities in turn, in one or both directions.
// LOCKD_PARTITION sets the duration of each partition. Clients on both sides hold and wait for
// locks. The minority must grant nothing, and its clients must abandon their holds before the locks
// are granted again. The majority must make progress, and the minority must rejoin without
// intervention.
func TestHostPartition(t *testing.T) {
	tier.Full(t)
	netlab.RequireRoot(t)
	duration := minPartitionTime
	if text := os.Getenv("LOCKD_PARTITION"); text != "" {
		var err error
		if duration, err = time.ParseDuration(text); err != nil || duration < minPartitionTime {
			t.Fatalf("invalid LOCKD_PARTITION=%q: want a duration of at least %v", text, minPartitionTime)
		}
	}
	dir := artifactDir(t)
	p := &partitionTest{duration: duration, droppedPackets: map[string]int64{}}
	t.Cleanup(func() { // runs after the testbed's cleanups
		if p.testbed == nil {
			return
		}
		if err := errors.Join(checkUnmounted(p.disks), checkNoChildren(), checkNoNamespaces()); err != nil {
			t.Error(err)
		}
	})
	p.testbed = newTestbed(t, dir, 1, true, func(c *workerConfig) { configureLongHolds(c, duration) })
	var err error
	p.reader, err = client.New(client.Config{Endpoints: p.cluster.Endpoints(), Dial: p.lab.Dial(controlHost)})
	if err != nil {
		t.Fatal(err)
	}
	pids := p.pids()
	for _, tc := range partitionCases() {
		if err := p.runCase(tc); err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
	}
	if after := p.pids(); !slices.Equal(pids, after) {
		t.Errorf("node PIDs changed from %v to %v, want no restarts", pids, after)
	}
	if err := errors.Join(p.reader.Close(t.Context()), p.checkRecovery(), p.checkLogs()); err != nil {
		t.Fatal(err)
	}
	p.checkResults()
}

// configureLongHolds makes a worker's clients hold locks for a long time. The worker that will be
// isolated gets a TTL that expires during the partition.
func configureLongHolds(c *workerConfig, duration time.Duration) {
	c.OnlyJob, c.Group, c.TTL = longHoldJob, 0, majorityTTL
	minorityTTL := 1500 * time.Millisecond
	if duration >= longPartitionTime {
		minorityTTL = sessionTTL
	}
	c.MaxHold, c.Epoch, c.Clients = 3*minorityTTL, 10*minorityTTL, 4
	if c.Name == "w1" {
		c.TTL, c.Clients = minorityTTL, 2*longHoldKeys
	}
}

func (p *partitionTest) pids() []int {
	var pids []int
	for i := range clusterSize {
		pids = append(pids, p.cluster.PID(i))
	}
	return pids
}

// minority returns the nodes to isolate: the leader if the case includes it, and the
// lowest-numbered followers.
func (p *partitionTest) minority(tc partitionCase) ([]int, error) {
	leader, err := p.findLeader()
	if err != nil {
		return nil, err
	}
	var nodes []int
	if tc.includesLeader {
		nodes = append(nodes, leader)
	}
	for i := range clusterSize {
		if len(nodes) < tc.nodeCount && i != leader {
			nodes = append(nodes, i)
		}
	}
	return nodes, nil
}

// runCase isolates a minority, heals the partition and waits for the nodes to converge.
func (p *partitionTest) runCase(tc partitionCase) error {
	if err := p.waitConverged(); err != nil {
		return err
	}
	if err := p.waitFor("both sides hold and wait for locks", contentionTimeout, p.isContended); err != nil {
		return err
	}
	nodes, err := p.minority(tc)
	if err != nil {
		return err
	}
	isolated := append(slices.Clone(nodes), p.workers[0].host)
	links := linksBetween(isolated, without(p.faultableHosts(), isolated...))
	links = slices.DeleteFunc(links, func(l link) bool {
		outbound := slices.Contains(isolated, l.from)
		return outbound && !tc.cutOutbound || !outbound && !tc.cutInbound
	})
	part := checker.Partition{Processes: []string{p.workers[0].config.Name}, OneWay: !tc.cutInbound}
	for _, i := range nodes {
		part.Nodes = append(part.Nodes, fmt.Sprintf("n%d", i+1))
	}
	restoreLinks := p.cutLinks(links)
	part.Start = checker.Now()
	p.logEvent("isolate %v: %s", part.Nodes, tc.name)
	sleep(p.t.Context(), p.duration)
	part.End = checker.Now()
	p.droppedPackets[tc.name] = restoreLinks()
	p.logEvent("healed after dropping %d packets", p.droppedPackets[tc.name])
	p.completedPartitions = append(p.completedPartitions, part)
	start := time.Now()
	err = p.waitConverged()
	p.t.Logf("%s: isolated %v, dropped %d packets, converged after %v",
		tc.name, part.Nodes, p.droppedPackets[tc.name], time.Since(start).Round(time.Millisecond))
	return err
}

// isContended reports whether the clients that will be isolated hold at least two locks that other
// clients wait for, and wait for at least one lock themselves.
func (p *partitionTest) isContended() bool {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Second)
	defer cancel()
	prefix := p.workers[0].config.Name + "/"
	inMinority := func(info client.Person) bool { return strings.HasPrefix(info.Identity, prefix) }
	contendedHolds, minorityWaits := 0, 0
	for l, err := range p.reader.List(ctx, "") {
		if err != nil {
			return false
		}
		info, err := p.reader.Get(ctx, l.Name, client.Limit(1000))
		if err != nil {
			continue // the lock is no longer in use
		}
		isMinorityWaiter := func(w client.Waiter) bool { return inMinority(w.Person) }
		if slices.ContainsFunc(info.Waiters, isMinorityWaiter) {
			minorityWaits++
		}
		if slices.ContainsFunc(info.Holders, func(h client.Holder) bool { return inMinority(h.Person) }) &&
			slices.ContainsFunc(info.Waiters, func(w client.Waiter) bool { return !isMinorityWaiter(w) }) {
			contendedHolds++
		}
	}
	return contendedHolds >= 2 && minorityWaits >= 1
}

// checkResults verifies the recorded histories and logs their statistics.
func (p *partitionTest) checkResults() {
	t := p.t
	t.Helper()
	rounds := int64(len(p.completedPartitions))
	result, err := checkHistory(p.dir, func([]string) checker.Options {
		return checker.Options{
			Minimum: checker.Minimum{
				Operations:    40 * rounds,
				Grants:        12 * rounds,
				Writes:        12 * rounds,
				SearchedLocks: 1,
				HandOvers:     rounds / 2,
				Kinds:         map[checker.Kind]int64{checker.Acquire: 20 * rounds, checker.Release: 12 * rounds},
			},
			Faults: p.droppedPackets, Partitions: p.completedPartitions, RecoveryTimeout: finalLockTimeout,
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := result.Err(); err != nil {
		t.Error(err)
	}
	writes, lost, stale := p.registers.stats()
	if lost != 0 {
		t.Errorf("lost %d of %d counter writes, want 0", lost, writes)
	}
	for i, part := range result.Partitions {
		tc := partitionCases()[i]
		t.Logf("%s: minority: %d acquires, %d late grants, %d grants by the majority, %d expired holds "+
			"(%d granted again, the first after %v); majority: %d grants; all served %v after healing",
			tc.name, part.Attempts, part.LateGrants, part.ObservedGrants, part.ExpiredHolds,
			part.HandOvers, part.MinHandOverGap.Round(time.Millisecond), part.Grants,
			part.RecoveryTime.Round(time.Millisecond))
	}
	t.Logf("%d operations, %d unknown, %d grants, %d writes, %d stale requests rejected; "+
		"%d entries, %d expiries, %d locks searched, %d searches too long",
		result.Operations, result.UnknownOutcomes, result.Grants, writes, stale, result.Entries,
		result.Expiries, result.SearchedLocks, result.SkippedLocks)
}
