package main

import (
	"fmt"
	"io"
	"time"

	"github.com/lockd/lockd/bench/chart"
)

// print writes a Markdown table with one row per spike.
func (b *overloadBenchmark) print(w io.Writer, selected []system) {
	const minOfferedShare = 0.95 // below this share of the schedule, the generator fell behind
	for _, system := range selected {
		fmt.Fprintf(w, "capacity of %s: %.0f pairs/s\n", system.name, b.capacities[system.name])
	}
	fmt.Fprintln(w, "\n| System | Load | Offered/s | Granted/s | Of capacity | Recovery | Sessions lost |")
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|")
	for _, system := range selected {
		for _, s := range b.spikes[system.name] {
			offered := fmt.Sprintf("%.0f", s.offered())
			if scheduled := s.load * s.capacity; s.offered() < minOfferedShare*scheduled {
				offered += fmt.Sprintf(" of %.0f scheduled", scheduled)
			}
			recovery := fmt.Sprintf("none in %g s", b.seconds(recoverySteps))
			if steps, ok := s.recovery(); ok {
				recovery = fmt.Sprintf("%g s", b.seconds(steps))
			}
			fmt.Fprintf(w, "| %s | %g× | %s | %.0f | %.2f | %s | %d |\n",
				system.name, s.load, offered, s.granted(), s.granted()/s.capacity, recovery, s.LostSessions)
		}
	}
}

func (b *overloadBenchmark) seconds(steps int) float64 {
	return (time.Duration(steps) * b.step).Seconds()
}

// picture plots grants against the load that the generator actually offered, and one spike over
// time. Rates are relative, because the capacities of the systems are too different for one axis.
func (b *overloadBenchmark) picture(selected []system) chart.Picture {
	grants := chart.Axis{Label: "granted / capacity", Include: []float64{0, 2}} // leaves room for the legend
	byLoad := chart.Panel{
		Title: "Grants by offered load",
		X:     chart.Axis{Label: "offered / capacity", Include: []float64{0}},
		Y:     grants,
	}
	byTime := chart.Panel{
		Title: fmt.Sprintf("%g s at %v times capacity, then %v", b.seconds(spikeSteps), timelineLoad, normalLoad),
		X:     chart.Axis{Label: "seconds since the start of the spike"},
		Y:     grants,
	}
	for _, system := range selected {
		name := fmt.Sprintf("%s (capacity %.0f/s)", system.name, b.capacities[system.name])
		line := chart.Series{Name: name}
		for _, s := range b.spikes[system.name] {
			line.X = append(line.X, s.offered()/s.capacity)
			line.Y = append(line.Y, s.granted()/s.capacity)
			if s.load == timelineLoad {
				byTime.Series = append(byTime.Series, b.grantsOverTime(name, s))
			}
		}
		byLoad.Series = append(byLoad.Series, line)
	}
	return chart.Picture{Title: "Overload", Panels: []chart.Panel{byLoad, byTime}}
}

// grantsOverTime returns a line with a point at the end of each step.
func (b *overloadBenchmark) grantsOverTime(name string, s spike) chart.Series {
	line := chart.Series{Name: name}
	for i, rate := range s.Timeline.Granted {
		line.X = append(line.X, b.seconds(i+1-warmupSteps))
		line.Y = append(line.Y, rate/s.capacity)
	}
	return line
}
