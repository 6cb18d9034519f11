package main

import (
	"context"
	"fmt"
	"time"
)

// curve describes how a set of metrics scales with one parameter.
type curve struct {
	name        string
	description string // parameter description for the table header
	axis        string // short parameter description for the chart axis
	xs          []int  // parameter values to measure
	quickXs     []int  // parameter values for a quick run
	// maxComparedX is the largest parameter value at which systems other than lockd are measured.
	// Those systems are too slow at larger values. A quick run also skips them at maxComparedX
	// itself. Zero means no limit.
	maxComparedX int
	size         func(x int) int
	run          func(ctx context.Context, c *cluster, s scale, j job, x int) (metrics, error)
	metrics      []curveMetric
}

// curveMetric describes one metric of a curve.
type curveMetric struct {
	key        string
	label      string
	digits     int
	noiseFloor float64 // smaller values are excluded from the exponent as noise
	isCost     bool    // the metric must grow at most linearly with the parameter
	exemption  string  // if set, the reason that superlinear growth is acceptable
}

var (
	growthFull = scale{
		Warmup:     time.Second,
		Window:     4 * time.Second,
		GCWait:     3 * time.Second,
		IdleWarmup: 4 * time.Second,
		IdleWindow: 10 * time.Second,
	}
	growthQuick = scale{
		Warmup:     300 * time.Millisecond,
		Window:     time.Second,
		GCWait:     time.Second,
		IdleWarmup: 1200 * time.Millisecond,
		IdleWindow: 3 * time.Second,
	}
)

const (
	growthTimeout      = 15 * time.Minute // timeout for the whole run
	growthTrialTimeout = 6 * time.Minute
)

// pairMetrics are the metrics of clients that acquire and release locks in a closed loop.
var pairMetrics = []curveMetric{
	{key: "rate", label: "pairs/s"},
	{key: "p50", label: "pair latency p50, ms", digits: 2, isCost: true},
	{key: "p99", label: "pair latency p99, ms", digits: 2, isCost: true},
	{key: "cpu", label: "server CPU s/1,000 pairs", digits: 3, isCost: true},
}

// curves lists the curves in measurement order.
var curves = []curve{
	{
		name: "clients", description: "clients, one session and connection each", axis: "clients",
		xs: []int{1, 4, 16, 64, 256}, quickXs: []int{1, 4, 16, 64},
		run: func(ctx context.Context, _ *cluster, _ scale, j job, x int) (metrics, error) {
			j.Clients = x
			return measurePairs(ctx, j)
		},
		metrics: pairMetrics,
	},
	{
		name: "held", description: "locks held", axis: "locks held", maxComparedX: 100_000,
		xs: []int{1_000, 10_000, 100_000, million}, quickXs: []int{1_000, 10_000, 100_000},
		run: measureHeldPoint,
		metrics: []curveMetric{
			{key: "memory", label: "memory per node, MB", digits: 1, noiseFloor: 5, isCost: true},
			{key: "bytes", label: "bytes per lock"},
			{key: "p50", label: "pair latency p50, ms", digits: 2, isCost: true},
			{key: "cpu", label: "server CPU s/1,000 pairs", digits: 3, isCost: true},
			{key: "restart", label: "cluster restart, s", digits: 2, isCost: true},
		},
	},
	{
		name: "sessions", description: "idle sessions, TTL 10 s, one connection each", axis: "idle sessions",
		xs: []int{100, 1_000, 10_000}, quickXs: []int{100, 1_000},
		run: func(ctx context.Context, c *cluster, s scale, j job, x int) (metrics, error) {
			s.Sessions = x
			return idleTrial(ctx, c, s, j)
		},
		metrics: []curveMetric{
			{key: "idle", label: "server CPU, %", digits: 1, isCost: true},
			{key: "idle-lost", label: "sessions lost"},
		},
	},
	{
		name: "values", description: "value size in bytes, 8 clients", axis: "value size, bytes",
		xs: []int{0, 128, 4 << 10, 64 << 10}, quickXs: []int{0, 128, 4 << 10, 64 << 10},
		run: func(ctx context.Context, _ *cluster, _ scale, j job, x int) (metrics, error) {
			j.Clients, j.ValueSize = 8, x
			return measurePairs(ctx, j)
		},
		metrics: pairMetrics,
	},
	{
		name: "nodes", description: "nodes, 64 clients", axis: "nodes",
		xs: []int{3, 5}, quickXs: []int{3, 5}, size: func(x int) int { return x },
		run: func(ctx context.Context, _ *cluster, _ scale, j job, x int) (metrics, error) {
			j.Clients = 64
			return measurePairs(ctx, j)
		},
		metrics: []curveMetric{
			{key: "rate", label: "pairs/s"},
			{key: "p50", label: "pair latency p50, ms", digits: 2, isCost: true, exemption: sharedCPUExemption},
			{key: "p99", label: "pair latency p99, ms", digits: 2, isCost: true, exemption: sharedCPUExemption},
			{key: "cpu", label: "server CPU s/1,000 pairs", digits: 3, isCost: true, exemption: followersExemption},
		},
	},
}

const (
	followersExemption = "every follower adds to the cost of a pair, and the increase from 2 to 4 " +
		"followers alone yields an exponent of up to 1.36"
	sharedCPUExemption = "all nodes share one machine, so the CPU cost of additional nodes increases latency"
)

// measureHeldPoint measures acquire-release pairs while x other locks are held.
func measureHeldPoint(ctx context.Context, c *cluster, s scale, j job, x int) (metrics, error) {
	s.Locks = x
	return measureHeld(ctx, c, s, j, func(m metrics) error {
		j.Clients = 8
		pairs, err := measurePairs(ctx, j)
		if err != nil {
			return err
		}
		m["memory"] = m["bytes"] * float64(x) / 1e6
		m["p50"], m["cpu"] = pairs["p50"], pairs["cpu"]
		return nil
	})
}

// growthTrials returns one trial for each point of each curve.
func growthTrials(quick bool) (all []trial) {
	for i := range curves {
		c := &curves[i]
		for _, x := range c.values(quick) {
			t := trial{
				name: c.trialName(x),
				run: func(ctx context.Context, cl *cluster, s scale, j job) (metrics, error) {
					return c.run(ctx, cl, s, j, x)
				},
			}
			if c.size != nil {
				t.size = c.size(x)
			}
			if c.maxComparedX > 0 && (x > c.maxComparedX || (quick && x == c.maxComparedX)) {
				t.onlySystems = []string{lockd.name}
			}
			all = append(all, t)
		}
	}
	return all
}

func (c *curve) values(quick bool) []int {
	if quick {
		return c.quickXs
	}
	return c.xs
}

// trialName returns the name of the trial for parameter value x.
func (c *curve) trialName(x int) string { return fmt.Sprintf("%s/%d", c.name, x) }
