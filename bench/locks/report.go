package main

import (
	"fmt"
	"io"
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
}

// comparedModules lists the modules whose versions are included in the report.
var comparedModules = []string{"go.etcd.io/etcd/client/v3", "github.com/go-redsync/redsync/v4"}

// row describes one row of the report table.
type row struct {
	key            string // key in metrics
	label          string
	goal           string
	higherIsBetter bool
	threshold      float64 // value needed to meet the goal; 0 means none
	digits         int
}

func rows(s scale) []row {
	const none = ""
	return []row{
		{"rate1", "pairs/s, 1 client", "≥ 1,500", true, 1500, 0},
		{"p50-1", "pair latency p50, 1 client, ms", none, false, 0, 2},
		{"p99-1", "pair latency p99, 1 client, ms", none, false, 0, 2},
		{"cpu1", "server CPU s per 1,000 pairs, 1 client", none, false, 0, 3},
		{"switches1", "server context switches per pair, 1 client", none, false, 0, 2},
		{"clients1", "client CPU s per 1,000 pairs, 1 client", none, false, 0, 3},
		{"rate64", "pairs/s, 64 clients", "≥ 12,000, goal 20,000", true, 12000, 0},
		{"p50-64", "pair latency p50, 64 clients, ms", none, false, 0, 2},
		{"p99-64", "pair latency p99, 64 clients, ms", "≤ 10", false, 10, 2},
		{"cpu64", "server CPU s per 1,000 pairs, 64 clients", "≤ 0.10, goal 0.05", false, 0.10, 3},
		{"switches64", "server context switches per pair, 64 clients", none, false, 0, 2},
		{"clients64", "client CPU s per 1,000 pairs, 64 clients", none, false, 0, 3},
		{"others64", "CPUs used by background load, 64 clients", none, false, 0, 1},
		{"shared-rate", "pairs/s, 256 goroutines on one client", none, true, 0, 0},
		{"shared-p99", "pair latency p99, 256 goroutines, ms", none, false, 0, 2},
		{"shared-cpu", "server CPU s per 1,000 pairs, 256 goroutines", none, false, 0, 3},
		{"shared-clients", "client CPU s per 1,000 pairs, 256 goroutines", none, false, 0, 3},
		{"light-idle", "light client's pair latency p50, idle cluster, ms", none, false, 0, 2},
		{"light-p50", "light client's pair latency p50, under load, ms", none, false, 0, 2},
		{"light-p99", "light client's pair latency p99, under load, ms", none, false, 0, 2},
		{"light-ratio", "light client's p50, under load / idle", none, false, 0, 1},
		{"heavy-rate", fmt.Sprintf("pairs/s, 10 heavy clients with %d goroutines each", s.Pipeline), none, true, 0, 0},
		{"names64", "pairs/s, 64 clients, distinct names", none, true, 0, 0},
		{"names-cpu64", "server CPU s per 1,000 pairs, distinct names", none, false, 0, 3},
		{"hand-overs64", "handovers/s of one lock, 64 waiters", none, true, 0, 0},
		{"hand-overs16", "handovers/s of one lock, 16 waiters", "≥ 1,800, goal 2,500", true, 1800, 0},
		{"fairness16", "fairness (max/min grants), 16 waiters", "≤ 1.02", false, 1.02, 2},
		{"hand-overs100", "handovers/s of one lock, 100 waiters", "≥ 1,800, goal 2,500", true, 1800, 0},
		{"fairness100", "fairness (max/min grants), 100 waiters", "≤ 1.02", false, 1.02, 2},
		{"idle", fmt.Sprintf("idle server CPU %%, %d sessions", s.Sessions), "≤ 10 at 10,000", false, 10, 1},
		{"idle-lost", "idle sessions lost", "0", false, 0.5, 0},
		{"leader-led", fmt.Sprintf("leader CPU %%, %d idle sessions on the leader", s.Sessions), none, false, 0, 1},
		{"leader-over", fmt.Sprintf("leader CPU %%, same sessions via %d learners", numLearners), none, false, 0, 1},
		{"leader-share", "leader CPU ratio, via learners / direct", "≤ 0.10", false, 0.10, 3},
		{"gateway-base", "gateway memory, no connections, MiB", none, false, 0, 0},
		{"gateway-idle", fmt.Sprintf("gateway memory, %d connections, MiB", s.Sessions), "< 200 at 5,000", false, 0, 0},
		{"bytes", fmt.Sprintf("bytes per held lock, %d locks", s.Locks), "≤ 600, goal 350", false, 600, 0},
		{"restart", "cluster restart with held locks → first grant, s", "≤ 5 at 1,000,000", false, 5, 2},
		{"leader", "kill -9 of the leader → first grant, ms", "≤ 250", false, 250, 0},
		{"leader-worst", "kill -9 of the leader, worst case, ms", none, false, 0, 0},
		{"lost", "failed attempts during failover", "0", false, 0.5, 0},
		{"holder", "kill -9 of a holder, TTL 5 s → next grant, ms", "≤ 5,300", false, 5300, 0},
		{"holder-worst", "kill -9 of a holder, worst case, ms", "≤ 5,300", false, 5300, 0},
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
	fmt.Fprintf(w, "%v; %d rounds of %v\n", r.Host, r.Rounds, r.Scale.Window)
	for module, version := range r.Host.Modules {
		fmt.Fprintf(w, "%s %s\n", module, version)
	}
	fmt.Fprint(w, "\n| metric | goal |")
	for _, s := range selected {
		fmt.Fprintf(w, " %s | worst to best |", s.name)
	}
	fmt.Fprint(w, " lockd advantage |\n|---|---|", strings.Repeat("---|---|", len(selected)), "---|\n")
	for _, row := range rows(r.Scale) {
		r.printRow(w, row, selected)
	}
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
		mark := ""
		if s.name == systems[0].name {
			mark = row.targetMark(rig.Median(values))
		}
		fmt.Fprintf(&cells, " **%.*f**%s | %.*f to %.*f |",
			row.digits, rig.Median(values), mark, row.digits, values[0], row.digits, values[len(values)-1])
	}
	if measured {
		fmt.Fprintf(w, "| %s | %s |%s %s |\n", row.label, row.goal, &cells, r.ratios(row, selected))
	}
}

// targetMark returns a mark that shows whether value meets the row's threshold, or an empty string
// if the row has none.
func (r row) targetMark(value float64) string {
	switch {
	case r.threshold == 0:
		return ""
	case value == r.threshold, (value > r.threshold) == r.higherIsBetter:
		return " ✓"
	default:
		return " ✗"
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
	lockdValues, otherValues := r.valuesByRound(subject.name, row.key), r.valuesByRound(other.name, row.key)
	var a, b []float64
	for round := range r.Rounds + 1 {
		x, okX := lockdValues[round]
		y, okY := otherValues[round]
		if okX && okY && x > 0 && y > 0 {
			a, b = append(a, x), append(b, y)
		}
	}
	if len(a) == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", rig.MedianAdvantage(a, b, row.higherIsBetter))
}
