package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// TestMain lets the test binary act as a worker process or as a node of the system limit.
func TestMain(m *testing.M) {
	if isChild(os.Args[1:]) {
		if err := run(context.Background(), os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// testWindow is the measurement window of the tests that run real servers.
const testWindow = 100 * time.Millisecond

// diskDir returns a directory in which fsync is not a no-op.
func diskDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if rig.CheckOnDisk(dir) != nil {
		return "." // assume that the source directory is on disk
	}
	return dir
}

// This test compares both systems end to end with real server processes, skipping the long trials.
func TestComparisonRunsAndCleansUp(t *testing.T) {
	dir := diskDir(t)
	before, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	p := plan{
		systems: systems,
		rounds:  1,
		timeout: time.Minute,
		dir:     dir,
		scale: scale{
			Warmup:     50 * time.Millisecond,
			Window:     testWindow,
			MinPairs:   1,
			GCWait:     time.Millisecond,
			IdleWindow: 100 * time.Millisecond,
			Sessions:   4,
			Locks:      200,
		},
	}
	if p.trials, err = parseTrials("pairs1,queue16,idle,held"); err != nil {
		t.Fatal(err)
	}
	var progress, table bytes.Buffer
	all, err := p.run(t.Context(), &progress)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if m.Metrics == nil || len(m.Errors) > 0 {
			t.Errorf("trial failed: %v", m)
		}
	}
	report{Rounds: 1, Scale: p.scale, Measurements: all}.print(&table, systems)
	if lines := strings.Count(table.String(), "\n| "); lines != 1+6+2+3+4 {
		t.Errorf("got %d table rows, want 15:\n%s", lines-1, table.String())
	}
	after, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(after) != len(before) {
		t.Errorf("directory contains leftover files: %v", after)
	}
}

func TestGatewayCountsAsServer(t *testing.T) {
	dir := diskDir(t)
	check := func(_ context.Context, c *cluster, _ scale, j job) (metrics, error) {
		measured := slices.Contains(j.ServerPIDs, c.gateway.Process.PID())
		if !measured || !slices.Equal(j.Endpoints, []string{c.gateway.Client}) {
			t.Errorf("job %+v does not use and measure the gateway %+v", j, c.gateway)
		}
		return metrics{}, nil
	}
	selected, err := parseTrials("pairs1,connections")
	if err != nil {
		t.Fatal(err)
	}
	p := plan{
		systems: []system{lockdViaGateway},
		trials:  append(selected, trial{name: "check", run: check}),
		rounds:  1,
		timeout: time.Minute,
		dir:     dir,
		scale:   scale{Warmup: 50 * time.Millisecond, Window: testWindow, MinPairs: 1, Sessions: 50},
	}
	all, err := p.run(t.Context(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	for i, key := range []string{"rate1", "gateway-idle"} {
		if all[i].Metrics[key] <= 0 || len(all[i].Errors) > 0 {
			t.Errorf("no result for %s: %v", key, all[i])
		}
	}
	if all[2].Metrics == nil {
		t.Errorf("trial failed: %v", all[2])
	}
}

func TestRatiosCompareGatewayWithOtherSystems(t *testing.T) {
	r := report{Rounds: 1, Measurements: []measurement{
		{Round: 1, System: "gateway", Metrics: metrics{"rate64": 300}},
		{Round: 1, System: "redlock", Metrics: metrics{"rate64": 200}},
	}}
	if got := r.ratios(row{key: "rate64", higherIsBetter: true}, []system{lockdViaGateway, redlock}); got != "1.50" {
		t.Errorf("got ratio %q, want 1.50", got)
	}
}

func TestFailoverMetricsIgnoreAttemptsBeforeKill(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	f, err := failoverMetrics([]time.Time{at(100), at(1000)}, []attempt{
		{Start: at(90), GrantedAt: at(110)}, // in flight during the kill
		{Start: at(105), Error: "lost"},
		{Start: at(120), GrantedAt: at(400)},
		{Start: at(130), GrantedAt: at(300)},
		{Start: at(1010), GrantedAt: at(1400)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if f["leader"] != 300 || f["leader-worst"] != 400 || f["lost"] != 1 || f["lost: lost"] != 1 {
		t.Errorf("got %v, want leader 300, leader-worst 400 and one lost attempt", f)
	}
	if f, err := failoverMetrics([]time.Time{at(100)}, []attempt{{Start: at(90), GrantedAt: at(110)}}); err == nil {
		t.Errorf("got %v without a grant after the kill, want error", f)
	}
}

func TestFairnessIgnoresPartialRotation(t *testing.T) {
	for _, c := range []struct {
		grants []uint64
		want   float64
	}{
		{[]uint64{5, 6, 5}, 1},
		{[]uint64{5, 5, 5}, 1},
		{[]uint64{10, 31, 10}, 3},
		{[]uint64{0, 7}, 6},
	} {
		if got := fairness(c.grants); got != c.want {
			t.Errorf("fairness(%v) = %v, want %v", c.grants, got, c.want)
		}
	}
}

func TestIdleWindowCoversWholeKeepaliveIntervals(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		system            system
		window, ttl, want time.Duration
	}{
		{etcd, 12_000 * ms, 10_000 * ms, 10_500 * ms},
		{etcd, 3000 * ms, 10_000 * ms, 3500 * ms},
		{etcd, 12_000 * ms, 15_000 * ms, 11_000 * ms}, // the renewal is due just after the poll at 5 s
		{etcd, 100 * ms, 10_000 * ms, 100 * ms},
		{lockd, 12_000 * ms, 10_000 * ms, 12_000 * ms},
	} {
		if got := c.system.idleWindow(c.window, c.ttl); got != c.want {
			t.Errorf("%s: idleWindow(%v, %v) = %v, want %v", c.system.name, c.window, c.ttl, got, c.want)
		}
	}
}

func TestParseRejectsInvalidFlags(t *testing.T) {
	for _, args := range [][]string{
		{"-systems", "etcd,none"},
		{"-trials", "none"},
		{"-rounds", "0"},
		{"-warmup", "-1s"},
		{"-servers", "lockd"},
		{"-servers", "none=" + os.Args[0]},
		{"-clients", "lockd=" + t.TempDir() + "/missing"},
		{"-chart", "unused", "-systems", "lockd"},
		{"-chart", "unused", "-trials", "holder"},
		{"-chart", "unused", "-only", "none"},
		{"-chart", "unused", "-only", "("},
		{"-only", "python"},
		{"-breadth", "-only", "none"},
		{"-breadth", "-locks", "10"},
		{"-window", "10ms"},
		{"-profile", t.TempDir(), "-profilekind", "none"},
	} {
		if _, _, err := parse(args); err == nil {
			t.Errorf("parse(%v) succeeded, want error", args)
		}
	}
}
