package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/lockd/lockd/bench/chart"
	"github.com/lockd/lockd/bench/internal/rig"
)

// maxLinearExponent is the largest exponent that counts as linear growth. It allows for measurement
// noise on a busy machine.
const maxLinearExponent = 1.1

// growthReport holds the measurements of all curves.
type growthReport struct {
	report
	systems []system
	curves  []curve
}

// runGrowth measures all curves, prints their tables, and writes their charts to file. It returns
// an error if a trial fails or a cost grows faster than allowed.
func runGrowth(ctx context.Context, p plan, file string) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, growthTimeout, fmt.Errorf("timed out after %v", growthTimeout))
	defer cancel()
	g := growthReport{
		Host: rig.ThisHost(comparedModules...), Rounds: p.rounds, Scale: p.scale,
		systems: p.systems,
		curves:  curves,
	}
	g.Measurements, err = p.run(ctx, os.Stderr)
	g.print(os.Stdout)
	if e := g.writeChart(file); e != nil {
		err = errors.Join(err, fmt.Errorf("write chart %s: %w", file, e))
	}
	for _, m := range g.Measurements {
		if m.Metrics == nil {
			err = errors.Join(err, fmt.Errorf("trial %s on %s: %w", m.Trial, m.System, errFailed))
		}
	}
	return errors.Join(err, g.check())
}

// configureGrowth sets up p to measure every curve once.
func (p *plan) configureGrowth(quick bool) {
	p.scale = growthFull
	p.rounds = 1
	p.timeout = growthTrialTimeout
	p.trials = growthTrials(quick)
	if quick {
		p.scale = growthQuick
	}
}

// series returns the points of one metric for a system. Each y is the median over the rounds.
// Points without measurements are omitted.
func (g growthReport) series(c *curve, system string, l curveMetric) (xs, ys []float64) {
	for _, x := range c.xs {
		var values []float64
		for _, m := range g.Measurements {
			if f, ok := m.Metrics[l.key]; ok && m.System == system && m.Trial == c.trialName(x) {
				values = append(values, f)
			}
		}
		if len(values) > 0 {
			xs, ys = append(xs, float64(x)), append(ys, rig.Median(values))
		}
	}
	return xs, ys
}

// exponent returns the growth exponent of one metric for a system, ignoring values below the
// metric's noise floor.
func (g growthReport) exponent(c *curve, system string, l curveMetric) (k float64, ok bool) {
	xs, ys := g.series(c, system, l)
	for i := range ys {
		if ys[i] < l.noiseFloor {
			ys[i] = 0
		}
	}
	return fitExponent(xs, ys)
}

// fitExponent fits y = c * x^k by least squares on a log-log scale and returns k. It ignores points
// that are not positive, and returns false if fewer than two distinct points remain.
func fitExponent(xs, ys []float64) (k float64, ok bool) {
	var n, sx, sy, sxx, sxy float64
	for i := range xs {
		if xs[i] <= 0 || ys[i] <= 0 {
			continue
		}
		x, y := math.Log(xs[i]), math.Log(ys[i])
		n = n + 1
		sx = sx + x
		sy = sy + y
		sxx = sxx + x*x
		sxy = sxy + x*y
	}
	denominator := n*sxx - sx*sx
	if n < 2 || denominator <= 0 {
		return 0, false
	}
	return (n*sxy - sx*sy) / denominator, true
}

// check returns an error if one of lockd's costs grows superlinearly without an exemption, or has
// too few points to compute an exponent.
func (g growthReport) check() error {
	var errs []error
	for i := range g.curves {
		c := &g.curves[i]
		for _, l := range c.metrics {
			if !l.isCost {
				continue
			}
			switch k, ok := g.exponent(c, lockd.name, l); {
			case !ok:
				errs = append(errs, fmt.Errorf("%s, %s: too few points to compute the growth exponent",
					c.name, l.label))
			case k > maxLinearExponent && l.exemption == "":
				errs = append(errs, fmt.Errorf("%s, %s: superlinear growth with exponent %.2f", c.name, l.label, k))
			}
		}
	}
	return errors.Join(errs...)
}

// print writes a Markdown table for each curve, followed by any failures.
func (g growthReport) print(w io.Writer) {
	fmt.Fprintf(w, "%v; %d rounds of %v\n", g.Host, g.Rounds, g.Scale.Window)
	for i := range g.curves {
		g.printCurve(w, &g.curves[i])
	}
	g.printFailures(w)
}

func (g growthReport) printCurve(w io.Writer, c *curve) {
	fmt.Fprintf(w, "\n| %s |", c.description)
	for _, l := range c.metrics {
		for _, s := range g.systems {
			fmt.Fprintf(w, " %s: %s |", s.name, l.label)
		}
	}
	fmt.Fprint(w, "\n|---|", strings.Repeat("---|", len(c.metrics)*len(g.systems)), "\n")
	for _, x := range c.xs {
		if cells, measured := g.row(c, float64(x)); measured {
			fmt.Fprintf(w, "| %d |%s\n", x, cells)
		}
	}
	fmt.Fprint(w, "| *growth exponent* |")
	for _, l := range c.metrics {
		for _, s := range g.systems {
			k, ok := g.exponent(c, s.name, l)
			switch {
			case !ok:
				fmt.Fprint(w, " - |")
			case l.isCost && s.name == lockd.name && k > maxLinearExponent:
				fmt.Fprintf(w, " *%.2f* ✗ |", k)
			default:
				fmt.Fprintf(w, " *%.2f* |", k)
			}
		}
	}
	fmt.Fprintln(w)
	lastExemption := ""
	for _, l := range c.metrics {
		if l.exemption != "" && l.exemption != lastExemption {
			fmt.Fprintf(w, "\n%s may grow superlinearly: %s.\n", l.label, l.exemption)
			lastExemption = l.exemption
		}
	}
}

// row returns the table cells for parameter value x and reports whether x was measured.
func (g growthReport) row(c *curve, x float64) (cells string, measured bool) {
	var b strings.Builder
	for _, l := range c.metrics {
		for _, s := range g.systems {
			cell := " - |"
			xs, ys := g.series(c, s.name, l)
			for i := range xs {
				if xs[i] == x {
					cell, measured = fmt.Sprintf(" %.*f |", l.digits, ys[i]), true
				}
			}
			b.WriteString(cell)
		}
	}
	return b.String(), measured
}

// writeChart writes an SVG file with one panel per metric. Both axes are logarithmic, so the slope
// of a line is its growth exponent.
func (g growthReport) writeChart(file string) error {
	p := chart.Picture{Title: "Scalability", Columns: 4}
	for i := range g.curves {
		c := &g.curves[i]
		for _, l := range c.metrics {
			panel := chart.Panel{Title: l.label, X: chart.Axis{Label: c.axis, Log: true}, Y: chart.Axis{Log: true}}
			for _, s := range g.systems {
				xs, ys := positivePoints(g.series(c, s.name, l))
				if len(xs) > 0 {
					panel.Series = append(panel.Series, chart.Series{Name: s.name, X: xs, Y: ys})
				}
			}
			if len(panel.Series) > 0 {
				p.Panels = append(p.Panels, panel)
			}
		}
	}
	return p.WriteFile(file)
}

// positivePoints returns the points that can be plotted on logarithmic axes.
func positivePoints(xs, ys []float64) (x, y []float64) {
	for i := range xs {
		if xs[i] > 0 && ys[i] > 0 {
			x, y = append(x, xs[i]), append(y, ys[i])
		}
	}
	return x, y
}
