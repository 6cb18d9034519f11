package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/bench/chart"
	"github.com/lockd/lockd/bench/internal/rig"
)

// outcome holds the measurements of a comparison. The slices have one element for each round in
// which both lockd and the reference were measured.
type outcome struct {
	comparison
	values, references, ratios []float64
}

// outcomes returns the outcomes of the comparisons whose trials were run, even if they failed.
func (r report) outcomes() (all []outcome) {
	for _, c := range comparisons(r.Scale, r.only) {
		if !slices.ContainsFunc(r.Measurements, func(m measurement) bool { return m.Trial == c.trial }) {
			continue
		}
		o := outcome{comparison: c}
		o.values, o.references = r.pairRounds(
			r.valuesByRound(c.subject(), c.key), r.valuesByRound(c.reference, cmp.Or(c.referenceKey, c.key)))
		for i := range o.values {
			o.ratios = append(o.ratios, o.values[i]/o.references[i])
		}
		all = append(all, o)
	}
	return all
}

// referenceLabel returns the name of the reference for the table and the chart.
func (c comparison) referenceLabel() string {
	labels := map[string]string{
		machineLimit.name:        "machine limit",
		redlock.name:             "Redlock",
		zookeeper.name:           "Curator",
		tunedZooKeeper.name:      "Curator, tuned",
		lockdWithoutHistory.name: "no history",
	}
	return cmp.Or(c.label, labels[c.reference], c.reference)
}

// printComparisons writes the comparisons as a Markdown table, followed by any losses and failures.
func (r report) printComparisons(w io.Writer) {
	r.printHeader(w)
	fmt.Fprint(w, "\n| Scenario | lockd | Reference | Ratio (range) |\n")
	fmt.Fprintln(w, "|---|---|---|---|")
	for _, o := range r.outcomes() {
		fmt.Fprintf(w, "| %s (%s) |", o.scenario, o.unit)
		if len(o.ratios) == 0 {
			fmt.Fprintf(w, " - | %s | not measured |\n", o.referenceLabel())
			continue
		}
		fmt.Fprintf(w, " %s | %s: %s | %s (%s–%s) |\n",
			formatNumber(rig.Median(o.values), o.digits),
			o.referenceLabel(), formatNumber(rig.Median(o.references), o.digits),
			formatRatio(rig.Median(o.ratios)), formatRatio(slices.Min(o.ratios)), formatRatio(slices.Max(o.ratios)))
	}
	r.printRoundTrip(w)
	// A system that drops sessions does less work, so its figures are not comparable.
	for _, m := range r.Measurements {
		if lost := m.Metrics["idle-lost"]; lost > 0 {
			fmt.Fprintf(w, "\nround %d, trial %s on %s lost %v sessions\n", m.Round, m.Trial, m.System, lost)
		}
	}
	r.printFailures(w)
}

// writeRatioChart writes an SVG file with one row per measured comparison.
func (r report) writeRatioChart(file string) error {
	c := chart.Ratios{Title: "lockd relative to each reference", Axis: "ratio: median and range of the rounds"}
	for _, o := range r.outcomes() {
		if len(o.ratios) == 0 {
			continue
		}
		median := rig.Median(o.ratios)
		row := chart.Ratio{
			Label: fmt.Sprintf("%s (%s) / %s", o.scenario, o.unit, o.referenceLabel()),
			Note:  formatRatio(median),
			Value: median, Min: slices.Min(o.ratios), Max: slices.Max(o.ratios),
			HigherIsBetter: o.higherIsBetter,
		}
		c.Rows = append(c.Rows, row)
	}
	var b bytes.Buffer
	if err := c.Write(&b); err != nil {
		return err
	}
	return os.WriteFile(file, b.Bytes(), 0o644)
}

// formatRatio formats a positive ratio with at least three significant digits.
func formatRatio(ratio float64) string {
	return formatNumber(ratio, max(0, 2-int(math.Floor(math.Log10(ratio)))))
}

// formatNumber formats a nonnegative number with thousands separators and the given number of
// digits after the decimal point.
func formatNumber(v float64, digits int) string {
	s := strconv.FormatFloat(v, 'f', digits, 64)
	whole, _, _ := strings.Cut(s, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
