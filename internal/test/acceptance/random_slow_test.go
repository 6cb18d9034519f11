package acceptance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/lockd"
)

const (
	slowRounds    = 2
	slowRoundTime = 8 * time.Second // Fake time during which the operations of a round start.
)

// slowOperations lists the operations of a slow run. It omits the queries, whose checks assume
// short delays and a single log.
func slowOperations() []choice[operation] {
	return append(libraryOperations(), []choice[operation]{
		{"slow native client", 2, func(a *actor, ctx context.Context) {
			choose(a.seed, a.rand, acquisitions()).value(a, ctx)
		}},
		{"overload", 1, (*actor).overload},
		{"slow break", 1, (*actor).breakHold},
	}...)
}

func newSlowWorkload(t *testing.T, s runSeed, rules string, total *coverage) *workload {
	t.Helper()
	r := s.newRand("slow world")
	timeout := oneOf(r, time.Second, time.Second, 2*time.Second, 5*time.Second)
	w := &workload{
		recorder: &recorder{start: time.Now(), coverage: total}, seed: s, hasAccessRules: r.IntN(6) == 0,
		names: []string{"a/x", "b/x", "a/y", "b/y"}[:2+r.IntN(3)], httpNodes: []int{0, 1, 2},
		gatewayTimeout: timeout, maxKeyTTL: 3 * timeout, isSlow: true, dir: t.TempDir(),
	}
	w.startCluster(t, r, rules)
	node := oneOf(r, anyNode, 0, 1, 2)
	w.trace("run: gateway timeout %v, second host pinned to n%d", timeout, node+1)
	w.hosts = []*appHost{w.newHost(t, "admin0", adminRole, anyNode), w.newHost(t, "worker1", roleOf("worker"), node)}
	return w
}

// runSlow executes few operations under faults that last as long as the timeouts. Between its
// rounds, the cluster is idle and then changes its leader.
func (w *workload) runSlow(t *testing.T) {
	t.Helper()
	var observers sync.WaitGroup
	defer observers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w.startObservers(ctx, &observers)
	r, actors := w.seed.newRand("slow faults"), w.newActors()
	for _, a := range actors {
		a.preferredName = oneOf(r, w.names...)
	}
	restoreRound := r.IntN(3 * slowRounds)
	for round := range slowRounds {
		if round > 0 {
			w.changeLeaderWhenIdle(ctx, r)
		}
		end, restores := time.Now().Add(slowRoundTime), round == restoreRound
		if restores {
			end = end.Add(w.maxKeyTTL) // The work outlasts the embargo.
		}
		var workers sync.WaitGroup
		for _, a := range actors {
			workers.Go(func() { a.work(ctx, end, time.Second, slowOperations()) })
		}
		finishPool := w.startPool(ctx, &workers, round, end)
		if restores {
			w.backUpAndRestore(ctx, t, r)
		}
		for pause(ctx, randomDuration(r, slowRoundTime)) && time.Now().Before(end) {
			if w.seed.chance(r, "slow node faults") {
				node := oneOf(r, r.IntN(nodeCount), w.leaderOr(ctx, 0))
				undo := w.startNodeFault(ctx, choose(w.seed, r, nodeFaults), node)
				pause(ctx, w.stallDuration(r))
				undo()
			}
		}
		workers.Wait()
		w.background.Wait()
		w.blockedNode.Store(nil)
		finishPool()
		w.eventually(ctx, "leftover", w.oracle.describeLeftover)
	}
}

// stallDuration returns a time just below or above a timeout of the gateway or the nodes.
func (w *workload) stallDuration(r *rand.Rand) time.Duration {
	timeout := oneOf(r, maxShortfall, lockd.DefaultElection/2, lockd.DefaultElection, 2*lockd.DefaultElection,
		w.gatewayTimeout/4, w.gatewayTimeout/2, w.gatewayTimeout, w.gatewayTimeout, w.gatewayTimeout, w.hosts[0].ttl)
	offset := randomDuration(r, oneOf(r, 10*time.Millisecond, timeout/5))
	return timeout + oneOf(r, -offset, offset)
}

// A stall delays the requests of the gateway on host. It blocks for its duration d.
type stall func(ctx context.Context, w *workload, r *rand.Rand, host string, d time.Duration)

var stalls = []choice[stall]{
	{"delayed requests", 3, func(ctx context.Context, w *workload, r *rand.Rand, host string, d time.Duration) {
		w.eachNode(func(node string) { w.cluster.Net.CutOneWay(host, node) })
		pause(ctx, d)
		if r.IntN(2) == 0 {
			w.cluster.Net.Reset(host)
		}
		w.cluster.Reconnect(host)
	}},
	{"delayed responses", 1, func(ctx context.Context, w *workload, _ *rand.Rand, host string, d time.Duration) {
		w.eachNode(func(node string) { w.cluster.Net.CutOneWay(node, host) })
		pause(ctx, d)
		w.cluster.Reconnect(host)
	}},
	{"one-way node link", 1, func(ctx context.Context, w *workload, r *rand.Rand, _ string, d time.Duration) {
		nodes := r.Perm(nodeCount)
		from, to := w.cluster.Name(nodes[0]), w.cluster.Name(nodes[1])
		w.cluster.Net.CutOneWay(from, to)
		pause(ctx, d)
		w.cluster.Net.Heal(from, to)
	}},
	{"stalled sync", 1, func(ctx context.Context, w *workload, r *rand.Rand, _ string, d time.Duration) {
		w.delaySyncs(ctx, r.Perm(nodeCount)[r.IntN(2):], d, d/2)
	}},
	{"slow syncs", 1, func(ctx context.Context, w *workload, r *rand.Rand, _ string, d time.Duration) {
		w.delaySyncs(ctx, r.Perm(nodeCount), d/oneOf[time.Duration](r, 2, 4, 10), d)
	}},
}

// startStall starts a stall, which ends in the background. The stall may spare the first round
// trips of a request.
func (w *workload) startStall(ctx context.Context, r *rand.Rand, host string, duration time.Duration) {
	fault := choose(w.seed, r, stalls)
	r = rand.New(rand.NewPCG(r.Uint64(), 0))
	w.background.Go(func() {
		pause(ctx, time.Duration(oneOf(r, 0, 0, 5, 5, 9))*hostLatency/2)
		w.trace("fault: %s at %s for %v", fault.name, host, duration)
		w.count("fault: " + fault.name)
		fault.value(ctx, w, r, host, duration)
	})
}

// delaySyncs delays the log writes that the nodes start within a period.
func (w *workload) delaySyncs(ctx context.Context, nodes []int, delay, period time.Duration) {
	end := w.setSyncDelay(nodes, delay)
	defer end()
	pause(ctx, period)
}

// addFaultHooks is a cluster option that connects a node to w.disks and w.blockedNode.
func (w *workload) addFaultHooks(node int, c *lockd.Config) {
	w.disks[node].Store(c.Disk)
	dial, clientPort := c.Dial, strings.TrimPrefix(c.ListenClient, c.Name)
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		blocked := w.blockedNode.Load()
		if blocked != nil && *blocked == node && strings.HasSuffix(address, clientPort) {
			return nil, syscall.ECONNREFUSED
		}
		return dial(ctx, address)
	}
}

// changeLeaderWhenIdle makes cluster time step back, because a new leader continues from the last
// log entry. One node may be unable to request the new time.
func (w *workload) changeLeaderWhenIdle(ctx context.Context, r *rand.Rand) {
	pause(ctx, w.stallDuration(r))
	if r.IntN(3) > 0 {
		node := w.hosts[1].node
		if node == anyNode {
			node = r.IntN(nodeCount)
		}
		w.trace("fault: n%d cannot connect to client ports", node+1)
		w.blockedNode.Store(&node)
	}
	w.count("fault: leader change after an idle period")
	crash, transfer := nodeFaults[0], choice[nodeFault]{name: "leadership transfer", value: transferLeadership}
	undo := w.startNodeFault(ctx, oneOf(r, crash, transfer, transfer), w.leaderOr(ctx, 0))
	undo()
}

// backUpAndRestore saves a backup, and later replaces the cluster with one that starts from it. The
// clients and the gateways keep running.
func (w *workload) backUpAndRestore(ctx context.Context, t *testing.T, r *rand.Rand) {
	t.Helper()
	pause(ctx, randomDuration(r, slowRoundTime/2))
	backup, err := os.Create(filepath.Join(w.dir, "backup"))
	if err == nil {
		err = errors.Join(w.cluster.Server(w.leaderOr(ctx, 0)).SaveSnapshot(ctx, backup), backup.Close())
	}
	w.trace("fault: backup: error %v", err)
	if err != nil {
		return // A stall can leave the cluster without a leader.
	}
	pause(ctx, randomDuration(r, slowRoundTime/2))
	w.cluster.CrashAll()
	for i, n := range w.cluster.Nodes {
		n.Config.Disk = &lockd.MemoryDisk{}
		w.disks[i].Store(n.Config.Disk)
	}
	first := &w.cluster.Nodes[0].Config
	first.Memory, first.Disk, first.DataDir = false, nil, filepath.Join(w.dir, "data")
	first.TokenFloor *= 2 // The clock of a bubble is too early to derive tokens from it.
	restored, err := lockd.Restore(ctx, lockd.RestoreOptions{
		Snapshot: backup.Name(), Name: first.Name, DataDir: first.DataDir, InitialCluster: first.InitialCluster,
		TokenFloor: first.TokenFloor, WaitFor: w.maxKeyTTL,
	})
	if err == nil {
		err = w.oracle.restore(restored)
	}
	if err != nil {
		t.Fatal(err)
	}
	w.trace("fault: restore of index %d with an embargo of %v", restored.Index, restored.WaitFor)
	w.count("fault: restore")
	w.blockedNode.Store(nil) // That node would not become ready.
	for node := range nodeCount {
		w.cluster.Run(node)
	}
	w.cluster.WaitReady()
}

// restore returns the oracle's table to a backup. All claims remain valid, because the embargo
// protects them.
func (o *oracle) restore(r lockd.Restored) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range o.grants {
		g.restoredAt = time.Now()
		if g.endedAt.IsZero() && g.releasedAt.index > r.Index { // The backup lacks the release of a retained hold.
			g.report, g.releasedAt, g.receivedAt = report{}, moment{}, time.Time{}
		}
	}
	clear(o.hashes)
	clear(o.lastResults)
	clear(o.lastApplied[:])
	entries := o.entries
	o.table, o.entries = newInitialTable(), nil
	for _, e := range entries {
		if e.Index > r.Index {
			break
		}
		if _, err := o.replay(e); err != nil {
			return fmt.Errorf("replay index %d: %w", e.Index, err)
		}
	}
	initial := &locktable.Incarnate{Incarnation: [16]byte{2}, Seed: r.Seed, Exact: true, Wait: r.WaitFor}
	_, err := o.replay(lockd.Entry{Index: r.Index + 1, Term: r.Term, Command: locktable.Encode(initial)})
	return err
}
