package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

// report holds the results of a comparison.
type report struct {
	Host         rig.Host
	Rounds       int
	Scale        scale
	Measurements []measurement

	only *regexp.Regexp // see comparisons
}

// comparedModules lists the modules whose versions are included in the report.
var comparedModules = []string{"go.etcd.io/etcd/client/v3", "github.com/go-redsync/redsync/v4"}

// row describes one row of the report table.
type row struct {
	key            string // key in metrics
	label          string
	higherIsBetter bool
	digits         int
}

// rows returns the rows of the table. The language and network trials take theirs from their
// comparisons.
func rows(s scale) []row {
	all := slices.Concat(basicRows(s), shardRows())
	for _, c := range slices.Concat(languageComparisons(), networkComparisons()) {
		add := func(key, label string) {
			if key != "" && !slices.ContainsFunc(all, func(r row) bool { return r.key == key }) {
				all = append(all, row{key, label + ", " + c.unit, c.higherIsBetter, c.digits})
			}
		}
		add(c.key, c.scenario)
		add(c.referenceKey, "the same, "+c.label)
	}
	return all
}

func basicRows(s scale) []row {
	return []row{
		{"rate1", "pairs/s, 1 client", true, 0},
		{"p50-1", "pair latency p50, 1 client, ms", false, 2},
		{"p99-1", "pair latency p99, 1 client, ms", false, 2},
		{"cpu1", "server CPU s per 1,000 pairs, 1 client", false, 3},
		{"switches1", "server context switches per pair, 1 client", false, 2},
		{"clients1", "client CPU s per 1,000 pairs, 1 client", false, 3},
		{"rate64", "pairs/s, 64 clients", true, 0},
		{"p50-64", "pair latency p50, 64 clients, ms", false, 2},
		{"p99-64", "pair latency p99, 64 clients, ms", false, 2},
		{"cpu64", "server CPU s per 1,000 pairs, 64 clients", false, 3},
		{"switches64", "server context switches per pair, 64 clients", false, 2},
		{"clients64", "client CPU s per 1,000 pairs, 64 clients", false, 3},
		{"others64", "CPUs used by background load, 64 clients", false, 1},
		{"shared-rate", "pairs/s, 256 goroutines on one client", true, 0},
		{"shared-p99", "pair latency p99, 256 goroutines, ms", false, 2},
		{"shared-cpu", "server CPU s per 1,000 pairs, 256 goroutines", false, 3},
		{"shared-clients", "client CPU s per 1,000 pairs, 256 goroutines", false, 3},
		{"light-idle", "light client's pair latency p50, idle cluster, ms", false, 2},
		{"light-p50", "light client's pair latency p50, under load, ms", false, 2},
		{"light-p99", "light client's pair latency p99, under load, ms", false, 2},
		{"light-ratio", "light client's p50, under load / idle", false, 1},
		{"heavy-rate", fmt.Sprintf("pairs/s, 10 heavy clients with %d goroutines each", s.Pipeline), true, 0},
		{"names64", "pairs/s, 64 clients, distinct names", true, 0},
		{"names-cpu64", "server CPU s per 1,000 pairs, distinct names", false, 3},
		{"hand-overs64", "handovers/s of one lock, 64 waiters", true, 0},
		{"hand-overs16", "handovers/s of one lock, 16 waiters", true, 0},
		{"hand-overs8", "handovers/s of one lock, 8 waiters, delayed links", true, 0},
		{"fairness16", "fairness (max/min grants), 16 waiters", false, 2},
		{"hand-overs100", "handovers/s of one lock, 100 waiters", true, 0},
		{"fairness100", "fairness (max/min grants), 100 waiters", false, 2},
		{"idle", fmt.Sprintf("idle server CPU %%, %d sessions without locks", s.Sessions), false, 1},
		{"idle-holding", "idle server CPU %, same sessions with one lock each", false, 1},
		{"idle-lost", "idle sessions lost", false, 0},
		{"leader-led", fmt.Sprintf("leader CPU %%, %d idle sessions on the leader", s.Sessions), false, 1},
		{"leader-over", fmt.Sprintf("leader CPU %%, same sessions via %d learners", numLearners), false, 1},
		{"leader-share", "leader CPU ratio, via learners / direct", false, 3},
		{"gateway-base", "gateway memory, no connections, MiB", false, 0},
		{"gateway-idle", fmt.Sprintf("gateway memory, %d connections, MiB", s.Sessions), false, 0},
		{"bytes", fmt.Sprintf("bytes per held lock, %d locks", s.Locks), false, 0},
		{"peak-bytes", "peak bytes per held lock", false, 0},
		{"rss", "memory per node with these locks, MiB", false, 0},
		{"restart", "cluster restart with held locks → first grant, s", false, 2},
		{"leader", "kill -9 of the leader → first grant, ms", false, 0},
		{"leader-worst", "kill -9 of the leader, worst case, ms", false, 0},
		{"lost", "failed attempts during failover", false, 0},
		{"holder", "kill -9 of a holder, TTL 5 s → next grant, ms", false, 0},
		{"holder-worst", "kill -9 of a holder, worst case, ms", false, 0},
	}
}

// valuesByRound returns a system's values for one metric, keyed by round. Rounds in which the trial
// failed are omitted.
func (r report) valuesByRound(system, key string) (byRound map[int]float64) {
	byRound = map[int]float64{}
	for _, m := range r.Measurements {
		if v, ok := m.Metrics[key]; ok && m.System == system {
			byRound[m.Round] = v
		}
	}
	return byRound
}

// print writes the report as a Markdown table, followed by any failures.
func (r report) print(w io.Writer, selected []system) {
	r.printHeader(w)
	fmt.Fprint(w, "\n| metric |")
	for _, s := range selected {
		fmt.Fprintf(w, " %s | worst to best |", s.name)
	}
	fmt.Fprint(w, " lockd advantage |\n|---|", strings.Repeat("---|---|", len(selected)), "---|\n")
	for _, row := range rows(r.Scale) {
		r.printRow(w, row, selected)
	}
	r.printFailures(w)
}

// printHeader writes a description of the machine and of the software versions.
func (r report) printHeader(w io.Writer) {
	fmt.Fprintf(w, "%v; %d rounds of %v\n", r.Host, r.Rounds, r.Scale.Window)
	for _, module := range slices.Sorted(maps.Keys(r.Host.Modules)) {
		fmt.Fprintf(w, "%s %s\n", module, r.Host.Modules[module])
	}
}

func (r report) printFailures(w io.Writer) {
	for _, m := range r.Measurements {
		for _, msg := range m.Errors {
			fmt.Fprintf(w, "\nround %d, trial %s on %s failed: %s\n", m.Round, m.Trial, m.System, msg)
		}
	}
}

func (r report) printRow(w io.Writer, row row, selected []system) {
	var cells strings.Builder
	measured := false
	for _, s := range selected {
		var values []float64
		for _, v := range r.valuesByRound(s.name, row.key) {
			values = append(values, v)
		}
		if len(values) == 0 {
			fmt.Fprint(&cells, " - | |")
			continue
		}
		measured = true
		slices.Sort(values)
		if !row.higherIsBetter {
			slices.Reverse(values)
		}
		fmt.Fprintf(&cells, " **%.*f** | %.*f to %.*f |",
			row.digits, rig.Median(values), row.digits, values[0], row.digits, values[len(values)-1])
	}
	if measured {
		fmt.Fprintf(w, "| %s |%s %s |\n", row.label, &cells, r.ratios(row, selected))
	}
}

// ratios formats the factor by which lockd outperforms each of the other systems. The first
// selected system must be lockd, with or without a gateway.
func (r report) ratios(row row, selected []system) string {
	if selected[0].name != lockd.name && !selected[0].hasGateway {
		return ""
	}
	var values []string
	for _, other := range selected[1:] {
		values = append(values, r.ratio(row, selected[0], other))
	}
	return strings.Join(values, ", ")
}

func (r report) ratio(row row, subject, other system) string {
	a, b := r.pairRounds(r.valuesByRound(subject.name, row.key), r.valuesByRound(other.name, row.key))
	if len(a) == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", rig.MedianAdvantage(a, b, row.higherIsBetter))
}

// pairRounds returns the values of the rounds in which both x and y are positive, in round order.
func (r report) pairRounds(x, y map[int]float64) (xs, ys []float64) {
	for round := 1; round <= r.Rounds; round++ {
		if x[round] > 0 && y[round] > 0 {
			xs, ys = append(xs, x[round]), append(ys, y[round])
		}
	}
	return xs, ys
}
