package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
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
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

const (
	formationSize = 5
	faultInterval = 5 * time.Millisecond
	faultDuration = 4 * time.Second // duration of the fault injection phase
	// formationTimeout starts when the faults end. It allows for two rounds of joining, each with
	// 10s until a learner is promoted.
	formationTimeout = 90 * time.Second
)

// A formation is one randomized run in which five processes form a cluster. Each process has its
// own address in 127.0.0.0/8.
type formation struct {
	t            *testing.T
	rng          *rand.Rand
	mode         string // bootstrap mode: list, init or expect
	dir          string
	network      string // first three octets of all addresses
	nodes        []*formingNode
	initNodes    []int // indexes of the nodes that receive "cluster init"
	counts       map[string]int64
	raced        bool   // bootstrap attempts overlapped, or a node was killed
	cluster      string // first cluster ID found in a data directory
	initCommands []*process
}

// A formingNode is one node of a formation. It persists across restarts of its process.
type formingNode struct {
	name         string
	args         []string
	dir          string
	host         string
	startAt      time.Time     // earliest time of the next start
	process      *process      // nil while the node is down
	logs         []*syncBuffer // standard error of each process
	wrongSetting string        // setting that differs from the cluster's, if any
}

// nodeFile is the part of a data directory's node.json that the test reads.
type nodeFile struct {
	Founded   bool   `json:"founded"`
	ID        uint64 `json:"id"`
	ClusterID string `json:"cluster_id"`
	Promise   *struct {
		Founder struct{ Node uint64 } `json:"founder"`
	} `json:"promise"`
}

// TestFormingProcesses forms a cluster of five processes in each of the three bootstrap modes,
// while it kills processes and runs "cluster init" concurrently. There must never be two clusters,
// and all five nodes must eventually serve requests. LOCKD_FORMING sets the number of runs.
func TestFormingProcesses(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: too slow with the race detector")
	}
	n, first := envNumber(t, "LOCKD_FORMING", 1), envNumber(t, "LOCKD_SEED", 1)
	runs := 0
	counts, modes := map[string]int64{}, map[string]int{}
	var longest time.Duration
	for seed := first; seed < first+n; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f := newFormation(t, seed)
			elapsed := f.run()
			longest = max(longest, elapsed)
			runs++
			modes[f.mode]++
			if f.raced {
				modes[f.mode+", raced"]++
			}
			for event, k := range f.counts {
				counts[event] += k
			}
		})
	}
	t.Logf("%d runs: modes %v; events %v; five voters at most %v after the last fault", runs, modes, counts, longest)
}

func envNumber(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	text, ok := os.LookupEnv(name)
	if !ok {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 {
		t.Fatalf("invalid %s=%q: must be a positive integer", name, text)
	}
	return n
}

func newFormation(t *testing.T, seed uint64) *formation {
	t.Helper()
	f := &formation{
		t:       t,
		rng:     rand.New(rand.NewPCG(seed, 20)),
		dir:     t.TempDir(),
		network: loopbackNet(t),
		counts:  map[string]int64{},
	}
	f.mode = []string{"expect", "init", "list"}[(seed-1)%3]
	key := f.writeKey("gossip.key")
	if f.mode == "init" {
		f.initNodes = f.rng.Perm(formationSize)[:1+f.rng.IntN(2)]
	}
	var list []string
	for i := range formationSize {
		list = append(list, fmt.Sprintf("n%d=%s:7401", i+1, f.host(i)))
	}
	maxDelay := []time.Duration{0, 300 * time.Millisecond, 2 * time.Second}[f.rng.IntN(3)]
	for i := range formationSize {
		seeds := []string{f.host(0), f.host(1)}
		for _, j := range f.initNodes {
			seeds = append(seeds, f.host(j))
		}
		n := f.addNode(i, maxDelay, "--gossip-key-file", key, "--join", strings.Join(seeds, ","))
		switch f.mode {
		case "list":
			n.args = append(n.args, "--initial-cluster", strings.Join(list, ","))
		case "expect":
			n.args = append(n.args, "--bootstrap-expect", strconv.Itoa(formationSize))
		}
	}
	outsiderArgs := []string{"--join", f.host(0) + "," + f.host(1), "--bootstrap-expect", strconv.Itoa(formationSize)}
	switch f.rng.IntN(3) {
	case 0:
		args := append(outsiderArgs, "--gossip-key-file", f.writeKey("other.key"))
		f.addNode(formationSize, maxDelay, args...).wrongSetting = "key"
	case 1:
		args := append(outsiderArgs, "--gossip-key-file", key, "--cluster-name", "another")
		f.addNode(formationSize, maxDelay, args...).wrongSetting = "cluster name"
	}
	return f
}

// loopbackNet reserves a /24 network in 127.0.0.0/8 and returns its first three octets. The
// reservation is a listener, so it excludes only other callers of this function.
func loopbackNet(t *testing.T) string {
	t.Helper()
	const tries = 100
	var err error
	for range tries {
		prefix := fmt.Sprintf("127.%d.%d", 1+rand.IntN(254), rand.IntN(256))
		var l net.Listener
		if l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", prefix+".1:7398"); err == nil {
			t.Cleanup(func() { _ = l.Close() })
			return prefix
		}
	}
	t.Fatal(err)
	return ""
}

func (f *formation) host(i int) string { return fmt.Sprintf("%s.%d", f.network, i+1) }

func (f *formation) writeKey(name string) string {
	f.t.Helper()
	file := filepath.Join(f.dir, name)
	if err := os.WriteFile(file, []byte(membership.NewKey().String()+"\n"), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return file
}

func (f *formation) addNode(i int, maxDelay time.Duration, args ...string) *formingNode {
	host := f.host(i)
	n := &formingNode{
		name:    fmt.Sprintf("n%d", i+1),
		dir:     filepath.Join(f.dir, fmt.Sprint(i)),
		host:    host,
		startAt: time.Now().Add(f.randomDuration(maxDelay)),
	}
	n.args = append([]string{
		"serve", "--name", n.name, "--data-dir", n.dir, "--min-free", "32MiB", "--listen-client",
		host + ":7400", "--listen-raft", host + ":7401", "--listen-gossip", host + ":7402", "--listen-http",
		host + ":7403",
	}, args...)
	f.nodes = append(f.nodes, n)
	return n
}

func (f *formation) randomDuration(d time.Duration) time.Duration {
	return time.Duration(f.rng.Int64N(int64(d) + 1))
}

// run injects faults, waits until all nodes are voters, and returns the duration of that wait.
func (f *formation) run() time.Duration {
	defer f.shutDown()
	tick := time.NewTicker(faultInterval)
	defer tick.Stop()
	start := time.Now()
	nextInit := start.Add(f.randomDuration(faultDuration / 2))
	initInterval := 50*time.Millisecond + f.randomDuration(500*time.Millisecond)
	for time.Since(start) < faultDuration {
		<-tick.C
		f.startDueNodes(time.Now())
		f.checkSingleCluster()
		f.maybeKill()
		if len(f.initNodes) > 0 && time.Now().After(nextInit) {
			f.runInit()
			nextInit = time.Now().Add(initInterval)
		}
	}
	faultsEnded := time.Now()
	for _, n := range f.nodes {
		n.startAt = time.Time{}
	}
	timeout := time.NewTimer(formationTimeout)
	defer timeout.Stop()
	pending := []string{"no status was requested"}
	for poll := time.NewTicker(100 * time.Millisecond); pending != nil; {
		select {
		case <-poll.C:
		case <-timeout.C:
			f.t.Fatalf("cluster is incomplete %v after the last fault: %v", formationTimeout, pending)
		}
		f.startDueNodes(time.Now())
		f.checkSingleCluster()
		if f.cluster == "" && len(f.initNodes) > 0 && time.Now().After(nextInit) {
			f.runInit()
			nextInit = time.Now().Add(initInterval + time.Second)
		}
		if pending = f.pendingNodes(); pending == nil {
			poll.Stop()
		}
	}
	elapsed := time.Since(faultsEnded)
	f.verify()
	return elapsed
}

// startDueNodes starts each stopped node whose start time has passed.
func (f *formation) startDueNodes(now time.Time) {
	for _, n := range f.nodes {
		if n.process != nil {
			select {
			case <-n.process.exited:
				f.t.Fatalf("%s exited unexpectedly: %s", n.name, n.process.stderr.String())
			default:
			}
			continue
		}
		if now.After(n.startAt) {
			n.process = newProcess(f.t, n.host+":7400", n.args...).start()
			n.logs = append(n.logs, &n.process.stderr)
		}
	}
}

// checkSingleCluster fails the test if the data directories contain more than one cluster ID.
func (f *formation) checkSingleCluster() {
	f.t.Helper()
	founders := 0
	for _, n := range f.nodes {
		d := n.readNodeFile()
		if d.Promise != nil && d.Promise.Founder.Node == d.ID && !d.Founded {
			founders++
		}
		if !d.Founded || d.ClusterID == "" {
			continue
		}
		if f.cluster == "" {
			f.cluster = d.ClusterID
		}
		if d.ClusterID != f.cluster {
			f.t.Fatalf("found two clusters: %s on %s, and %s", d.ClusterID, n.name, f.cluster)
		}
	}
	f.raced = f.raced || founders > 1
}

func (n *formingNode) readNodeFile() (d nodeFile) {
	b, err := os.ReadFile(filepath.Join(n.dir, "node.json"))
	if err == nil {
		_ = json.Unmarshal(b, &d) // the file is replaced atomically
	}
	return d
}

// maybeKill occasionally kills a process. It prefers nodes that are taking part in a bootstrap
// attempt.
func (f *formation) maybeKill() {
	n := f.nodes[f.rng.IntN(formationSize)]
	probability := 0.004
	d := n.readNodeFile()
	if d.Promise != nil {
		probability = 0.15
	}
	// A node that competes with another "cluster init" is spared until all such nodes have a
	// cluster.
	competing := len(f.initNodes) > 1 && slices.Contains(f.initNodes, slices.Index(f.nodes, n))
	if n.process == nil || competing && !f.initNodesHaveCluster() || f.counts["crash"] >= 8 ||
		f.rng.Float64() >= probability {
		return
	}
	_ = n.process.Process.Kill()
	<-n.process.exited
	n.process, n.startAt = nil, time.Now().Add(f.randomDuration(time.Second))
	f.counts["crash"]++
	f.raced = true
}

// initNodesHaveCluster reports whether every node that receives "cluster init" has a cluster.
func (f *formation) initNodesHaveCluster() bool {
	return !slices.ContainsFunc(f.initNodes, func(i int) bool { return !f.nodes[i].readNodeFile().Founded })
}

// runInit starts "cluster init" concurrently on each running node in initNodes.
func (f *formation) runInit() {
	for _, i := range f.initNodes {
		if n := f.nodes[i]; n.process != nil {
			f.initCommands = append(f.initCommands,
				newProcess(f.t, "", "cluster", "init", "--http", n.host+":7403").start())
			f.counts["cluster init"]++
		}
	}
}

// pendingNodes describes the nodes that are not yet voters in one cluster with a common leader. It
// returns nil once the cluster is complete.
func (f *formation) pendingNodes() (list []string) {
	leaders, incarnations := map[string]bool{}, map[string]bool{}
	for _, n := range f.nodes[:formationSize] {
		s, err := n.status(f.t.Context())
		voter := slices.ContainsFunc(s.Nodes,
			func(member lockd.NodeState) bool { return member.ID == s.ID && member.Voter })
		if s.Cluster != "" {
			incarnations[s.Cluster+" "+s.Incarnation] = true
		}
		leaders[s.Leader] = true
		if err != nil || !voter || s.Leader == "" {
			list = append(list, fmt.Sprintf("%s has role %s, cluster %q and leader %q (error: %v)", n.name, s.Role,
				s.Cluster, s.Leader, err))
		}
	}
	if list == nil && (len(leaders) > 1 || len(incarnations) > 1) {
		list = []string{fmt.Sprintf("nodes disagree: leaders %v, incarnations %v", leaders, incarnations)}
	}
	return list
}

func (n *formingNode) status(ctx context.Context) (s lockd.NodeStatus, err error) {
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
func (f *formation) verify() {
	for _, n := range f.nodes[:formationSize] {
		c, err := client.New(client.Config{Endpoints: []string{n.host + ":7400"}, Identity: "the-test"})
		if err != nil {
			f.t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(f.t.Context(), testTimeout)
		l, err := c.TryLock(ctx, "through/"+n.name)
		if err == nil {
			err = l.Unlock(ctx)
		}
		if closeErr := c.Close(ctx); err == nil {
			err = closeErr
		}
		cancel()
		if err != nil {
			f.t.Errorf("lock via %s: %v", n.name, err)
		}
	}
	for _, n := range f.nodes[formationSize:] {
		if d := n.readNodeFile(); d.ClusterID != "" || d.Founded {
			f.t.Errorf("node with the wrong %s joined a cluster: %+v", n.wrongSetting, d)
		}
		waitFor(f.t, "a log message about the wrong "+n.wrongSetting, func() bool {
			return slices.ContainsFunc(f.nodes, func(m *formingNode) bool {
				return slices.ContainsFunc(m.logs, func(s *syncBuffer) bool {
					text := s.String()
					return strings.Contains(text, "gossip join rejected") && strings.Contains(text, n.wrongSetting)
				})
			})
		})
	}
}

// shutDown kills all processes, and prints their logs if the test has failed.
func (f *formation) shutDown() {
	for _, n := range f.nodes {
		if n.process != nil {
			_ = n.process.Process.Kill()
			<-n.process.exited
		}
	}
	for _, p := range f.initCommands {
		<-p.exited
	}
	if !f.t.Failed() {
		return
	}
	for _, n := range f.nodes {
		for i, s := range n.logs {
			const maxLogBytes = 3000
			text := s.String()
			f.t.Logf("%s, process %d:\n%s", n.name, i+1, text[max(0, len(text)-maxLogBytes):])
		}
	}
}
