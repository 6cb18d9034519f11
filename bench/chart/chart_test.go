package chart_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/bench/chart"
)

func TestPicture(t *testing.T) {
	x := []float64{1, 10, 100, 1000}
	panel := chart.Panel{
		Title: "Grants", X: chart.Axis{Label: "clients", Log: true}, Y: chart.Axis{Label: "ms", Log: true},
		Series: []chart.Series{{"lockd", x, []float64{1, 2, 3, 3}}, {"a <b>", x, []float64{3, 4, 5, 60}}},
	}
	var svg strings.Builder
	picture := chart.Picture{Title: "Benchmark results", Panels: []chart.Panel{panel, panel, panel}}
	if err := picture.Write(&svg); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"Benchmark results", "Grants", "clients", "lockd", "a &lt;b&gt;"} {
		if !strings.Contains(svg.String(), text) {
			t.Errorf("SVG does not contain %q", text)
		}
	}
	if dir := os.Getenv("CHART_DIR"); dir != "" { // save the SVG for manual inspection
		if err := os.WriteFile(filepath.Join(dir, "chart.svg"), []byte(svg.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := (chart.Picture{}).Write(&svg); err == nil {
		t.Error("Write succeeded for a picture without panels, want error")
	}
}

func TestRatios(t *testing.T) {
	var svg strings.Builder
	ratios := chart.Ratios{Title: "Ratios", Axis: "ratio", Rows: []chart.Ratio{
		{Label: "a <b>", Note: "12", Value: 12, Min: 9, Max: 60, HigherIsBetter: true},
		{Label: "memory", Note: "0.9", Value: 0.9, Min: 0.12, Max: 0.9},
		{Label: "latency", Note: "3", Value: 3, Min: 2, Max: 4},
		{Label: "other", Note: "1.5", Value: 1.5, Min: 1, Max: 2},
	}}
	if err := ratios.Write(&svg); err != nil {
		t.Fatal(err)
	}
	texts := []string{"Ratios", "a &lt;b&gt;", "12: better", "0.9: better", "3: worse", "1.5", "0.1", "50"}
	for _, text := range texts {
		if !strings.Contains(svg.String(), ">"+text+"<") {
			t.Errorf("SVG does not contain the text %q", text)
		}
	}
	for _, rows := range [][]chart.Ratio{nil, {{}}, {{Value: 3, Min: 1, Max: 2}}} {
		if err := (chart.Ratios{Rows: rows}).Write(&svg); err == nil {
			t.Errorf("Write succeeded for rows %v, want error", rows)
		}
	}
}
