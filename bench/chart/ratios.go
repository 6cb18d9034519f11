package chart

import (
	"fmt"
	"image/color"
	"io"
	"math"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// Ratios is a chart that shows one ratio per row on a shared logarithmic axis.
type Ratios struct {
	Title string
	Axis  string  // label of the axis
	Rows  []Ratio // from top to bottom
}

// Ratio is a measured ratio with its range.
type Ratio struct {
	Label           string  // text to the left of the row
	Note            string  // text to the right of the row
	Value, Min, Max float64 // must be positive
	HigherIsBetter  bool
}

// Write renders r as SVG and writes it to w.
func (r Ratios) Write(w io.Writer) error {
	const (
		width, notesWidth = 27 * vg.Centimeter, 32 * vg.Millimeter
		rowHeight, frame  = 7 * vg.Millimeter, 35 * vg.Millimeter
		margin            = 1.3 // factor between the outermost values and the ends of the axis
	)
	if len(r.Rows) == 0 {
		return fmt.Errorf("chart %q has no rows", r.Title)
	}
	p := newPlot()
	p.Title.Text = r.Title
	p.Title.Padding = gap / 2
	p.X.Label.Text = r.Axis
	low, high := 1.0, 1.0
	var labels plot.ConstantTicks
	for i, row := range r.Rows {
		if !(row.Min > 0 && row.Min <= row.Value && row.Value <= row.Max) {
			return fmt.Errorf("chart %q, row %q: invalid value %v in range %v to %v",
				r.Title, row.Label, row.Value, row.Min, row.Max)
		}
		low, high = min(low, row.Min), max(high, row.Max)
		labels = append(labels, plot.Tick{Value: float64(-i), Label: row.Label})
	}
	p.X.Min = low / margin
	p.X.Max = high * margin
	p.X.Scale = plot.LogScale{}
	p.X.Tick.Marker = logTicks(p.X.Min, p.X.Max)
	p.Y.Min = 0.5 - float64(len(r.Rows))
	p.Y.Max = 0.5
	p.Y.Tick.Marker = labels
	p.Y.Width, p.Y.Tick.Width = 0, 0
	p.Y.Padding = 2 * gap // the labels are wider in a fallback font
	p.Add(ratioRows(r.Rows))
	svg := vgsvg.New(width, frame+rowHeight*vg.Length(len(r.Rows)))
	canvas := draw.New(svg)
	canvas.SetColor(color.White)
	canvas.Fill(canvas.Path())
	p.Draw(draw.Crop(canvas, gap, -notesWidth, gap, -gap))
	return writeSVG(w, svg)
}

// logTicks returns ticks at 1, 2 and 5 times the powers of ten, between low and high.
func logTicks(low, high float64) (ticks plot.ConstantTicks) {
	for exponent := int(math.Floor(math.Log10(low))); math.Pow10(exponent) <= high; exponent++ {
		for _, factor := range []float64{1, 2, 5} {
			if v := factor * math.Pow10(exponent); low <= v && v <= high {
				ticks = append(ticks, plot.Tick{Value: v, Label: fmt.Sprintf("%.4g", v)})
			}
		}
	}
	return ticks
}

// ratioRows plots row i at the y coordinate -i.
type ratioRows []Ratio

// Plot implements plot.Plotter.
func (rows ratioRows) Plot(c draw.Canvas, p *plot.Plot) {
	const dotRadius = 1.2 * vg.Millimeter
	line := func(c color.Color, width float64) draw.LineStyle {
		return draw.LineStyle{Color: c, Width: vg.Points(width)}
	}
	x, y := p.Transforms(&c)
	c.StrokeLine2(line(color.Gray{Y: 0xa0}, 0.75), x(1), c.Min.Y, x(1), c.Max.Y)
	for i, row := range rows {
		at := y(float64(-i))
		c.StrokeLine2(line(color.Gray{Y: 0xe4}, 0.5), c.Min.X, at, c.Max.X, at)
		tint, status := row.status()
		c.StrokeLine2(line(tint, 2), x(row.Min), at, x(row.Max), at)
		c.DrawGlyph(draw.GlyphStyle{Color: tint, Radius: dotRadius, Shape: draw.CircleGlyph{}},
			vg.Point{X: x(row.Value), Y: at})
		note := p.Y.Tick.Label
		note.Color = tint
		note.XAlign = draw.XLeft
		note.YAlign = draw.YCenter
		c.FillText(note, vg.Point{X: c.Max.X + gap/2, Y: at}, row.Note+status)
	}
}

// status returns the row's color and a suffix for its note. A range that includes 1 is neutral.
func (r Ratio) status() (tint color.Color, suffix string) {
	switch {
	case r.Min <= 1 && 1 <= r.Max:
		return color.Gray{Y: 0x60}, ""
	case (r.Value > 1) == r.HigherIsBetter:
		return color.RGBA{G: 0x66, B: 0xb0, A: 0xff}, ": better"
	default:
		return color.RGBA{R: 0xc8, G: 0x50, A: 0xff}, ": worse"
	}
}
