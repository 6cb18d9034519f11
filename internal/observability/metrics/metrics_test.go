package metrics

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// newTestMetrics returns a Metrics and a function that scrapes it in the Prometheus format.
func newTestMetrics(t *testing.T, classes ...string) (*Metrics, func() string) {
	t.Helper()
	providers := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd"})
	t.Cleanup(func() { _ = providers.Shutdown(context.Background()) })
	m, err := New(providers.MeterProvider, classes)
	if err != nil {
		t.Fatal(err)
	}
	return m, func() string {
		w := httptest.NewRecorder()
		providers.Metrics.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
		if w.Code != http.StatusOK {
			t.Fatalf("GET /metrics: got %d %s, want 200", w.Code, w.Body)
		}
		return w.Body.String()
	}
}

func wantLines(t *testing.T, text string, lines ...string) {
	t.Helper()
	present := make(map[string]bool)
	var lockdLines []string
	for line := range strings.Lines(text) {
		present[strings.TrimSpace(line)] = true
		if strings.HasPrefix(line, "lockd_") || strings.HasPrefix(line, "rpc_") {
			lockdLines = append(lockdLines, line)
		}
	}
	for _, line := range lines {
		if !present[line] {
			t.Errorf("missing line %s in:\n%s", line, strings.Join(lockdLines, ""))
			return
		}
	}
}

func TestLockMetricsByClass(t *testing.T) {
	m, scrape := newTestMetrics(t, "jobs/", "jobs/nightly/")
	timings := []locktable.Timing{
		{Name: "jobs/a", Took: 20 * time.Millisecond, Code: locktable.Granted},
		{Name: "jobs/nightly/b", Took: time.Minute, Code: locktable.TimedOut},
		{Name: "jobs/a", Took: time.Hour, Code: locktable.Skipped},
		{Name: "jobs/a", Took: time.Hour, Code: locktable.Code(wire.PeriodOver)},
		{Name: "jobs/a", Took: 2 * time.Second, How: locktable.Released},
		{Name: "users/42", Took: time.Hour, How: locktable.Expired},
	}
	m.Applied(replica.Applied{Timings: timings}) // ignored on a follower
	if text := scrape(); strings.Contains(text, "lockd_lock_wait") {
		t.Errorf("follower recorded waits:\n%s", text)
	}
	m.LeaderEvents().Started(3, 0)
	m.Applied(replica.Applied{Timings: timings})
	text := scrape()
	wantLines(t, text, `lockd_lock_wait_duration_seconds_sum{lockd_lock_class="jobs/",lockd_wait_end="granted"} 0.02`,
		`lockd_lock_wait_duration_seconds_bucket{lockd_lock_class="jobs/nightly/",`+
			`lockd_wait_end="timed out",le="60"} 1`,
		`lockd_lock_hold_duration_seconds_count{lockd_hold_end="released",lockd_lock_class="jobs/"} 1`,
		`lockd_lock_hold_duration_seconds_sum{lockd_hold_end="expired",lockd_lock_class="other"} 3600`,
		`lockd_lock_lost_total{lockd_hold_end="expired",lockd_lock_class="other"} 1`)
	if strings.Contains(text, `lockd_wait_end="skipped"`) || strings.Contains(text, `lockd_wait_end="period over"`) {
		t.Error("metrics contain the wait of a standby")
	}
	if strings.Contains(text, "users/42") {
		t.Error("metrics contain a lock name")
	}
	m.LeaderEvents().Ended(3)
	m.Applied(replica.Applied{Timings: timings})
	// The node is no longer the leader, so the counter must not change.
	wantLines(t, scrape(), `lockd_lock_lost_total{lockd_hold_end="expired",lockd_lock_class="other"} 1`)
}

// TestMetricsCardinalityIsBounded checks that the number of series does not depend on the number of
// lock names.
func TestMetricsCardinalityIsBounded(t *testing.T) {
	m, scrape := newTestMetrics(t, "jobs/")
	m.LeaderEvents().Started(1, 0)
	for i := range 10_000 {
		m.Applied(
			replica.Applied{
				Timings: []locktable.Timing{{Name: fmt.Sprintf("user/%d", i), Took: 1, Code: locktable.Granted}},
			},
		)
		m.ServerEvents().Request(server.Request{
			Type: wire.TypeAcquire, Code: wire.Granted, Name: fmt.Sprintf("user/%d", i), Duration: 1,
		})
	}
	text := scrape()
	wantLines(t, text,
		`lockd_lock_wait_duration_seconds_count{lockd_lock_class="other",lockd_wait_end="granted"} 10000`,
		`rpc_server_call_duration_seconds_count{rpc_method="lockd.v1.Lock/Acquire",`+
			`rpc_response_status_code="GRANTED",rpc_system_name="lockd"} 10000`)
	if n := strings.Count(text, "duration_seconds_count{"); n != 2 {
		t.Errorf("got %d histogram series, want 2", n)
	}
}

func TestNewRejectsInvalidClasses(t *testing.T) {
	tooManyClasses := make([]string, maxClasses+1)
	for i := range tooManyClasses {
		tooManyClasses[i] = fmt.Sprint(i)
	}
	for _, test := range []struct {
		classes []string
		want    string
	}{
		{[]string{""}, "cannot be a prefix"},
		{[]string{"other"}, "cannot be a prefix"},
		{[]string{"a/", "b/", "a/"}, `lists "a/" twice`},
		{[]string{strings.Repeat("x", 513)}, "has 513 bytes"},
		{tooManyClasses, "has 65 prefixes; the maximum is 64"},
	} {
		if _, err := New(nil, test.classes); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("New(%.60q) = %v, want an error containing %q", test.classes, err, test.want)
		}
	}
}

func TestEveryTypeAndCodeHasLabels(t *testing.T) {
	m, scrape := newTestMetrics(t)
	m.LeaderEvents().Started(1, 0)
	record := m.ServerEvents().Request
	for i := range 256 {
		record(server.Request{Type: wire.Type(i), Code: wire.OK})
		record(server.Request{Type: wire.TypeGet, Code: wire.Code(i)})
		m.Applied(replica.Applied{Timings: []locktable.Timing{{Code: locktable.Code(i)}}})
	}
	text := scrape()
	for line := range strings.Lines(text) {
		isRecorded := strings.HasPrefix(line, "rpc_") || strings.HasPrefix(line, "lockd_lock_wait")
		if isRecorded && (!strings.Contains(line, "{") || strings.Contains(line, `=""`)) {
			t.Errorf("a series lacks labels: %s", line)
		}
	}
	wantLines(t, text, `rpc_server_call_duration_seconds_count{rpc_method="lockd.v1.Lease/ReadKey",`+
		`rpc_response_status_code="OK",rpc_system_name="lockd"} 1`)
}

func TestRequestMetrics(t *testing.T) {
	m, scrape := newTestMetrics(t)
	e := m.ServerEvents()
	for kind := wire.TypeOpen; kind <= wire.TypeWatch; kind++ {
		if request.MethodName(kind) == "" {
			continue
		}
		e.Request(server.Request{Type: kind, Code: wire.OK, Duration: time.Millisecond})
	}
	e.Request(server.Request{Type: wire.TypeAcquire, Code: wire.Overloaded})
	e.Request(server.Request{Type: wire.TypeAcquire, Code: wire.Held, Duration: time.Millisecond})
	e.Connections(12, 2)
	e.Goodbye(wire.OutOfSync)
	e.Goodbye(wire.Overloaded)
	e.Malformed(wire.TypeAcquire)
	e.KeepAlives(40)
	e.Forwarded(7)
	e.NoQuorum(time.Second)
	wantLines(t, scrape(), `rpc_server_call_duration_seconds_count{rpc_method="lockd.v1.Session/Open",`+
		`rpc_response_status_code="OK",rpc_system_name="lockd"} 1`,
		`rpc_server_call_duration_seconds_count{rpc_method="lockd.v1.Lock/Acquire",`+
			`rpc_response_status_code="HELD",rpc_system_name="lockd"} 1`,
		`rpc_server_call_duration_seconds_count{error_type="OVERLOADED",rpc_method="lockd.v1.Lock/Acquire",`+
			`rpc_response_status_code="OVERLOADED",rpc_system_name="lockd"} 1`,
		`lockd_overloaded_total{lockd_what="request"} 1`, `lockd_overloaded_total{lockd_what="connection"} 1`,
		`lockd_wire_goodbyes_total{lockd_reason="out of step"} 1`, `lockd_wire_bad_frames_total{lockd_what="stream"} 1`,
		`lockd_wire_bad_frames_total{lockd_what="body"} 1`, `lockd_keepalives_forwarded_total 40`,
		`lockd_commands_forwarded_total 7`, `lockd_no_quorum_total 1`)
}

// fullStorage is a raft.Storage whose writes fail with ErrDiskFull.
type fullStorage struct{ raft.Storage }

func (fullStorage) Write([]raft.Write) error { return raft.ErrDiskFull }

func TestRaftMetrics(t *testing.T) {
	m, scrape := newTestMetrics(t)
	if err := m.Storage(fullStorage{}).Write(nil); !errors.Is(err, raft.ErrDiskFull) {
		t.Errorf("Write = %v, want ErrDiskFull", err)
	}
	leader := raft.PeerID{Node: 1, Incarnation: 1}
	m.RoleChanged(raft.SoftState{Term: 1})
	m.RoleChanged(raft.SoftState{Term: 1, Leader: leader})
	m.RoleChanged(raft.SoftState{Term: 1, Leader: leader, Config: 9})
	m.RoleChanged(raft.SoftState{Term: 2})
	m.RoleChanged(raft.SoftState{Term: 3, Leader: leader})
	e := m.LeaderEvents()
	e.Command(2*time.Millisecond, 30*time.Microsecond)
	e.Expired(5)
	e.Round(time.Millisecond, nil)
	e.Round(time.Second, errors.New("deposed"))
	e.Stalled(time.Second)
	e.TooSlow()
	m.SlowWrite()
	m.Snapshot(true, nil)
	r := m.ReplicaEvents()
	r.Flushed(100, time.Millisecond)
	r.Delayed(time.Millisecond)
	r.BackedUp(time.Second, nil)
	wantLines(t, scrape(),
		`lockd_raft_fsync_duration_seconds_count 1`,
		`lockd_raft_elections_total 2`,
		`lockd_raft_commit_duration_seconds_sum 0.002`,
		`lockd_raft_apply_duration_seconds_bucket{le="0.0001"} 1`,
		`lockd_session_expired_total 5`,
		`lockd_raft_round_duration_seconds_count 1`,
		`lockd_raft_round_duration_seconds_count{error="true"} 1`,
		`lockd_leader_late_duration_seconds_count 1`,
		`lockd_leader_unfit_total 1`,
		`lockd_raft_slow_writes_total 1`,
		`lockd_raft_snapshots_total{error="false",lockd_direction="sent"} 1`,
		`lockd_checkpoint_flushed_total 100`,
		`lockd_checkpoint_delay_duration_seconds_count 1`,
		`lockd_checkpoint_keep_duration_seconds_count 1`)
}

func TestStateGauges(t *testing.T) {
	m, scrape := newTestMetrics(t)
	table := locktable.NewTable()
	index := uint64(0)
	apply := func(cmd locktable.Command) locktable.Reply {
		index++
		applied, err := table.Apply(index, 1, locktable.Encode(cmd))
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	ref := session.Ref{ID: session.ID{1}, Index: apply(&locktable.Open{ID: session.ID{1}, TTL: time.Minute}).Index}
	for seq := range uint64(2) {
		apply(&locktable.Acquire{
			Session: ref,
			Seq:     seq + 1,
			Names:   []string{"x"},
			Mode:    locktable.Exclusive,
			Wait:    time.Hour,
			Owner:   seq,
		})
	}
	self, other := raft.PeerID{Node: 1, Incarnation: 1}, raft.PeerID{Node: 2, Incarnation: 1}
	var statusErr error
	stop, err := m.Observe(Sources{
		Table: func(f func(*locktable.Table)) { f(table) },
		Status: func(context.Context) (raft.Status, raft.Index, error) {
			return raft.Status{
				ID: self, Role: raft.Leader, Leader: self, Term: 4, Last: raft.Position{Index: 90}, Commit: 80,
				Peers: []raft.PeerStatus{{ID: self, Match: 90}, {ID: other, Match: 60}},

				DiskStall: 1500 * time.Millisecond,
			}, 79, statusErr
		},
		Name: func(id raft.PeerID) string { return fmt.Sprint("n", id.Node) },
		Free: func() (uint64, error) { return 1 << 30, nil },

		Conflict: func() error { return errors.New("another cluster") },

		Relays:  func() (uint64, uint64) { return 7, 1 },
		Budgets: func(observe func(string, uint64, uint64)) { observe("state", 3, 4) },
		Identities: func() []policy.IdentityUsage {
			return []policy.IdentityUsage{
				{Name: "billing", Used: access.Quota{Holds: 5}, Limit: access.Quota{Holds: 9}},
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	m.ServerEvents().Connections(12, 2)
	state := []string{
		`lockd_locks 1`,
		`lockd_holds 1`,
		`lockd_waiters 1`,
		`lockd_sessions 1`,
		`lockd_sessions_dead 0`,
		`lockd_cluster_conflict 1`,
		`lockd_connections{lockd_role="client"} 12`,
		`lockd_connections{lockd_role="node"} 2`,
		`lockd_disk_free_bytes 1.073741824e+09`,
		`lockd_budget_used{lockd_budget="state"} 3`,
		`lockd_budget_limit{lockd_budget="state"} 4`,
		`lockd_identity_used{lockd_identity="billing",lockd_quota="holds"} 5`,
		`lockd_identity_limit{lockd_identity="billing",lockd_quota="holds"} 9`,
	}
	wantLines(t, scrape(), append(state,
		`lockd_raft_is_leader 1`, `lockd_raft_has_leader 1`, `lockd_raft_term 4`, `lockd_raft_commit_index 80`,
		`lockd_raft_applied_index 79`, `lockd_raft_follower_lag{lockd_node_name="n2"} 30`,
		`lockd_disk_stall_seconds 1.5`)...)

	statusErr = errors.New("timeout") // the other gauges must survive a stuck Raft loop
	wantLines(t, scrape(), state...)
	if strings.Contains(scrape(), "lockd_raft_term") {
		t.Error("Raft gauges are exported although Status failed")
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if text := scrape(); strings.Contains(text, "lockd_locks") {
		t.Errorf("gauges are still exported after stop:\n%s", text)
	}
}

// BenchmarkMetrics measures the instrumentation cost of one request on the leader.
func BenchmarkMetrics(b *testing.B) {
	providers := telemetry.Setup(b.Context(), telemetry.Options{Service: "lockd"})
	defer func() { _ = providers.Shutdown(b.Context()) }()
	m, err := New(providers.MeterProvider, []string{"jobs/", "shop/", "users/"})
	if err != nil {
		b.Fatal(err)
	}
	m.isLeader.Store(true)
	serverEvents, leaderEvents := m.ServerEvents(), m.LeaderEvents()
	applied := replica.Applied{
		Timings: []locktable.Timing{{Name: "users/42", Took: time.Millisecond, Code: locktable.Granted}},
	}
	b.ReportAllocs()
	for b.Loop() {
		m.Applied(applied)
		leaderEvents.Command(time.Millisecond, time.Microsecond)
		serverEvents.Request(server.Request{Type: wire.TypeAcquire, Code: wire.Granted, Duration: time.Millisecond})
	}
}
