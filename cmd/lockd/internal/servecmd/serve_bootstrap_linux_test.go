package servecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const (
	bootstrapSize = 5
	faultInterval = 5 * time.Millisecond
	faultDuration = 4 * time.Second // duration of the fault injection phase
	// bootstrapTimeout limits the time from the last fault until all nodes are voters. It is long
	// enough for a node to join twice, including the 10s that a learner waits for its promotion
	// each time.
	bootstrapTimeout = 90 * time.Second
)

// A bootstrapRun is one randomized run in which five processes bootstrap a cluster. Each process
// has its own address in 127.0.0.0/8.
type bootstrapRun struct {
	t            *testing.T
	rng          *rand.Rand
	mode         string // bootstrap mode: list, init or expect
	dir          string
	network      string // first three octets of all addresses
	nodes        []*bootstrapNode
	initNodes    []int // indexes of the nodes that receive "cluster init"
	eventCounts  map[string]int64
	raced        bool   // bootstrap attempts overlapped, or a node was killed
	clusterID    string // first cluster ID found in a data directory
	initCommands []*clitest.Process
}

// A bootstrapNode is one node of a bootstrapRun. It persists across restarts of its process.
type bootstrapNode struct {
	name         string
	args         []string
	dir          string
	host         string
	startAt      time.Time             // earliest time of the next start
	process      *clitest.Process      // nil while the node is down
	logs         []*clitest.SyncBuffer // standard error of each process
	wrongSetting string                // setting that differs from the cluster's, if any
}

// nodeFile is the part of a data directory's node.json that the test reads. Founded is true once
// the node belongs to a cluster. Promise is set while the node takes part in a bootstrap attempt,
// and its Founder is the node that started the attempt.
type nodeFile struct {
	Founded   bool   `json:"founded"`
	ID        uint64 `json:"id"`
	ClusterID string `json:"cluster_id"`
	Promise   *struct {
		Founder struct{ Node uint64 } `json:"founder"`
	} `json:"promise"`
}

// TestBootstrapWithProcesses bootstraps a cluster of five processes while it kills processes and
// runs "cluster init" concurrently. There must never be two clusters, and all five nodes must
// eventually serve requests. LOCKD_FORMING sets the number of runs, which cycle through the three
// bootstrap modes.
func TestBootstrapWithProcesses(t *testing.T) {
	tier.System(t)
	if testing.Short() {
		t.Skip("skipping in short mode: too slow with the race detector")
	}
	t.Parallel()
	n, firstSeed := envNumber(t, "LOCKD_FORMING", 1), envNumber(t, "LOCKD_SEED", 1)
	runs := 0
	counts, modes := map[string]int64{}, map[string]int{}
	var maxElapsed time.Duration
	for seed := firstSeed; seed < firstSeed+n; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newBootstrapRun(t, seed)
			elapsed := r.run()
			maxElapsed = max(maxElapsed, elapsed)
			runs++
			modes[r.mode]++
			if r.raced {
				modes[r.mode+", raced"]++
			}
			for event, k := range r.eventCounts {
				counts[event] += k
			}
		})
	}
	t.Logf("%d runs: modes %v; events %v; five voters at most %v after the last fault", runs, modes, counts, maxElapsed)
}

func envNumber(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	_ = os.Getenv(name) // makes the variable an input of the test cache
	text, ok := originalEnv[name]
	if !ok {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 {
		t.Fatalf("invalid %s=%q: must be a positive integer", name, text)
	}
	return n
}

func newBootstrapRun(t *testing.T, seed uint64) *bootstrapRun {
	t.Helper()
	r := &bootstrapRun{
		t:           t,
		rng:         rand.New(rand.NewPCG(seed, 20)),
		dir:         t.TempDir(),
		network:     clitest.LoopbackNet(t),
		eventCounts: map[string]int64{},
	}
	r.mode = []string{"expect", "init", "list"}[(seed-1)%3]
	key := r.writeKey("gossip.key")
	if r.mode == "init" {
		r.initNodes = r.rng.Perm(bootstrapSize)[:1+r.rng.IntN(2)]
	}
	var members []string
	for i := range bootstrapSize {
		members = append(members, fmt.Sprintf("n%d=%s:7401", i+1, r.host(i)))
	}
	maxDelay := []time.Duration{0, 300 * time.Millisecond, 2 * time.Second}[r.rng.IntN(3)]
	for i := range bootstrapSize {
		seeds := []string{r.host(0), r.host(1)}
		for _, j := range r.initNodes {
			seeds = append(seeds, r.host(j))
		}
		n := r.addNode(i, maxDelay, "--gossip-key-file", key, "--join", strings.Join(seeds, ","))
		switch r.mode {
		case "list":
			n.args = append(n.args, "--initial-cluster", strings.Join(members, ","))
		case "expect":
			n.args = append(n.args, "--bootstrap-expect", strconv.Itoa(bootstrapSize))
		}
	}
	misconfiguredArgs := []string{
		"--join", r.host(0) + "," + r.host(1), "--bootstrap-expect", strconv.Itoa(bootstrapSize),
	}
	switch r.rng.IntN(3) {
	case 0:
		args := append(misconfiguredArgs, "--gossip-key-file", r.writeKey("other.key"))
		r.addNode(bootstrapSize, maxDelay, args...).wrongSetting = "key"
	case 1:
		args := append(misconfiguredArgs, "--gossip-key-file", key, "--cluster-name", "another")
		r.addNode(bootstrapSize, maxDelay, args...).wrongSetting = "cluster name"
	}
	return r
}

func (r *bootstrapRun) host(i int) string { return fmt.Sprintf("%s.%d", r.network, i+1) }

func (r *bootstrapRun) writeKey(name string) string {
	r.t.Helper()
	file := filepath.Join(r.dir, name)
	if err := os.WriteFile(file, []byte(membership.NewKey().String()+"\n"), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return file
}

func (r *bootstrapRun) addNode(i int, maxDelay time.Duration, args ...string) *bootstrapNode {
	host := r.host(i)
	n := &bootstrapNode{
		name:    fmt.Sprintf("n%d", i+1),
		dir:     filepath.Join(r.dir, fmt.Sprint(i)),
		host:    host,
		startAt: time.Now().Add(r.randomDuration(maxDelay)),
	}
	n.args = append([]string{
		"serve", "--name", n.name, "--data-dir", n.dir, "--min-free", "32MiB", "--listen-client",
		host + ":7400", "--listen-raft", host + ":7401", "--listen-gossip", host + ":7402", "--listen-http",
		host + ":7403",
	}, args...)
	r.nodes = append(r.nodes, n)
	return n
}

func (r *bootstrapRun) randomDuration(d time.Duration) time.Duration {
	return time.Duration(r.rng.Int64N(int64(d) + 1))
}

// run injects faults, waits until all nodes are voters, and returns the duration of that wait.
func (r *bootstrapRun) run() time.Duration {
	defer r.shutDown()
	tick := time.NewTicker(faultInterval)
	defer tick.Stop()
	start := time.Now()
	nextInit := start.Add(r.randomDuration(faultDuration / 2))
	initInterval := 50*time.Millisecond + r.randomDuration(500*time.Millisecond)
	for time.Since(start) < faultDuration {
		<-tick.C
		r.startDueNodes(time.Now())
		r.checkSingleCluster()
		r.maybeKill()
		if len(r.initNodes) > 0 && time.Now().After(nextInit) {
			r.runInit()
			nextInit = time.Now().Add(initInterval)
		}
	}
	faultsEnded := time.Now()
	for _, n := range r.nodes {
		n.startAt = time.Time{}
	}
	timeout := time.NewTimer(bootstrapTimeout)
	defer timeout.Stop()
	pending := []string{"no status was requested"}
	for poll := time.NewTicker(100 * time.Millisecond); pending != nil; {
		select {
		case <-poll.C:
		case <-timeout.C:
			r.t.Fatalf("cluster is incomplete %v after the last fault: %v", bootstrapTimeout, pending)
		}
		r.startDueNodes(time.Now())
		r.checkSingleCluster()
		if r.clusterID == "" && len(r.initNodes) > 0 && time.Now().After(nextInit) {
			r.runInit()
			nextInit = time.Now().Add(initInterval + time.Second)
		}
		if pending = r.pendingNodes(); pending == nil {
			poll.Stop()
		}
	}
	elapsed := time.Since(faultsEnded)
	r.verify()
	return elapsed
}

// startDueNodes starts each stopped node whose start time has passed.
func (r *bootstrapRun) startDueNodes(now time.Time) {
	for _, n := range r.nodes {
		if n.process != nil {
			select {
			case <-n.process.Exited:
				r.t.Fatalf("%s exited unexpectedly: %s", n.name, n.process.ErrBuf.String())
			default:
			}
			continue
		}
		if now.After(n.startAt) {
			n.process = clitest.NewProcess(r.t, n.host+":7400", n.args...).Start()
			n.logs = append(n.logs, &n.process.ErrBuf)
		}
	}
}

// checkSingleCluster fails the test if the data directories contain more than one cluster ID.
func (r *bootstrapRun) checkSingleCluster() {
	r.t.Helper()
	activeAttempts := 0
	for _, n := range r.nodes {
		d := n.readNodeFile()
		if d.Promise != nil && d.Promise.Founder.Node == d.ID && !d.Founded {
			activeAttempts++
		}
		if !d.Founded || d.ClusterID == "" {
			continue
		}
		if r.clusterID == "" {
			r.clusterID = d.ClusterID
		}
		if d.ClusterID != r.clusterID {
			r.t.Fatalf("found two clusters: %s on %s, and %s", d.ClusterID, n.name, r.clusterID)
		}
	}
	r.raced = r.raced || activeAttempts > 1
}

func (n *bootstrapNode) readNodeFile() (d nodeFile) {
	b, err := os.ReadFile(filepath.Join(n.dir, "node.json"))
	if err == nil {
		_ = json.Unmarshal(b, &d) // the file is replaced atomically
	}
	return d
}

// maybeKill occasionally kills a process. It prefers nodes that are taking part in a bootstrap
// attempt.
func (r *bootstrapRun) maybeKill() {
	n := r.nodes[r.rng.IntN(bootstrapSize)]
	probability := 0.004
	d := n.readNodeFile()
	if d.Promise != nil {
		probability = 0.15
	}
	// If "cluster init" runs on several nodes, do not kill any of them until they all have a
	// cluster.
	competing := len(r.initNodes) > 1 && slices.Contains(r.initNodes, slices.Index(r.nodes, n))
	if n.process == nil || competing && !r.initNodesHaveCluster() || r.eventCounts["crash"] >= 8 ||
		r.rng.Float64() >= probability {
		return
	}
	_ = n.process.Process.Kill()
	<-n.process.Exited
	n.process, n.startAt = nil, time.Now().Add(r.randomDuration(time.Second))
	r.eventCounts["crash"]++
	r.raced = true
}

// initNodesHaveCluster reports whether every node that receives "cluster init" has a cluster.
func (r *bootstrapRun) initNodesHaveCluster() bool {
	return !slices.ContainsFunc(r.initNodes, func(i int) bool { return !r.nodes[i].readNodeFile().Founded })
}

// runInit starts "cluster init" concurrently on each running node in initNodes.
func (r *bootstrapRun) runInit() {
	for _, i := range r.initNodes {
		if n := r.nodes[i]; n.process != nil {
			r.initCommands = append(r.initCommands,
				clitest.NewProcess(r.t, "", "cluster", "init", "--http", n.host+":7403").Start())
			r.eventCounts["cluster init"]++
		}
	}
}

// pendingNodes describes the nodes that are not yet voters in one cluster with a common leader. It
// returns nil once the cluster is complete.
func (r *bootstrapRun) pendingNodes() (descriptions []string) {
	leaders, incarnations := map[string]bool{}, map[string]bool{}
	for _, n := range r.nodes[:bootstrapSize] {
		s, err := n.status(r.t.Context())
		voter := slices.ContainsFunc(s.Nodes,
			func(member lockd.NodeState) bool { return member.ID == s.ID && member.Voter })
		if s.Cluster != "" {
			incarnations[s.Cluster+" "+s.Incarnation] = true
		}
		leaders[s.Leader] = true
		if err != nil || !voter || s.Leader == "" {
			descriptions = append(descriptions,
				fmt.Sprintf("%s has role %s, cluster %q and leader %q (error: %v)",
					n.name, s.Role, s.Cluster, s.Leader, err))
		}
	}
	if descriptions == nil && (len(leaders) > 1 || len(incarnations) > 1) {
		descriptions = []string{fmt.Sprintf("nodes disagree: leaders %v, incarnations %v", leaders, incarnations)}
	}
	return descriptions
}

func (n *bootstrapNode) status(ctx context.Context) (s lockd.NodeStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, adminclient.StatusTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.host+":7403/status", nil)
	if err != nil {
		return s, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return s, err
	}
	defer func() { _ = response.Body.Close() }()
	return s, json.NewDecoder(response.Body).Decode(&s)
}

// verify acquires a lock via each node, and checks that the misconfigured node was rejected.
func (r *bootstrapRun) verify() {
	for _, n := range r.nodes[:bootstrapSize] {
		c, err := client.New(client.Config{Endpoints: []string{n.host + ":7400"}, Identity: "the-test"})
		if err != nil {
			r.t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(r.t.Context(), clitest.Timeout)
		l, err := c.TryLock(ctx, "through/"+n.name)
		if err == nil {
			err = l.Unlock(ctx)
		}
		if closeErr := c.Close(ctx); err == nil {
			err = closeErr
		}
		cancel()
		if err != nil {
			r.t.Errorf("lock via %s: %v", n.name, err)
		}
	}
	for _, n := range r.nodes[bootstrapSize:] {
		if d := n.readNodeFile(); d.ClusterID != "" || d.Founded {
			r.t.Errorf("node with the wrong %s joined a cluster: %+v", n.wrongSetting, d)
		}
		clitest.WaitFor(r.t, "a log message about the wrong "+n.wrongSetting, func() bool {
			return slices.ContainsFunc(r.nodes, func(m *bootstrapNode) bool {
				return slices.ContainsFunc(m.logs, func(s *clitest.SyncBuffer) bool {
					text := s.String()
					return strings.Contains(text, "gossip join rejected") && strings.Contains(text, n.wrongSetting)
				})
			})
		})
	}
}

// shutDown kills all processes, and prints their logs if the test has failed.
func (r *bootstrapRun) shutDown() {
	for _, n := range r.nodes {
		if n.process != nil {
			_ = n.process.Process.Kill()
			<-n.process.Exited
		}
	}
	for _, p := range r.initCommands {
		<-p.Exited
	}
	if !r.t.Failed() {
		return
	}
	for _, n := range r.nodes {
		for i, s := range n.logs {
			const maxLogBytes = 3000
			text := s.String()
			r.t.Logf("%s, process %d:\n%s", n.name, i+1, text[max(0, len(text)-maxLogBytes):])
		}
	}
}
