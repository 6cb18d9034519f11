package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// series returns one measurement per value. A value of 0 stands for a failed trial.
func series(trial string, s system, key string, values ...float64) (all []measurement) {
	for i, v := range values {
		m := measurement{Round: i + 1, Trial: trial, System: s.name, Metrics: metrics{key: v}}
		if v == 0 {
			m.Metrics, m.Errors = nil, []string{"no leader"}
		}
		all = append(all, m)
	}
	return all
}

func TestGoalsTable(t *testing.T) {
	for _, c := range []struct {
		name         string
		measurements []measurement
		want         []string
	}{
		{
			"uses the median of the ratios, not the ratio of the medians",
			slices.Concat(
				series("shared256", lockd, "shared-rate", 9000, 70_000, 20_000),
				series("shared256", redlock, "shared-rate", 1000, 7000, 5000)),
			[]string{"(pairs/s) | 20,000 | Redlock: 5,000 | 9.00 (4.00 to 10.0) | ≥ 8 | yes (2/3) |"},
		},
		{
			"skips a round in which either system failed",
			slices.Concat(
				series("queue16", lockd, "hand-overs16", 0, 9000, 1300),
				series("queue16", etcd, "hand-overs16", 1, 0, 100)),
			[]string{
				"| 1,300 | etcd: 100 | 13.0 (13.0 to 13.0) | ≥ 14 | no (0/1) |",
				"round 2, trial queue16 on etcd failed: no leader",
			},
		},
		{
			"treats the target of a cost as an inclusive maximum",
			slices.Concat(
				series("memory", lockd, "bytes", 800, 900, 100),
				series("memory", etcd, "bytes", 1e3, 1e3, 1e3)),
			[]string{"100,000 locks (bytes) | 800 | etcd: 1,000 | 0.800 (0.100 to 0.900) | ≤ 0.8 | yes (2/3) |"},
		},
		{
			"compares the light client with its own idle latency",
			[]measurement{
				{1, "light", lockd.name, metrics{"light-p50": 150, "light-idle": 1.25, "heavy-rate": 30}, nil},
				{1, "light", lockdRelease.name, metrics{"light-p50": 1, "light-idle": 1, "heavy-rate": 20}, nil},
			},
			[]string{
				"| 150.00 | idle cluster: 1.25 | 120 (120 to 120) | ≤ 10 | no (0/1) |",
				"| 30 | lockd 0.3.0: 20 | 1.50 (1.50 to 1.50) | - | - |",
			},
		},
		{
			"keeps the row of a trial that always failed",
			series("leader", lockd, "leader", 0),
			[]string{"| - | lockd 0.3.0 | - | ≤ 1 | not measured |"},
		},
		{
			"names the library and reports the round-trip time",
			slices.Concat(
				series("python", lockd, "python-cpu", 300), series("python", redlock, "python-cpu", 250),
				series("network", lockd, "round-trip", 2.1, 2.3, 2.2)),
			[]string{
				"(µs) | 300 | redis-py: 250 | 1.20 (1.20 to 1.20) | ≤ 1.5 | yes (1/1) |",
				"a round trip took 2.20 ms (2.10 to 2.30)",
			},
		},
		{
			"reports lost sessions",
			series("idle", etcd, "idle-lost", 7),
			[]string{"round 1, trial idle on etcd lost 7 sessions or requests"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var table strings.Builder
			report{Rounds: 3, Scale: goalsScale, Measurements: c.measurements}.printGoals(&table)
			for _, want := range c.want {
				if !strings.Contains(table.String(), want) {
					t.Errorf("report does not contain %q:\n%s", want, &table)
				}
			}
			if strings.Contains(table.String(), "64 clients") {
				t.Errorf("report contains a trial that was not run:\n%s", &table)
			}
		})
	}
}

func TestGoalsChartOmitsUnmeasuredGoals(t *testing.T) {
	r := report{Rounds: 1, Measurements: slices.Concat(
		series("pairs1", lockd, "rate1", 800), series("pairs1", machineLimit, "rate1", 1000),
		series("pairs1", redlock, "rate1", 800))}
	file := filepath.Join(t.TempDir(), "goals.svg")
	if err := r.writeGoalsChart(file); err != nil {
		t.Fatal(err)
	}
	svg, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{"0.800, goal ≥ 0.75: met": true, "≥ 1.25: missed": true, "p99": false} {
		if got := strings.Contains(string(svg), text); got != want {
			t.Errorf("chart contains %q: got %v, want %v", text, got, want)
		}
	}
}

// schedule lists the trials of a round, each with its systems in order.
func schedule(p plan, round int) string {
	var b strings.Builder
	for _, trial := range p.trials {
		var names []string
		for _, s := range p.systemsFor(trial, round) {
			names = append(names, s.name)
		}
		fmt.Fprintf(&b, "%s: %s; ", trial.name, strings.Join(names, " "))
	}
	return b.String()
}

func TestOnlySelectsGoalsByTrialOrReference(t *testing.T) {
	p, _, err := parse([]string{"-goals", "unused", "-only", "limit|asyncio"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := schedule(p, 0), "pairs1: lockd limit; python-asyncio: lockd redlock; "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	r := report{Rounds: 1, Measurements: series("pairs1", lockd, "rate1", 1), onlyGoals: p.onlyGoals}
	if got := r.outcomes(); len(got) != 1 || got[0].reference != machineLimit.name {
		t.Errorf("got outcomes %v, want only the machine limit's outcome", got)
	}
}

func TestOnlyJavaSelectsTheCuratorGoals(t *testing.T) {
	r := report{Rounds: 1, onlyGoals: regexp.MustCompile("java"), Measurements: []measurement{
		{1, "java", lockd.name, metrics{"java1-rate": 600, "java64-rate": 5000}, nil},
		{1, "java", zookeeper.name, metrics{"java1-rate": 300, "java64-rate": 2000}, nil},
		{1, "java", tunedZooKeeper.name, metrics{"java1-rate": 500, "java64-rate": 1000}, nil},
	}}
	var got []string
	for _, o := range r.outcomes() {
		got = append(got, fmt.Sprintf("%s / %s: %s", o.scenario, o.referenceLabel(), o.formatResult()))
	}
	want := []string{
		"Java, 1 thread / Curator: yes (1/1)", "Java, 64 threads / Curator: no (0/1)",
		"Java, 1 thread / Curator, tuned: no (0/1)", "Java, 64 threads / Curator, tuned: yes (1/1)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGoalsRunOnlyTheSystemsThatTheyNeed(t *testing.T) {
	p, _, err := parse([]string{"-goals", "unused"})
	if err != nil {
		t.Fatal(err)
	}
	for round, want := range map[int]string{
		0: "pairs1: lockd etcd limit redlock 0.3.0; pairs64: lockd etcd redlock 0.3.0; " +
			"shared256: lockd redlock 0.3.0; light: lockd 0.3.0; queue16: lockd etcd 0.3.0; idle: lockd etcd; " +
			"leader: lockd 0.3.0; memory: lockd etcd; python: lockd redlock; python-asyncio: lockd redlock; " +
			"typescript1: lockd redlock; typescript64: lockd redlock; java: lockd zookeeper zookeeper-tuned; " +
			"network: lockd etcd redlock; network-go: lockd; network-python: lockd; network-typescript: lockd; ",
		3: "pairs1: redlock 0.3.0 lockd etcd limit; pairs64: 0.3.0 lockd etcd redlock; " +
			"shared256: lockd redlock 0.3.0; light: ; queue16: lockd etcd 0.3.0; idle: ; " +
			"leader: 0.3.0 lockd; memory: ; python: redlock lockd; python-asyncio: redlock lockd; " +
			"typescript1: redlock lockd; typescript64: redlock lockd; java: ; network: lockd etcd redlock; " +
			"network-go: lockd; network-python: lockd; network-typescript: lockd; ",
	} {
		if got := schedule(p, round); got != want {
			t.Errorf("round %d:\ngot  %s\nwant %s", round, got, want)
		}
	}
	if !p.isolate {
		t.Error("-goals does not imply -apart")
	}
	if p, _, err = parse([]string{"-goals", "unused", "-trials", "idle", "-rounds", "5"}); err != nil {
		t.Fatal(err)
	}
	if got := p.systemsFor(p.trials[0], 4); len(got) != 2 {
		t.Errorf("with -rounds 5, the last round of a slow trial has %d systems, want 2", len(got))
	}
}

func TestPipeliningTrialsReportTheMetricsOfTheirGoals(t *testing.T) {
	selected, err := parseTrials("shared256,light,memory")
	if err != nil {
		t.Fatal(err)
	}
	p := plan{
		systems: []system{lockd, machineLimit}, // machineLimit supports none of the trials
		trials:  selected,
		rounds:  1,
		timeout: time.Minute,
		dir:     diskDir(t),
		scale:   scale{Warmup: 50 * time.Millisecond, Window: testWindow, MinPairs: 1, Pipeline: 4, Locks: 200},
	}
	all, err := p.run(t.Context(), io.Discard)
	if err != nil || len(all) != len(selected) {
		t.Fatalf("got %v, %v; want one measurement per trial", all, err)
	}
	for _, m := range all {
		for _, g := range goals(p.scale) {
			if _, ok := m.Metrics[g.key]; g.trial == m.Trial && (!ok || len(m.Errors) > 0) {
				t.Errorf("no result for %s: %v", g.key, m)
			}
		}
	}
}

func TestLanguageAndNetworkGoalsAreMeasured(t *testing.T) {
	for _, only := range []string{"^network(-go)?$", "python", "typescript(64|$)"} {
		t.Run(only, func(t *testing.T) {
			t.Parallel()
			p, _, err := parse([]string{"-goals", "unused", "-only", only, "-rounds", "1", "-dir", diskDir(t)})
			if err != nil {
				t.Fatal(err)
			}
			p.scale = scale{Window: testWindow, MinPairs: 1}
			r := report{Rounds: 1, onlyGoals: p.onlyGoals}
			r.Measurements, err = p.run(t.Context(), io.Discard)
			if errors.Is(err, errNotInstalled) && os.Getenv("CI") != "true" {
				t.Skip(err)
			}
			if err != nil {
				t.Fatal(err)
			}
			measured := slices.DeleteFunc(r.outcomes(), func(o outcome) bool { return len(o.ratios) == 0 })
			if want := len(selectGoals(p.scale, p.onlyGoals)); len(measured) != want {
				t.Errorf("measured %d of %d goals: %v", len(measured), want, r.Measurements)
			}
		})
	}
}

func TestMissingInterpreterIsReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for _, l := range []*language{python, typescript, java} {
		if _, _, err := l.install(t.Context(), "../..", t.TempDir()); !errors.Is(err, errNotInstalled) {
			t.Errorf("%s: got error %v, want %v", l.name, err, errNotInstalled)
		}
	}
}

func TestMissingCommitSuggestsAFullClone(t *testing.T) {
	s := lockdRelease
	s.commit = strings.Repeat("1", 40)
	_, err := buildCommit(t.Context(), s, t.TempDir(), binaries{})
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("got error %v, want a hint about shallow clones", err)
	}
}
