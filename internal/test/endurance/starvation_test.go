//go:build unix

package endurance

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

const (
	busyNodes     = 3
	busyTTL       = 10 * time.Second
	pauseDuration = 200 * time.Millisecond
	pollInterval  = 500 * time.Millisecond
	pollsPerPause = 4
	// gossipTolerance is the longest stall that the default gossip profile tolerates.
	gossipTolerance = 2 * time.Second

	// clientTolerance is the longest stall that a session survives if the stall starts right after
	// a keepalive.
	clientTolerance = busyTTL * 2 / 3

	// neverTolerated is the tolerance of an incident that fails the test regardless of any stall.
	neverTolerated = time.Duration(math.MaxInt64)
)

// These are the names of the node metrics that the test reads.
const (
	metricElectionsWon    = "lockd_raft_elections_won_total"
	metricHints           = "lockd_raft_hints_total"
	metricCampaigns       = "lockd_raft_campaigns_total"
	metricEarlyVotes      = "lockd_raft_early_votes_total"
	metricSuspicions      = "lockd_gossip_suspicions_total"
	metricFailures        = "lockd_gossip_failures_total"
	metricRefutations     = "lockd_gossip_refutations_total"
	metricSessionsExpired = "lockd_session_expired_total"
	metricLocksLost       = "lockd_lock_lost_total"
	metricFsyncSeconds    = "lockd_raft_fsync_duration_seconds_sum"
	metricFsyncCount      = "lockd_raft_fsync_duration_seconds_count"
)

// TestBusyNodesKeepLeader runs CPU-bound goroutines in the process of every node, and periodically
// suspends one or two nodes for a moment.
//
// The test always fails if a member leaves the Raft configuration. It also fails if a leader is
// elected before the voters' election timeouts have expired, which happens when a node wrongly
// reports the old leader as failed (a failure hint).
//
// The following incidents fail the test unless a sufficiently long stall explains them:
//   - A leader change requires a stall as long as the election timeout.
//   - A member that is declared dead requires a stall that the gossip profile does not tolerate.
//   - A lost session or lock, or a failed request, requires a stall of two thirds of the session
//     TTL.
//
// Stalls are measured by echo requests between the nodes, by timers in the node and client
// processes, and by the nodes' fsync metrics.
func TestBusyNodesKeepLeader(t *testing.T) {
	tier.Full(t)
	text := os.Getenv("LOCKD_BUSY")
	if text == "" {
		t.Skip("twelve CPU-bound goroutines would starve concurrent tests; run make soak SUITE=starvation")
	}
	duration, err := time.ParseDuration(text)
	if err != nil || duration <= 0 {
		t.Fatalf("LOCKD_BUSY = %q, want a positive duration", text)
	}
	dir, key := t.TempDir(), membership.NewKey().String()
	hosts := make([]testcluster.Placement, busyNodes)
	for i := range hosts {
		hosts[i].Command = func(ctx context.Context, name string, args ...string) *exec.Cmd {
			cmd := exec.CommandContext(ctx, name, args...)
			cmd.Env = append(os.Environ(), busyDirEnv+"="+dir, busyKeyEnv+"="+key)
			return cmd
		}
	}
	c := testcluster.StartAt(t, hosts)
	clientStalls, err := os.Create(filepath.Join(dir, "client"))
	if err != nil {
		t.Fatal(err)
	}
	go probeScheduler(clientStalls) // runs until the process exits
	mon := &monitor{t: t, cluster: c, metrics: make([]map[string]float64, busyNodes)}
	mon.awaitMembers()
	clients := startBusyClients(t, c.Endpoints())
	mon.poll()
	baseline := mon.totals()
	pauses := mon.run(duration)
	operations := clients.finish(t)
	mon.poll()
	mon.incidents = append(mon.incidents, clients.recordedIncidents()...)
	mon.report(baseline, append(readStalls(t, dir), mon.diskStalls...))
	if operations == 0 || pauses == 0 {
		t.Errorf("got %d operations and %d pauses, want at least one of each", operations, pauses)
	}
	t.Logf("%v: %d pauses of %v, %d lock and unlock pairs", duration, pauses, pauseDuration, operations)
}

// A monitor polls the status and the metrics of the nodes.
type monitor struct {
	t           *testing.T
	cluster     *testcluster.Processes
	metrics     []map[string]float64 // latest metrics of each node
	lastPoll    time.Time            // time of the last poll
	incidents   []incident
	diskStalls  []stall
	worstHealth float64 // worst gossip health score
}

// An incident is an undesirable event that occurred between from and to.
type incident struct {
	description string
	from, to    time.Time
	tolerance   time.Duration // minimum stall that explains the incident
}

// run polls the nodes for the given duration and periodically suspends some of them. It returns the
// number of pauses.
func (mon *monitor) run(duration time.Duration) (pauses int) {
	mon.t.Helper()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	end := time.Now().Add(duration)
	for polls := 1; time.Now().Before(end); polls++ {
		<-tick.C
		if polls%pollsPerPause == 0 {
			pauses++
			nodes := rand.Perm(busyNodes)[:1]
			if pauses%5 == 0 {
				nodes = rand.Perm(busyNodes)[:2]
			}
			mon.pause(nodes)
		}
		mon.poll()
	}
	return pauses
}

func (mon *monitor) pause(nodes []int) {
	mon.t.Helper()
	timer := time.NewTimer(pauseDuration)
	defer timer.Stop()
	for _, i := range nodes {
		mon.cluster.Signal(i, syscall.SIGSTOP)
	}
	<-timer.C
	for _, i := range nodes {
		mon.cluster.Signal(i, syscall.SIGCONT)
	}
}

func (mon *monitor) awaitMembers() {
	mon.t.Helper()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	timer := time.NewTimer(time.Minute)
	defer timer.Stop()
	for mon.membershipProblem() != "" {
		select {
		case <-ticker.C:
		case <-timer.C:
			mon.t.Fatal(mon.membershipProblem())
		}
	}
}

// badConfigPrefix is the prefix of membershipProblem's result if a Raft configuration is wrong.
const badConfigPrefix = "unexpected Raft configuration"

// membershipProblem describes the first node whose gossip members or Raft configuration are
// incomplete. It returns the empty string if there is none.
func (mon *monitor) membershipProblem() string {
	for i := range busyNodes {
		var members []lockd.GossipMember
		var status lockd.NodeStatus
		mon.fetch(i, "/gossip", func(r io.Reader) error { return json.NewDecoder(r).Decode(&members) })
		mon.fetch(i, "/status", func(r io.Reader) error { return json.NewDecoder(r).Decode(&status) })
		alive := 0
		for _, m := range members {
			if m.Status == "alive" {
				alive++
			}
		}
		if alive != busyNodes || len(members) != busyNodes {
			return fmt.Sprintf("n%d reports %d members, %d of them alive", i+1, len(members), alive)
		}
		if len(status.Nodes) != busyNodes ||
			slices.ContainsFunc(status.Nodes, func(n lockd.NodeState) bool { return !n.Voter }) {
			return fmt.Sprintf("%s on n%d: %+v", badConfigPrefix, i+1, status.Nodes)
		}
	}
	return ""
}

// poll queries all nodes and records the incidents since the previous poll.
func (mon *monitor) poll() {
	mon.t.Helper()
	from, before := mon.lastPoll, mon.totals()
	problem := mon.membershipProblem()
	for i := range mon.metrics {
		metrics := map[string]float64{}
		// Keep the previous values, because a node omits its Raft metrics while its Raft loop is
		// busy.
		maps.Copy(metrics, mon.metrics[i])
		mon.fetch(i, "/metrics", func(r io.Reader) error { return readMetrics(r, metrics) })
		mon.worstHealth = max(mon.worstHealth, metrics["lockd_gossip_health_score"])
		if n := metrics[metricFsyncCount] - mon.metrics[i][metricFsyncCount]; n > 0 && mon.metrics[i] != nil {
			latency := time.Duration(
				(metrics[metricFsyncSeconds] - mon.metrics[i][metricFsyncSeconds]) / n * float64(time.Second),
			)
			if latency >= minStall {
				mon.diskStalls = append(mon.diskStalls,
					stall{fmt.Sprintf("the disk of n%d", i+1), from, from.Add(latency)})
			}
		}
		mon.metrics[i] = metrics
	}
	mon.lastPoll = time.Now()
	if from.IsZero() {
		return
	}
	record := func(description string, tolerance time.Duration) {
		mon.incidents = append(mon.incidents, incident{description, from, mon.lastPoll, tolerance})
	}
	switch {
	case strings.HasPrefix(problem, badConfigPrefix):
		record(problem, neverTolerated)
	case problem != "":
		record(problem, gossipTolerance)
	}
	after := mon.totals()
	for key, n := range after {
		switch name, _, _ := strings.Cut(key, "{"); {
		case n == before[key]:
		case name == metricElectionsWon:
			tolerance := neverTolerated
			if key == fmt.Sprintf("%s{lockd_cause=%q}", metricElectionsWon, raft.CauseTimeout) &&
				after[metricEarlyVotes] == before[metricEarlyVotes] {
				tolerance = lockd.DefaultElection
			}
			record(fmt.Sprintf("leader change: %s, with %v votes caused by a hint",
				key, after[metricEarlyVotes]-before[metricEarlyVotes]), tolerance)
		case name == metricFailures:
			record("a member was declared dead", gossipTolerance)
		case name == metricSessionsExpired, name == metricLocksLost:
			record("a session or a lock was lost: "+key, clientTolerance)
		}
	}
}

// totals returns the sum of each metric over all nodes.
func (mon *monitor) totals() map[string]float64 {
	totals := map[string]float64{}
	for _, metrics := range mon.metrics {
		for key, n := range metrics {
			totals[key] += n
		}
	}
	return totals
}

func (mon *monitor) fetch(i int, path string, read func(io.Reader) error) {
	mon.t.Helper()
	ctx, cancel := context.WithTimeout(mon.t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+mon.cluster.Addresses(i).HTTP+path,
		http.NoBody)
	if err != nil {
		mon.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		mon.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if err := read(resp.Body); err != nil {
		mon.t.Fatalf("%s of n%d: %v", path, i+1, err)
	}
}

// readMetrics parses the Prometheus text format and stores lockd's metrics in values.
func readMetrics(r io.Reader, values map[string]float64) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		space := strings.LastIndexByte(lines.Text(), ' ')
		if !strings.HasPrefix(lines.Text(), "lockd_") || space < 0 {
			continue
		}
		n, err := strconv.ParseFloat(lines.Text()[space+1:], 64)
		if err != nil {
			return err
		}
		values[lines.Text()[:space]] = n
	}
	return lines.Err()
}

// report logs the results of the run and fails the test for each incident that no stall explains.
func (mon *monitor) report(baseline map[string]float64, stalls []stall) {
	mon.t.Helper()
	end := mon.totals()
	for _, name := range []string{metricElectionsWon, metricCampaigns, metricHints} {
		text := name
		for c := range raft.NumCauses {
			key := fmt.Sprintf("%s{lockd_cause=%q}", name, c)
			text += fmt.Sprintf(" %v: %v", c, end[key]-baseline[key])
		}
		mon.t.Log(text)
	}
	for _, key := range []string{
		metricEarlyVotes, metricSuspicions, metricFailures, metricRefutations, metricFsyncCount, metricFsyncSeconds,
	} {
		if _, ok := end[key]; !ok {
			mon.t.Errorf("no node exports %s", key)
		}
		mon.t.Logf("%s: %v", key, end[key]-baseline[key])
	}
	mon.t.Logf("worst gossip health score: %v", mon.worstHealth)
	mon.t.Log(summarizeStalls(stalls))
	explained, unexplained := classifyIncidents(mon.incidents, stalls)
	for _, text := range explained {
		mon.t.Logf("explained by a stall: %s", text)
	}
	for _, text := range unexplained {
		mon.t.Errorf("not explained by a stall: %s", text)
	}
	mon.t.Logf("%d explained and %d unexplained incidents", len(explained), len(unexplained))
}

// classifyIncidents separates the incidents that a sufficiently long stall explains from the rest.
func classifyIncidents(incidents []incident, stalls []stall) (explained, unexplained []string) {
	for _, e := range incidents {
		text := fmt.Sprintf("%s to %s: %s",
			e.from.UTC().Format("15:04:05.000"), e.to.UTC().Format("15:04:05.000"), e.description)
		explains := func(s stall) bool {
			return e.tolerance < neverTolerated && s.duration() >= e.tolerance &&
				s.start.Before(e.to) && s.end.After(e.from.Add(-2*e.tolerance))
		}
		if i := slices.IndexFunc(stalls, explains); i >= 0 {
			explained = append(explained, fmt.Sprintf("%s; %v", text, stalls[i]))
		} else {
			unexplained = append(unexplained, text)
		}
	}
	return explained, unexplained
}

// TestBusyIncidentClassification checks which stalls explain an incident. A stall may explain a
// leader change even if it ended shortly before the change was observed.
func TestBusyIncidentClassification(t *testing.T) {
	tier.Full(t)
	timeAt := func(ms int) time.Time { return time.UnixMilli(1e12 + int64(ms)) }
	leaderChange := incident{
		description: "leader change",
		from:        timeAt(10_000),
		to:          timeAt(10_500),
		tolerance:   time.Second,
	}
	dead := incident{description: "dead", from: timeAt(10_000), to: timeAt(10_500), tolerance: 2 * time.Second}
	hinted := incident{description: "hinted", from: timeAt(10_000), to: timeAt(10_500), tolerance: neverTolerated}
	for name, test := range map[string]struct {
		stalls    []stall
		explained []incident
	}{
		"no stall": {},
		"short stalls": {
			stalls: []stall{{"n1", timeAt(9_000), timeAt(9_990)}, {"n2", timeAt(9_990), timeAt(10_400)}},
		},
		"one-second stall": {
			stalls:    []stall{{"n1", timeAt(9_100), timeAt(10_100)}},
			explained: []incident{leaderChange},
		},
		"stall shortly before": {
			stalls:    []stall{{"n1", timeAt(7_500), timeAt(8_600)}},
			explained: []incident{leaderChange},
		},
		"stall long before": {stalls: []stall{{"n1", timeAt(1_000), timeAt(5_900)}}},
		"stall afterward":   {stalls: []stall{{"n1", timeAt(10_600), timeAt(19_000)}}},
		"three-second stall": {
			stalls:    []stall{{"n1", timeAt(7_000), timeAt(10_000)}},
			explained: []incident{leaderChange, dead},
		},
	} {
		explained, unexplained := classifyIncidents([]incident{leaderChange, dead, hinted}, test.stalls)
		ok := len(explained) == len(test.explained) && len(explained)+len(unexplained) == 3
		for i := range test.explained {
			ok = ok && strings.Contains(explained[i], test.explained[i].description+"; n1 stalled")
		}
		if !ok {
			t.Errorf("%s: got explained %q and unexplained %q, want %d explained",
				name, explained, unexplained, len(test.explained))
		}
	}
}

func summarizeStalls(stalls []stall) string {
	var longest stall
	count := map[time.Duration]int{}
	thresholds := []time.Duration{
		minStall,
		250 * time.Millisecond,
		420 * time.Millisecond,
		lockd.DefaultElection,
		gossipTolerance,
	}
	for _, s := range stalls {
		if s.duration() > longest.duration() {
			longest = s
		}
		for _, d := range thresholds {
			if s.duration() >= d {
				count[d]++
			}
		}
	}
	text := "stalls by minimum duration:"
	for _, d := range thresholds {
		text += fmt.Sprintf(" %v: %d,", d, count[d])
	}
	return fmt.Sprintf("%s longest: %v", text, longest)
}
