package acceptance

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// traceLines is the number of trace lines printed for a failure.
const traceLines = 60

// recorder collects the trace and the failures of one run. It is safe for concurrent use.
type recorder struct {
	start    time.Time
	coverage *coverage

	mu       sync.Mutex // guards the fields below
	lines    []traceLine
	failures []failure
}

// traceLine is formatted only if it is printed, so its arguments must be immutable.
type traceLine struct {
	elapsed time.Duration
	format  string
	args    []any
}

func (l traceLine) String() string {
	return fmt.Sprintf("%8.3fs %s", l.elapsed.Seconds(), fmt.Sprintf(l.format, l.args...))
}

type failure struct {
	kind string
	name string // The lock that selects the relevant trace lines; empty selects all.
	line int    // Position in the trace.
}

func (r *recorder) trace(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, traceLine{time.Since(r.start), format, args})
}

// fail records a violation. Only the first of each kind is kept.
func (r *recorder) fail(kind, name, format string, args ...any) {
	if r.hasFailed(kind) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, failure{kind, name, len(r.lines)})
	r.lines = append(r.lines, traceLine{time.Since(r.start), "VIOLATION (" + kind + "): " + format, args})
}

func (r *recorder) hasFailed(kind string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.failures, func(f failure) bool { return f.kind == kind })
}

// report prints each failure. It then prints the trace that led to the first failure, limited to
// faults and to events of the affected lock.
func (r *recorder) report(t *testing.T) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.failures {
		t.Error(r.lines[f.line])
	}
	lines, name, limit := r.lines, "", len(r.lines)
	if os.Getenv("LOCKD_TRACE") == "" {
		if len(r.failures) == 0 {
			return
		}
		lines, name, limit = lines[:r.failures[0].line+1], r.failures[0].name, traceLines
	}
	var selected []string
	for _, l := range lines {
		if text := l.String(); strings.Contains(text, name) || strings.HasPrefix(l.format, "fault:") {
			selected = append(selected, text)
		}
	}
	t.Logf("trace:\n%s", strings.Join(selected[max(len(selected)-limit, 0):], "\n"))
}

// coverage counts how often each situation of interest occurred in a batch of seeds. It is safe for
// concurrent use.
type coverage struct {
	mu     sync.Mutex // guards counts
	counts map[string]int
}

func (r *recorder) count(situation string) {
	c := r.coverage
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[situation]++
}

// countIf counts a situation if it occurred.
func (r *recorder) countIf(occurred bool, situation string) {
	if occurred {
		r.count(situation)
	}
}

// busySituations lists everything that a batch of busy runs must exercise. The request types come
// from the protocol's registry, so a new type fails the test until the workload sends it.
func busySituations() []string {
	situations := []string{
		"sent " + wire.TypeKeepAlive.String(),
		"readers together", "slot holders together", "several slots", "several names", "lease of several names",
		"priority overtakes", "deadlock", "re-entry", "lock-delay", "value", "wait timed out", "minimum hold",
		"lease value set", "long queue", "holders with different limits",
		"lease renewed", "lease released by reference", "ended: handed on", "ended: expired", "ended: closed",
		"short lease", "delayed release",
		"standby skipped", "standby granted", "time limit", "time limit ignored", "run not started", "job listed",
		"job forgotten", "scheduled request granted", "scheduled request skipped", "scheduled standby granted",
		"scheduled standby skipped", "scheduled standby run blocked",
		"Shutdown waited for work", "Shutdown left work running", "Close waited for work", "Close left work running",
		"redis key", "kubernetes key", "several keys", "key without a deadline", "key changed through another gateway",
		"key extended", "key shortened", "key replaced", "key deleted", "key ended: expired", "key ended: broken",
		"waiter behind a key", "gateway finds a foreign hold", "native hold protected from UpdateKeys",
		"key protected from another identity", "change of a broken key rejected", "orphaned key broken",
		"key change with an unknown outcome", "duplicate key update",
		"Redis acquisition", "Lease write",
		"successor prepared", "elected", "leader observed", "slots changed",
		"graceful break", "break enforced", "break now", "break callback", "burst of revocations",
		"watch event", "watch resumed", "watch resync", "HTTP watch event", "HTTP watch resumed",
		"HTTP lease", "HTTP id repeated", "HTTP id reused", "forbidden",
		"HTTP lease of several names", "HTTP lease value set",
		"response lost", "leader changed", "snapshot installed",
		"hold in the coverage", "summary of holds", "summary of waits", "history by end reason", "history truncated",
		"history with a silent node", "history with partial rights",
		"HTTP history", "history after a full restart", "history after a full replacement",
		"liveness: connected", "liveness: unresponsive", "liveness: disconnected", "liveness: lease",
		"forecast of a session expiry", "forecast of a lease expiry",
		"search result", "listed break", "listing with partial rights", "HTTP listing with partial rights",
		"session with holds", "session with waits",
		"account of a holder", "account of a waiter", "account of an HTTP holder or waiter", "account of a session",
		"account of a listed holder", "account of a watch event", "account of a past hold", "account of a failed wait",
		"operator account of a holder", "operator account of a watch event", "operator account of a break error",
		"operator account of a past hold",
		"WithLock", "hold forfeited", "result of a lease", "HTTP result", "previous outcome: unknown",
		"previous outcome: succeeded", "previous outcome: failed", "previous outcome: interrupted",
		"recorded wait", "summary with waits", "recorded work time", "recorded exit code",
		"expired holder: disconnected", "expired holder: unresponsive", "history by outcome",
		"history of the latest runs",
		"grant after a background release", "read after a background release", "close after a background release",
		"background release of a slot", "release delayed",
		"lock on any item", "lease on any item", "item borrowed", "pool deleted", "pool balanced",
		"member without a pool", "member shut down", "member killed", "member paused",
		"shard moved", "shard lost", "shard failed", "shard returned", "shard with another count", "listed shard",
		"shard in a shared session",
		"job metrics", "job metrics after a full restart", "job metrics after a full replacement",
	}
	for i := range 256 {
		kind := wire.Type(i)
		m, _ := wire.Decode(kind, []byte{0x91, 1}) // A body with only a request ID.
		if _, unknown := m.(*wire.Unknown); !unknown && isRequest(kind) {
			situations = append(situations, "sent "+kind.String())
		}
	}
	for _, f := range clientFaults {
		situations = append(situations, "fault: "+f.name)
	}
	for _, f := range nodeFaults {
		situations = append(situations, "fault: "+f.name)
	}
	return situations
}

// slowSituations lists everything that a batch of slow runs must exercise.
func slowSituations() []string {
	situations := []string{
		"Redis acquisition", "Redis renewal", "Redis acquisition with a reused value", "Redis extension",
		"Redis KEEPTTL", "Redis PEXPIRE GT", "Redis UNCERTAIN", "Redis client closes first", "success in a pipeline",
		"Lease write", "Lease renewal", "Lease release", "Lease 504", "Lease client closes first",
		jsonPatch, mergePatch, applyPatch, "Redis lock kept after a failed release",
		"slow success", "acquisition undone", "fault: restore", "fault: leader change after an idle period",
		"timeout in the backlog", "shard moved", "shard lost", "pool balanced",
	}
	for _, f := range stalls {
		situations = append(situations, "fault: "+f.name)
	}
	return situations
}

func isRequest(kind wire.Type) bool { return (&wire.Unknown{Kind: kind}).IsRequest() }

// check fails the test if an expected situation never occurred. It skips the check for small
// batches, which may miss some situations by chance.
func (c *coverage) check(t *testing.T, count int, expected []string) {
	t.Helper()
	var summary strings.Builder
	for _, situation := range slices.Sorted(maps.Keys(c.counts)) {
		fmt.Fprintf(&summary, "\n%8d %s", c.counts[situation], situation)
	}
	if testing.Verbose() {
		t.Logf("situations in %d seeds:%s", count, &summary)
	}
	if t.Failed() {
		return
	}
	// A seed does not fix the goroutine schedule, so fewer seeds can miss a rare situation.
	if count < coverageSeeds {
		t.Logf("coverage is checked only for at least %d seeds", coverageSeeds)
		return
	}
	for _, situation := range expected {
		if c.counts[situation] == 0 {
			t.Errorf("%q never occurred in %d seeds", situation, count)
		}
	}
}
