package lockd_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const (
	numRaceNodes = 5                     // nodes that must form one cluster
	raceTick     = 20 * time.Millisecond // interval between disk checks and fault injections
	// raceRecoveryTime is the time allowed for all nodes to become voters once the faults have
	// ended. It covers discovery, admission and autopilot's 10 s stabilization period.
	raceRecoveryTime = 90 * time.Second
	maxRaceDelay     = 100 * time.Millisecond // maximum network delay
)

// Bootstrap methods.
const (
	methodInitialCluster = "list"
	methodInit           = "init"
	methodExpect         = "expect"
)

// race is one randomized cluster bootstrap in a synctest bubble. A random seed determines its
// crashes, partitions and misconfigurations. It injects only faults that lockd is documented to
// tolerate. For example, lockd cannot prevent two operators from creating separate clusters on the
// two sides of a partition.
type race struct {
	*simCluster
	rng           *rand.Rand
	method        string
	expectedNodes int
	initCallers   []int // nodes on which an operator calls Init
	// callerMayFail is set if only one node calls Init. That node may be crashed or partitioned.
	callerMayFail bool
	raceNodes     []*raceNode
	cuts          map[[2]int]time.Time
	wipesLeft     int

	mu                sync.Mutex // guards the state that operators and loggers write
	log               []string
	incarnations      map[string]string // node names by the cluster incarnation that they served
	counts            map[string]int64
	violationReported bool
	faultRate         float64 // probability of a fault per tick
	hasBridge         bool    // see setUpBridge
	bridgeSwitchAt    time.Time
}

// raceNode is a node in a race.
type raceNode struct {
	*testcluster.Node
	r              *race
	index          int
	startAt        time.Time
	isUp           bool
	everStarted    bool          // the node has been started at least once
	wasCoordinator bool          // other nodes may be prepared for its bootstrap
	crashDone      chan struct{} // closed when a pending crash has completed
	misconfig      string        // description of the wrong setting, if any
	key            string
	fixConfig      func(*lockd.Config) // corrects the setting; if nil, the node must never join
}

// raceResult summarizes a race.
type raceResult struct {
	method string
	// contended is set if bootstraps overlapped or a fault was injected during a bootstrap.
	contended     bool
	concurrent    bool // two nodes coordinated bootstraps concurrently
	counts        map[string]int64
	bootstrapTime time.Duration // from the end of the faults until all nodes were voters
}

// TestBootstrapRaces checks that five nodes create exactly one cluster under any interleaving of
// starts, crashes, partitions and Init calls. LOCKD_FORMING overrides the number of seeds.
func TestBootstrapRaces(t *testing.T) {
	var mu sync.Mutex // guards the statistics below
	var total int64
	counts, methods := map[string]int64{}, map[string]int64{}
	var maxBootstrapTime time.Duration
	seeds.Run(t, seeds.EnvInt(t, "LOCKD_FORMING", seeds.Count(t, 12, 3)), func(t *testing.T, seed uint64) {
		var result raceResult
		withSimCluster(t, func(t *testing.T, sim *simCluster) {
			r := newRace(t, sim, seed)
			defer r.cleanup()
			result = r.run()
		})
		mu.Lock()
		defer mu.Unlock()
		total++
		maxBootstrapTime = max(maxBootstrapTime, result.bootstrapTime)
		methods[result.method]++
		if result.contended {
			methods[result.method+", raced"]++
		}
		if result.concurrent {
			methods["concurrent bootstraps"]++
		}
		for event, k := range result.counts {
			counts[event] += k
		}
	})
	t.Logf("%d races: %v; faults: %v; longest time from repair to five voters: %v",
		total, methods, counts, maxBootstrapTime)
	if total >= 100 {
		for _, method := range []string{methodInitialCluster, methodInit, methodExpect} {
			if 2*methods[method+", raced"] < methods[method] {
				t.Errorf("%d races used method %s, but only %d were contended; want at least half",
					methods[method], method, methods[method+", raced"])
			}
		}
		if 20*methods["concurrent bootstraps"] < total {
			t.Errorf("bootstraps were concurrent in %d of %d races, want at least 5%%",
				methods["concurrent bootstraps"], total)
		}
	}
}

func newRace(t *testing.T, sim *simCluster, seed uint64) *race {
	t.Helper()
	r := &race{
		simCluster:   sim,
		rng:          rand.New(rand.NewPCG(seed, 6)),
		cuts:         map[[2]int]time.Time{},
		incarnations: map[string]string{},
		counts:       map[string]int64{},
	}
	r.faultRate = []float64{0.003, 0.01, 0.04}[r.rng.IntN(3)]
	r.method = []string{methodInitialCluster, methodInit, methodExpect, methodExpect}[r.rng.IntN(4)]
	r.createNodes()
	now := time.Now()
	startSpread := []time.Duration{1, 50 * time.Millisecond, time.Second, 4 * time.Second}[r.rng.IntN(4)]
	order := r.rng.Perm(len(r.raceNodes))
	for _, i := range order {
		r.raceNodes[i].startAt = now.Add(r.randDuration(startSpread))
	}
	for i := range r.raceNodes {
		for j := range i {
			r.Net.Delay(hostIP(i), hostIP(j), r.randDuration(maxRaceDelay))
		}
	}
	if r.hasBridge {
		r.setUpBridge(startSpread)
	}
	r.logf("method %s, expect %d, callers %v, starts within %v", r.method, r.expectedNodes, r.initCallers, startSpread)
	return r
}

func (r *race) randDuration(d time.Duration) time.Duration {
	return time.Duration(r.rng.Int64N(int64(d) + 1))
}

// createNodes creates the nodes with a random configuration.
func (r *race) createNodes() {
	key := membership.NewKey().String()
	r.expectedNodes = 0
	switch r.method {
	case methodExpect:
		r.expectedNodes = 3 + r.rng.IntN(3) // a majority, so any two sets of this size overlap
		r.hasBridge = r.expectedNodes == 3 && r.rng.IntN(3) > 0
		if r.expectedNodes == numRaceNodes && r.rng.IntN(3) == 0 {
			r.initCallers, r.callerMayFail = []int{r.rng.IntN(numRaceNodes)}, true
		}
	case methodInit:
		r.initCallers = r.rng.Perm(numRaceNodes)[:1+r.rng.IntN(2)]
		r.callerMayFail = len(r.initCallers) == 1
	}
	if r.expectedNodes == 0 || r.expectedNodes == numRaceNodes {
		r.wipesLeft = 1
	}
	var list []lockd.Member
	for i := range numRaceNodes {
		list = append(list, lockd.Member{Name: fmt.Sprintf("n%d", i+1), Raft: hostIP(i) + ":7401"})
	}
	for i := range numRaceNodes {
		r.raceNodes = append(r.raceNodes, r.newNode(i, key, func(c *lockd.Config) {
			c.Join, c.BootstrapExpect = r.seeds(i), r.expectedNodes
			if r.method == methodInitialCluster {
				c.InitialCluster = list
			}
		}))
	}
	if r.rng.IntN(3) == 0 {
		r.addMisconfiguration(key)
	}
}

// seeds returns the seeds of node i: one of the first two nodes, all nodes on which Init is called,
// and a random selection of the rest. The Init nodes are always included, because a node must be
// able to discover every node that may create a cluster.
func (r *race) seeds(i int) []string {
	indexes := append([]int{r.rng.IntN(2)}, r.initCallers...)
	if i < 2 {
		indexes = append(indexes, 1-i)
	}
	if r.hasBridge {
		indexes = append(indexes, bridgeNode)
	}
	for j := range numRaceNodes {
		if r.rng.IntN(3) == 0 || r.hasBridge && i == bridgeNode {
			indexes = append(indexes, j)
		}
	}
	slices.Sort(indexes)
	var list []string
	for _, j := range slices.Compact(indexes) {
		list = append(list, hostIP(j))
	}
	return list
}

func (r *race) newNode(i int, key string, options ...func(*lockd.Config)) *raceNode {
	n := r.add(append([]func(*lockd.Config){func(c *lockd.Config) {
		c.GossipKey, c.ListenGossip = key, hostIP(i)+":7402"
		c.Logger = slog.New(&raceLog{r: r, Handler: slog.DiscardHandler, nodeName: c.Name})
	}}, options...)...)
	return &raceNode{Node: n, r: r, index: i, key: key}
}

// addMisconfiguration adds a node with a wrong setting, or gives one of the five nodes a wrong
// setting until the repair.
func (r *race) addMisconfiguration(key string) {
	i := len(r.raceNodes)
	withSeeds := func(c *lockd.Config) {
		c.BootstrapExpect, c.Join = r.expectedNodes, []string{hostIP(0), hostIP(1), hostIP(2)}
	}
	switch kind := r.rng.IntN(3); {
	case kind == 0:
		r.raceNodes = append(r.raceNodes, r.newNode(i, membership.NewKey().String(), withSeeds))
		r.raceNodes[i].misconfig = "another key"
	case kind == 1:
		r.raceNodes = append(r.raceNodes,
			r.newNode(i, key, withSeeds, func(c *lockd.Config) { c.ClusterName = "another" }))
		r.raceNodes[i].misconfig = "another cluster name"
	case r.method == methodExpect:
		n := r.raceNodes[r.rng.IntN(numRaceNodes)]
		n.misconfig, n.Config.BootstrapExpect = "another number", r.expectedNodes+1
		n.fixConfig = func(c *lockd.Config) { c.BootstrapExpect = r.expectedNodes }
	default:
		return
	}
	for _, n := range r.raceNodes {
		if n.misconfig != "" {
			r.counts[n.misconfig]++
		}
	}
}

// raceLog is a slog.Handler that appends a node's messages to the log of the race.
type raceLog struct {
	slog.Handler
	r        *race
	nodeName string
}

// Enabled implements slog.Handler.
func (h *raceLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }

// WithAttrs implements slog.Handler.
func (h *raceLog) WithAttrs([]slog.Attr) slog.Handler { return h }

// Handle implements slog.Handler.
func (h *raceLog) Handle(_ context.Context, l slog.Record) error {
	text := l.Message
	l.Attrs(func(a slog.Attr) bool {
		text += fmt.Sprintf(" %s=%v", a.Key, a.Value)
		return true
	})
	h.r.logf("%s: %s", h.nodeName, text)
	return nil
}

func (r *race) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = append(r.log, fmt.Sprintf("%s ", time.Now().Format("04:05.000"))+fmt.Sprintf(format, args...))
}

func (r *race) count(event string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[event]++
}

func (r *race) countOf(event string) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[event]
}

// logContains reports whether one line of the log contains all parts.
func (r *race) logContains(parts ...string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.log, func(line string) bool {
		return !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) })
	})
}

// cleanup waits for pending crashes, and prints the log if the test has failed.
func (r *race) cleanup() {
	for _, n := range r.raceNodes {
		n.awaitCrash()
	}
	if r.t.Failed() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.t.Log(strings.Join(r.log, "\n"))
	}
}

// run injects faults for a random period, repairs them, and verifies the resulting cluster.
func (r *race) run() (result raceResult) {
	ctx, stop := context.WithCancel(r.t.Context())
	var operators sync.WaitGroup
	baseDelay := r.randDuration(5 * time.Second)
	for _, i := range r.initCallers {
		initialDelay := baseDelay + r.randDuration(300*time.Millisecond)
		retryInterval := 50*time.Millisecond + r.randDuration(2*time.Second)
		operators.Go(func() { r.initUntilCreated(ctx, r.raceNodes[i], initialDelay, retryInterval) })
	}
	faultPeriod := 3*time.Second + r.randDuration(9*time.Second)
	for deadline := time.Now().Add(faultPeriod); time.Now().Before(deadline); r.tick() {
		r.step(&result)
		r.maybeInjectFault(&result)
	}
	r.repair(&result)
	repairedAt := time.Now()
	r.awaitCluster(&result)
	result.bootstrapTime = time.Since(repairedAt)
	stop()
	operators.Wait()
	r.verify()
	result.method, result.counts = r.method, maps.Clone(r.counts)
	return result
}

// initUntilCreated simulates an operator by calling Init on a node until a cluster exists.
func (r *race) initUntilCreated(ctx context.Context, n *raceNode, initialDelay, retryInterval time.Duration) {
	for pause := initialDelay; ; pause = retryInterval {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		s := n.running()
		if s == nil {
			continue
		}
		r.count("init call")
		err := s.Init(ctx)
		r.logf("Init on %s: %v", n.Config.Name, err)
		if err == nil || strings.Contains(err.Error(), "already belongs to a cluster") {
			return
		}
	}
}

// running returns the node's server, or nil if the node is down.
func (n *raceNode) running() *lockd.Server {
	n.r.mu.Lock()
	defer n.r.mu.Unlock()
	if !n.isUp {
		return nil
	}
	return n.Server
}

func (n *raceNode) start() {
	n.r.logf("start %s", n.Config.Name)
	n.r.mu.Lock()
	defer n.r.mu.Unlock()
	n.Start()
	n.isUp, n.everStarted = true, true
}

// crash stops the node as if its process had been killed. Nothing that it does while it shuts down
// reaches its disk or the network.
func (n *raceNode) crash(downtime time.Duration, wipe bool) {
	n.r.logf("crash %s for %v, wiped: %v", n.Config.Name, downtime, wipe)
	n.r.observe(n)
	n.r.mu.Lock()
	n.isUp = false
	n.r.mu.Unlock()
	undo := n.Config.Disk.Crash()
	for j := range n.r.raceNodes {
		if j != n.index {
			n.r.Net.Cut(hostIP(n.index), hostIP(j))
		}
	}
	crashDone := make(chan struct{})
	n.crashDone = crashDone
	n.startAt = time.Now().Add(downtime)
	go func() {
		defer close(crashDone)
		n.Crash()
		undo()
		n.r.Net.Reset(hostIP(n.index))
	}()
	if wipe {
		n.wasCoordinator = false
		n.Config.Disk = &lockd.MemoryDisk{}
	}
}

// awaitCrash waits for a pending crash to complete, and then reconnects the node.
func (n *raceNode) awaitCrash() {
	if n.crashDone == nil {
		return
	}
	<-n.crashDone
	n.crashDone = nil
	for j := range n.r.raceNodes {
		if _, cut := n.r.cuts[nodePair(n.index, j)]; j != n.index && !cut && n.r.raceNodes[j].crashDone == nil {
			n.r.Net.Heal(hostIP(n.index), hostIP(j))
		}
	}
}

func nodePair(i, j int) [2]int { return [2]int{min(i, j), max(i, j)} }

// tick advances the fake clock by raceTick.
func (r *race) tick() {
	time.Sleep(raceTick)
	synctest.Wait()
}

// step starts the nodes and heals the links that are due, and then checks all disks.
func (r *race) step(result *raceResult) {
	now := time.Now()
	for _, n := range r.raceNodes {
		if n.isUp || now.Before(n.startAt) {
			continue
		}
		select {
		case <-n.crashDone:
		default:
			if n.crashDone != nil {
				continue
			}
		}
		n.awaitCrash()
		n.start()
	}
	for p, until := range r.cuts {
		if now.After(until) {
			r.heal(p)
		}
	}
	r.switchBridge(result)
	r.checkDisks(result)
}

func (r *race) heal(p [2]int) {
	delete(r.cuts, p)
	if r.raceNodes[p[0]].crashDone == nil && r.raceNodes[p[1]].crashDone == nil {
		r.Net.Heal(hostIP(p[0]), hostIP(p[1]))
	}
}

// checkDisks verifies that the disks contain at most one cluster. Any number of bootstraps may be
// in progress.
func (r *race) checkDisks(result *raceResult) {
	clusters, coordinators := map[string]string{}, 0
	for _, n := range r.raceNodes {
		s := n.Config.Disk.BootstrapState()
		if s.Cluster != "" {
			clusters[s.Cluster] += " " + n.Config.Name
		}
		if s.IsCoordinator && s.Cluster == "" {
			coordinators++
			n.wasCoordinator = true
		}
	}
	if len(clusters) > 1 && !r.violationReported {
		r.violationReported = true
		r.t.Errorf("got clusters %v, want at most one", clusters)
		r.logf("two clusters: %v", clusters)
	}
	result.concurrent = result.concurrent || coordinators > 1
	result.contended = result.contended || coordinators > 1
}

// observe returns a node's status, and verifies that all nodes have served the same cluster
// incarnation.
func (r *race) observe(n *raceNode) lockd.NodeStatus {
	s := n.running()
	if s == nil {
		return lockd.NodeStatus{}
	}
	status, err := s.Status(r.t.Context())
	if err != nil {
		return lockd.NodeStatus{}
	}
	if strings.Trim(status.Incarnation, "0") != "" {
		r.incarnations[status.Incarnation] += " " + n.Config.Name
		if len(r.incarnations) > 1 && !r.violationReported {
			r.violationReported = true
			r.t.Errorf("got cluster incarnations %v, want at most one", r.incarnations)
		}
	}
	return status
}

// awaitCluster waits until all nodes are voters of one cluster and agree on its leader.
func (r *race) awaitCluster(result *raceResult) {
	r.t.Helper()
	var problems []string
	for deadline := time.Now().Add(raceRecoveryTime); time.Now().Before(deadline); {
		for range 10 {
			r.tick()
			r.step(result)
		}
		problems = nil
		leaders := map[string]bool{}
		for _, n := range r.raceNodes[:numRaceNodes] {
			s := r.observe(n)
			voter := slices.ContainsFunc(s.Nodes,
				func(member lockd.NodeState) bool { return member.ID == s.ID && member.Voter })
			leaders[s.Leader+" of "+s.Cluster] = true
			// A leader is reported by ID until its name is known.
			if !voter || s.Leader == "" || len(leaders) > 1 {
				problems = append(problems,
					fmt.Sprintf("%s has role %s, cluster %q, leader %q", n.Config.Name, s.Role, s.Cluster, s.Leader))
			}
		}
		if problems == nil {
			return
		}
	}
	r.t.Errorf("cluster is incomplete %v after the repair: %s", raceRecoveryTime, strings.Join(problems, "; "))
}

// verify acquires a lock via each member, and checks that misconfigured nodes did not join.
func (r *race) verify() {
	r.t.Helper()
	if r.t.Failed() {
		return
	}
	for _, n := range r.raceNodes[:numRaceNodes] {
		if err := r.lockVia(n); err != nil {
			r.t.Errorf("lock via %s: %v", n.Config.Name, err)
		}
	}
	for _, n := range r.raceNodes[numRaceNodes:] {
		if s := n.Config.Disk.BootstrapState(); s.Cluster != "" {
			r.t.Errorf("node with %s joined cluster %s", n.misconfig, s.Cluster)
		}
		if !r.logContains("gossip join rejected", strings.TrimPrefix(n.misconfig, "another ")) {
			r.t.Errorf("no log message explains why the node with %s was rejected", n.misconfig)
		}
	}
}

func (r *race) lockVia(n *raceNode) (err error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
	defer cancel()
	c, err := client.New(client.Config{
		Endpoints: []string{n.Config.ListenClient}, Dial: r.Net.Host("client").Dial, Identity: "client",
		Suspended: func() time.Duration { return 0 },
	})
	if err != nil {
		return err
	}
	l, err := c.TryLock(ctx, "through/"+n.Config.Name)
	if err == nil {
		err = l.Unlock(ctx)
	}
	if closeErr := c.Close(ctx); err == nil {
		err = closeErr
	}
	return err
}
