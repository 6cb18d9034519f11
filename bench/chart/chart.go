package chart

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// Picture is a titled grid of panels.
type Picture struct {
	Title string
	// Columns is the number of panels per row. Zero means 2.
	Columns int
	Panels  []Panel
}

// Panel is a single line chart.
type Panel struct {
	Title  string
	X, Y   Axis
	Series []Series
}

// Axis describes one axis of a panel.
type Axis struct {
	Label   string    // quantity and unit
	Log     bool      // logarithmic scale; all values must be positive
	Include []float64 // values that the axis covers in addition to the data
}

// Series is one line in a panel. Series with the same name have the same color in every panel of a
// picture.
type Series struct {
	Name string
	X, Y []float64 // coordinates; must have equal length
}

const (
	panelWidth  = 9 * vg.Centimeter
	panelHeight = 6 * vg.Centimeter
	gap         = 5 * vg.Millimeter
	titleHeight = 8 * vg.Millimeter
)

// Write renders p as SVG and writes it to w.
func (p Picture) Write(w io.Writer) error {
	columns := min(cmp.Or(p.Columns, 2), len(p.Panels))
	if columns < 1 {
		return fmt.Errorf("chart %q has no panels", p.Title)
	}
	rows := (len(p.Panels) + columns - 1) / columns
	colors := map[string]int{}
	plots := make([][]*plot.Plot, rows)
	for i := range plots {
		plots[i] = make([]*plot.Plot, columns)
	}
	for i, panel := range p.Panels {
		panelPlot, err := panel.plot(colors)
		if err != nil {
			return fmt.Errorf("chart %q, panel %q: %w", p.Title, panel.Title, err)
		}
		plots[i/columns][i%columns] = panelPlot
	}
	svg := vgsvg.New(panelWidth*vg.Length(columns), panelHeight*vg.Length(rows)+titleHeight)
	canvas := draw.New(svg)
	title := newPlot().Title.TextStyle
	title.XAlign, title.YAlign = draw.XCenter, draw.YTop
	canvas.FillText(title, vg.Point{X: canvas.Center().X, Y: canvas.Max.Y - gap/2}, p.Title)
	canvas.Max.Y -= titleHeight
	tiles := draw.Tiles{
		Rows:      rows,
		Cols:      columns,
		PadX:      gap,
		PadY:      gap,
		PadLeft:   gap,
		PadRight:  gap,
		PadBottom: gap,
		PadTop:    gap,
	}
	for i, row := range plot.Align(plots, tiles, canvas) {
		for j, c := range row {
			if plots[i][j] != nil {
				plots[i][j].Draw(c)
			}
		}
	}
	return writeSVG(w, svg)
}

// WriteFile renders p as SVG into a file. If rendering fails, the file is unchanged.
func (p Picture) WriteFile(file string) error {
	var b bytes.Buffer
	if err := p.Write(&b); err != nil {
		return err
	}
	return os.WriteFile(file, b.Bytes(), 0o644)
}

func writeSVG(w io.Writer, svg *vgsvg.Canvas) error {
	var b bytes.Buffer
	if _, err := svg.WriteTo(&b); err != nil {
		return err
	}
	_, err := w.Write(bytes.ReplaceAll(b.Bytes(), []byte("font-family:"+fontFamily),
		[]byte("font-family:"+fontFamily+",Arial,sans-serif")))
	return err
}

// fontFamily is the font name that package vgsvg emits. Few browsers have this font, so writeSVG
// appends fallbacks.
const fontFamily = "Liberation Sans"

// newPlot returns an empty plot with the fonts set.
func newPlot() *plot.Plot {
	p := plot.New()
	const fontSize = 9
	for _, style := range []*text.Style{
		&p.Title.TextStyle,
		&p.X.Label.TextStyle,
		&p.Y.Label.TextStyle,
		&p.X.Tick.Label,
		&p.Y.Tick.Label,
		&p.Legend.TextStyle,
	} {
		style.Font = font.Font{Typeface: "Liberation", Variant: "Sans", Size: fontSize}
	}
	p.Title.TextStyle.Font.Size += 2
	return p
}

func (p Panel) plot(colors map[string]int) (*plot.Plot, error) {
	plt := newPlot()
	plt.Title.Text = p.Title
	plt.X.Label.Text = p.X.Label
	plt.Y.Label.Text = p.Y.Label
	plt.Legend.Top = true
	plt.Legend.Left = true
	plt.Legend.Padding = 2 * vg.Millimeter
	p.X.applyScale(&plt.X)
	p.Y.applyScale(&plt.Y)
	plt.Add(plotter.NewGrid())
	for _, s := range p.Series {
		if _, ok := colors[s.Name]; !ok {
			colors[s.Name] = len(colors)
		}
		points := make(plotter.XYs, len(s.X))
		for i := range s.X {
			points[i] = plotter.XY{X: s.X[i], Y: s.Y[i]}
		}
		line, err := plotter.NewLine(points)
		if err != nil {
			return nil, fmt.Errorf("series %q: %w", s.Name, err)
		}
		line.Color, line.Width = plotutil.Color(colors[s.Name]), vg.Points(1.5)
		plt.Add(line)
		plt.Legend.Add(s.Name, line)
	}
	return plt, nil
}

func (a Axis) applyScale(axis *plot.Axis) {
	for _, v := range a.Include {
		axis.Min, axis.Max = min(axis.Min, v), max(axis.Max, v)
	}
	if a.Log {
		axis.Scale, axis.Tick.Marker = plot.LogScale{}, plot.LogTicks{Prec: -1}
	}
}
