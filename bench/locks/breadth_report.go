package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
)

func (c cost) cpu() float64 { return c.servers + c.client }

// breadthColumns lists the figures of a row. The first is the sort key.
var breadthColumns = []struct {
	title  string
	digits int
	value  func(sample) float64
}{
	{"CPU", 2, func(s sample) float64 { return s.large.cpu() / s.pair.cpu() }},
	{"Growth", 2, func(s sample) float64 { return s.large.cpu() / s.small.cpu() }},
	{"Servers", 2, func(s sample) float64 { return s.large.servers / s.pair.servers }},
	{"S. growth", 2, func(s sample) float64 { return s.large.servers / s.small.servers }},
	{"S. µs", 0, func(s sample) float64 { return s.large.servers }},
	{"Client", 2, func(s sample) float64 { return s.large.client / s.pair.client }},
	{"C. growth", 2, func(s sample) float64 { return s.large.client / s.small.client }},
	{"C. µs", 0, func(s sample) float64 { return s.large.client }},
	{"Log", 2, func(s sample) float64 { return s.large.entries / s.pair.entries }},
	{"Entries", 1, func(s sample) float64 { return s.large.entries }},
}

const breadthLegend = `
Costs per operation in the large state. CPU is the sum of Servers (S.), which includes the gateway,
and Client (C.). These three and Log are relative to a pair through the same interface in the small
state. Growth is relative to the same operation in the small state. Entries counts log entries.`

// addBreadthRow adds the median of each column over the samples, under the key "ROW COLUMN".
func (m metrics) addBreadthRow(name string, samples []sample) {
	for _, column := range breadthColumns {
		var values []float64
		for _, s := range samples {
			values = append(values, column.value(s))
		}
		m[name+" "+column.title] = rig.Median(values)
	}
}

// printBreadth writes one Markdown table per system, with the most expensive operation first,
// followed by any failures. Each figure is the median of the rounds.
func (r report) printBreadth(w io.Writer, selected []system) {
	fmt.Fprintf(w, "%v; %d rounds of %d windows of %v\n%s\n",
		r.Host, r.Rounds, r.Scale.Repeats, r.Scale.Window, breadthLegend)
	for _, s := range selected {
		r.printBreadthTable(w, s)
	}
	r.printFailures(w)
}

func (r report) printBreadthTable(w io.Writer, s system) {
	const nameWidth, width = 26, 9
	figure := func(name, title string) float64 {
		return rig.Median(slices.Collect(maps.Values(r.valuesByRound(s.name, name+" "+title))))
	}
	key := breadthColumns[0].title
	var names []string
	for _, i := range lockInterfaces {
		for _, o := range operations {
			if name := rowName(i, o); len(r.valuesByRound(s.name, name+" "+key)) > 0 {
				names = append(names, name)
			}
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(figure(b, key), figure(a, key)) })

	fmt.Fprintf(w, "\n| %-*s |", nameWidth, s.name)
	for _, column := range breadthColumns {
		fmt.Fprintf(w, " %*s |", width, column.title)
	}
	fmt.Fprintf(w, "\n|---|%s\n", strings.Repeat("--:|", len(breadthColumns)))
	for _, name := range names {
		fmt.Fprintf(w, "| %-*s |", nameWidth, name)
		for _, column := range breadthColumns {
			fmt.Fprintf(w, " %*s |", width, formatNumber(figure(name, column.title), column.digits))
		}
		fmt.Fprintln(w)
	}
}
