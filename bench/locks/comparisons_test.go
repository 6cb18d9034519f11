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

	"github.com/lockd/lockd/internal/test/prereq"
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

func TestComparisonsTable(t *testing.T) {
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
			[]string{"(pairs/s) | 20,000 | Redlock: 5,000 | 9.00 (4.00–10.0) |"},
		},
		{
			"skips a round in which either system failed",
			slices.Concat(
				series("queue16", lockd, "hand-overs16", 0, 9000, 1300),
				series("queue16", etcd, "hand-overs16", 1, 0, 100)),
			[]string{
				"| 1,300 | etcd: 100 | 13.0 (13.0–13.0) |",
				"round 2, trial queue16 on etcd failed: no leader",
			},
		},
		{
			"compares a variant of lockd",
			slices.Concat(
				series("pairs64", lockd, "rate64", 2000), series("pairs64", lockdViaGateway, "rate64", 800),
				series("pairs64", redlock, "rate64", 1000)),
			[]string{"Gateway, 64 clients (pairs/s) | 800 | Redlock: 1,000 | 0.800 (0.800–0.800) |"},
		},
		{
			"compares the light client with its own idle latency",
			[]measurement{{1, "light", lockd.name, metrics{"light-p50": 180, "light-idle": 1.5}, nil}},
			[]string{"| 180.0 | idle cluster: 1.5 | 120 (120–120) |"},
		},
		{
			"keeps the row of a trial that always failed",
			series("held", lockd, "restart", 0),
			[]string{"| - | etcd | not measured |"},
		},
		{
			"names the library and reports the round-trip time",
			slices.Concat(
				series("python", lockd, "python-cpu", 300), series("python", redlock, "python-cpu", 250),
				series("network", lockd, "round-trip", 2.1, 2.3, 2.2)),
			[]string{
				"(µs/pair) | 300 | redis-py: 250 | 1.20 (1.20–1.20) |",
				"a round trip took 2.20 ms (2.10 to 2.30)",
			},
		},
		{
			"reports lost sessions",
			series("idle", etcd, "idle-lost", 7),
			[]string{"round 1, trial idle on etcd lost 7 sessions"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var table strings.Builder
			report{Rounds: 3, Scale: chartScale, Measurements: c.measurements}.printComparisons(&table)
			for _, want := range c.want {
				if !strings.Contains(table.String(), want) {
					t.Errorf("report does not contain %q:\n%s", want, &table)
				}
			}
			if strings.Contains(table.String(), "Java") {
				t.Errorf("report contains a trial that was not run:\n%s", &table)
			}
		})
	}
}

func TestChartOmitsUnmeasuredComparisons(t *testing.T) {
	r := report{Rounds: 1, Measurements: slices.Concat(
		series("pairs1", lockd, "rate1", 800), series("pairs1", machineLimit, "rate1", 1000),
		series("pairs1", redlock, "rate1", 800))}
	file := filepath.Join(t.TempDir(), "comparisons.svg")
	if err := r.writeRatioChart(file); err != nil {
		t.Fatal(err)
	}
	svg, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{">0.800: worse<": true, ">1.00<": true, "etcd": false} {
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

func TestOnlySelectsComparisonsByTrialOrReference(t *testing.T) {
	p, _, err := parse([]string{"-chart", "unused", "-only", "limit|asyncio"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := schedule(p, 0), "pairs1: lockd limit; python-asyncio: lockd redlock; "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	r := report{Rounds: 1, Measurements: series("pairs1", lockd, "rate1", 1), only: p.only}
	if got := r.outcomes(); len(got) != 1 || got[0].reference != machineLimit.name {
		t.Errorf("got outcomes %v, want only the machine limit's outcome", got)
	}
}

func TestOnlyJavaSelectsTheCuratorComparisons(t *testing.T) {
	r := report{Rounds: 1, only: regexp.MustCompile("java"), Measurements: []measurement{
		{1, "java", lockd.name, metrics{"java1-rate": 600, "java64-rate": 5000}, nil},
		{1, "java", zookeeper.name, metrics{"java1-rate": 300, "java64-rate": 2000}, nil},
		{1, "java", tunedZooKeeper.name, metrics{"java1-rate": 500, "java64-rate": 1000}, nil},
	}}
	var got []string
	for _, o := range r.outcomes() {
		got = append(got, fmt.Sprintf("%s / %s: %v", o.scenario, o.referenceLabel(), o.ratios))
	}
	want := []string{
		"Java, 1 thread / Curator: [2]", "Java, 64 threads / Curator: [2.5]",
		"Java, 1 thread / Curator, tuned: [1.2]", "Java, 64 threads / Curator, tuned: [5]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestComparisonsRunOnlyTheSystemsThatTheyNeed(t *testing.T) {
	p, _, err := parse([]string{"-chart", "unused"})
	if err != nil {
		t.Fatal(err)
	}
	for round, want := range map[int]string{
		0: "pairs1: lockd etcd limit redlock; pairs64: lockd etcd redlock gateway; shared256: lockd redlock; " +
			"light: lockd; queue16: lockd etcd; idle: lockd etcd; held: lockd etcd; python: lockd redlock; " +
			"python-asyncio: lockd redlock; typescript1: lockd redlock; typescript64: lockd redlock; " +
			"java: lockd zookeeper zookeeper-tuned; network: lockd etcd redlock; network-go: lockd; " +
			"network-python: lockd; network-typescript: lockd; names64: lockd nohistory; " +
			"http1: lockd etcd; http64: lockd etcd; tracing-go: lockd; tracing-python: lockd; " +
			"tracing-typescript: lockd; ",
		3: "pairs1: redlock lockd etcd limit; pairs64: gateway lockd etcd redlock; shared256: redlock lockd; " +
			"light: ; queue16: etcd lockd; idle: ; held: ; python: redlock lockd; python-asyncio: redlock lockd; " +
			"typescript1: redlock lockd; typescript64: redlock lockd; java: ; network: lockd etcd redlock; " +
			"network-go: lockd; network-python: lockd; network-typescript: lockd; names64: nohistory lockd; " +
			"http1: etcd lockd; http64: etcd lockd; tracing-go: ; tracing-python: ; tracing-typescript: ; ",
	} {
		if got := schedule(p, round); got != want {
			t.Errorf("round %d:\ngot  %s\nwant %s", round, got, want)
		}
	}
	if !p.isolate {
		t.Error("-chart does not imply -apart")
	}
	if p, _, err = parse([]string{"-chart", "unused", "-trials", "idle", "-rounds", "5"}); err != nil {
		t.Fatal(err)
	}
	if got := p.systemsFor(p.trials[0], 4); len(got) != 2 {
		t.Errorf("with -rounds 5, the last round of a slow trial has %d systems, want 2", len(got))
	}
}

func TestPipeliningTrialsReportTheMetricsOfTheirComparisons(t *testing.T) {
	selected, err := parseTrials("shared256,light,held")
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
		for _, c := range comparisons(p.scale, nil) {
			if _, ok := m.Metrics[c.key]; c.trial == m.Trial && (!ok || len(m.Errors) > 0) {
				t.Errorf("no result for %s: %v", c.key, m)
			}
		}
	}
}

func TestLanguageAndNetworkComparisonsAreMeasured(t *testing.T) {
	for _, only := range []string{"^network(-go)?$", "^(network-)?python", "^(network-)?typescript(64|$)", "http64"} {
		t.Run(only, func(t *testing.T) {
			t.Parallel()
			p, _, err := parse([]string{"-chart", "unused", "-only", only, "-rounds", "1", "-dir", diskDir(t)})
			if err != nil {
				t.Fatal(err)
			}
			p.scale = scale{Window: testWindow, MinPairs: 1}
			r := report{Rounds: 1, only: p.only}
			r.Measurements, err = p.run(t.Context(), io.Discard)
			if errors.Is(err, errNotInstalled) {
				prereq.Missing(t, err.Error())
			}
			if err != nil {
				t.Fatal(err)
			}
			measured := slices.DeleteFunc(r.outcomes(), func(o outcome) bool { return len(o.ratios) == 0 })
			if want := len(comparisons(p.scale, p.only)); len(measured) != want {
				t.Errorf("measured %d of %d comparisons: %v", len(measured), want, r.Measurements)
			}
		})
	}
}

func TestMissingInterpreterIsReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for _, l := range []*language{python, typescript, java} {
		if _, _, err := l.install(t.Context(), l, "../..", t.TempDir()); !errors.Is(err, errNotInstalled) {
			t.Errorf("%s: got error %v, want %v", l.script, err, errNotInstalled)
		}
	}
}
