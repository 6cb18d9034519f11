package main

import (
	"bytes"
	"os"

	"github.com/lockd/lockd/bench/chart"
	"github.com/lockd/lockd/bench/internal/rig"
)

// resultChart plots the results against the cluster size.
type resultChart chart.Picture

func newResultChart() *resultChart {
	c := &resultChart{Title: "Leader cost per Raft log entry", Columns: 3}
	for _, p := range [][2]string{{"CPU", "µs"}, {"Bytes sent", "B"}, {"Latency", "ms"}} {
		c.Panels = append(c.Panels, chart.Panel{
			Title: p[0], X: chart.Axis{Label: "members"}, Y: chart.Axis{Label: p[1]},
			Series: []chart.Series{{Name: "direct"}, {Name: "via relays"}},
		})
	}
	return c
}

// add adds the medians for one cluster size. The arguments relayed and direct hold the measurements
// with and without relays, indexed by panel and then by round.
func (c *resultChart) add(members int, relayed, direct *[3][]float64) {
	for i := range c.Panels {
		for k, values := range []*[3][]float64{direct, relayed} {
			s := &c.Panels[i].Series[k]
			s.X, s.Y = append(s.X, float64(members)), append(s.Y, rig.Median(values[i]))
		}
	}
}

func (c *resultChart) writeFile(file string) error {
	var b bytes.Buffer
	if err := chart.Picture(*c).Write(&b); err != nil {
		return err
	}
	return os.WriteFile(file, b.Bytes(), 0o644)
}
