package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// linkDelay is the delay of every link in each direction in the network trials.
const linkDelay = time.Millisecond

// networkTrials measure latency when round trips dominate it.
var networkTrials = []trial{
	{name: "network", run: networkTrial, delay: linkDelay, onlySystems: []string{
		lockd.name, lockdOtherBuild.name, etcd.name, redlock.name,
	}},
	roundTripsTrial("network-go", nil),
	roundTripsTrial("network-python", python),
	roundTripsTrial("network-typescript", typescript),
	{name: "network-queue8", run: queueTrial(8), delay: linkDelay},
}

// networkTrial measures one client, and the round-trip time of a link. The client is given the
// leader's address if there is a leader, because an etcd client does not find the leader itself.
func networkTrial(ctx context.Context, c *cluster, _ scale, j job) (metrics, error) {
	roundTrip, err := rig.MeasureRoundTrip(ctx, linkDelay)
	if err != nil {
		return nil, err
	}
	roundTrips := 2
	if c.system.name != redlock.name {
		leader, err := c.waitLeader(ctx)
		if err != nil {
			return nil, err
		}
		j.Endpoints, roundTrips = []string{leader.Client}, 4
	}
	m, err := measureDelayedPairs(ctx, j, roundTrips)
	return metrics{"network": m["p50"], "round-trip": millis(roundTrip)}, err
}

// roundTripsTrial returns a trial that measures the two ways in which a lockd client saves round
// trips: it moves from a follower to the leader, and it releases in the background. The reference
// for both is a client on the leader with blocking releases. The three clients run one after
// another on the same cluster, in an order that rotates between rounds.
func roundTripsTrial(name string, l *language) trial {
	run := func(ctx context.Context, c *cluster, _ scale, j job) (metrics, error) {
		leader, err := c.waitLeader(ctx)
		if err != nil {
			return nil, err
		}
		follower := c.members[(slices.Index(c.members, leader)+1)%len(c.members)]
		variants := []struct {
			name       string
			system     system
			node       *rig.Node
			roundTrips int
		}{
			{"leader", lockd, leader, 4},
			{"follower", lockd, follower, 4},
			{"background", lockdInBackground, leader, 2},
		}
		j.Window /= 2 // the delay makes the latency steady
		all := metrics{}
		for i := range variants {
			v := variants[(i+j.Round)%len(variants)]
			j.System, j.Endpoints = v.system.name, []string{v.node.Client}
			m, err := measureDelayedPairs(ctx, j, v.roundTrips)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", v.name, err)
			}
			all[name+"-"+v.name+"-p50"], all[name+"-"+v.name+"-mean"] = m["p50"], m["mean"]
		}
		if current, err := c.waitLeader(ctx); err != nil || current != leader {
			return nil, errors.Join(errors.New("leader changed during the trial"), err)
		}
		return all, nil
	}
	return trial{name: name, run: run, delay: linkDelay, language: l, onlySystems: []string{lockd.name}}
}

// measureDelayedPairs measures one client. It returns an error if the pairs are faster than the
// given number of round trips, because a link must then have bypassed its proxy.
func measureDelayedPairs(ctx context.Context, j job, roundTrips int) (metrics, error) {
	j.Clients = 1
	m, err := measurePairs(ctx, j)
	if err != nil {
		return nil, err
	}
	if m["p50"] < float64(roundTrips)*millis(2*linkDelay) {
		return nil, fmt.Errorf("a pair took %.2f ms, which is less than %d delayed round trips", m["p50"], roundTrips)
	}
	return m, nil
}

func networkComparisons() []comparison {
	all := []comparison{
		compareLatency("Network, 1 client, p50", "network", "network", redlock),
		compareLatency("Network, 1 client, p50", "network", "network", etcd),
	}
	for _, c := range []struct{ language, trial string }{
		{"Go", "network-go"}, {"Python", "network-python"}, {"TypeScript", "network-typescript"},
	} {
		prefix := "Network, " + c.language
		follower := compareLatency(prefix+", given a follower, p50", c.trial, c.trial+"-follower-p50", lockd)
		follower.referenceKey, follower.label = c.trial+"-leader-p50", "given the leader"
		// A median would hide the cost of releases that delay only some of the later pairs.
		background := compareLatency(prefix+", background release, mean", c.trial, c.trial+"-background-mean", lockd)
		background.referenceKey, background.label = c.trial+"-leader-mean", "blocking release"
		all = append(all, follower, background)
	}
	return all
}

// printRoundTrip writes the measured round-trip time of the delayed links, if there is one.
func (r report) printRoundTrip(w io.Writer) {
	var times []float64
	for _, m := range r.Measurements {
		if t, ok := m.Metrics["round-trip"]; ok {
			times = append(times, t)
		}
	}
	if times != nil {
		fmt.Fprintf(w, "\nIn the network scenarios, a round trip took %.2f ms (%.2f to %.2f).\n",
			rig.Median(times), slices.Min(times), slices.Max(times))
	}
}
