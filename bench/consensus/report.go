package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// report holds the results of a comparison.
type report struct {
	Host         rig.Host
	Rounds       int
	Window       time.Duration
	Measurements []measurement
}

// comparedModules lists the modules whose versions are included in the report.
var comparedModules = []string{
	"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "github.com/lni/dragonboat/v4", "go.etcd.io/raft/v3",
}

// row holds the measurements of all rounds for one system and proposer count.
type row struct {
	system    string
	proposers int
	rounds    []measurement // in round order
}

// rows groups the measurements into rows, sorted by proposer count and then by position in systems.
func (r report) rows() []row {
	var rows []row
	for _, m := range r.Measurements {
		i := slices.IndexFunc(rows, func(c row) bool { return c.system == m.System && c.proposers == m.Proposers })
		if i < 0 {
			i = len(rows)
			rows = append(rows, row{system: m.System, proposers: m.Proposers})
		}
		rows[i].rounds = append(rows[i].rounds, m)
	}
	rank := func(name string) int { return slices.IndexFunc(systems, func(s system) bool { return s.name == name }) }
	slices.SortStableFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.proposers, b.proposers), cmp.Compare(rank(a.system), rank(b.system)))
	})
	return rows
}

// values returns the value of metric in each round.
func (r row) values(metric func(measurement) float64) []float64 {
	var list []float64
	for _, m := range r.rounds {
		list = append(list, metric(m))
	}
	return list
}

func rate(m measurement) float64 { return m.Rate() }
func p50(m measurement) float64  { return millis(m.P50) }
func p99(m measurement) float64  { return millis(m.P99) }
func cpu(m measurement) float64  { return m.CPUPer100k() }

// print writes the report as a Markdown table. The last three columns show the factor by which
// lockd outperforms the system in that row.
func (r report) print(w io.Writer) {
	fmt.Fprintf(w, "%v; %d rounds of %v\n\n", r.Host, r.Rounds, r.Window)
	fmt.Fprintln(w, "| proposers | system | proposals/s: median | best | worst | p50 ms | p99 ms | CPU s/100k "+
		"| allocs | RSS MiB | background CPUs | lockd advantage: rate | p50 | CPU |")
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|---|---|---|---|---|---|---|")
	rows := r.rows()
	for _, c := range rows {
		rates := c.values(rate)
		fmt.Fprintf(w, "| %d | %s | **%.0f** | %.0f | %.0f | %.3f | %.2f | %.2f | %.1f | %.0f | %.1f | ",
			c.proposers, c.system,
			rig.Median(rates), slices.Max(rates), slices.Min(rates), rig.Median(c.values(p50)),
			rig.Median(c.values(p99)), rig.Median(c.values(cpu)),
			rig.Median(c.values(func(m measurement) float64 { return m.Allocs })),
			rig.Median(c.values(func(m measurement) float64 { return float64(m.PeakRSS) / (1 << 20) })),
			rig.Median(c.values(func(m measurement) float64 { return m.BackgroundCPUs })))
		i := slices.IndexFunc(rows,
			func(o row) bool { return o.system == systems[0].name && o.proposers == c.proposers })
		if i < 0 || c.system == systems[0].name {
			fmt.Fprintln(w, "| | |")
			continue
		}
		lockd := rows[i]
		fmt.Fprintf(w, "%.2f | %.2f | %.2f |\n", rig.MedianAdvantage(lockd.values(rate), rates, true),
			rig.MedianAdvantage(lockd.values(p50), c.values(p50), false),
			rig.MedianAdvantage(lockd.values(cpu), c.values(cpu), false))
	}
}
