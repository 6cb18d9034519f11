package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/lockd/lockd/bench/internal/rig"
)

// lockdWithoutHistory runs lockd with the durable history turned off, to measure its cost.
var lockdWithoutHistory = func() system {
	s := lockd
	s.name, s.description = "nohistory", "lockd with --history-retention=off"
	s.args = func(nodes []*rig.Node, i int) []string {
		return append(lockdArgs(nodes, i), "--history-retention=off")
	}
	return s
}()

// historyTrials are the loads for measuring the cost of the history, in addition to pairs64. They
// run only if they are selected by name.
var historyTrials = []trial{
	{name: "queue64", run: queueTrial(64)},
	{name: "names64", run: namesTrial},
}

// namesTrial measures 64 clients that never use a lock name twice. No hold can be summarized, so
// this is the most expensive load for the history.
func namesTrial(ctx context.Context, _ *cluster, _ scale, j job) (metrics, error) {
	j.Workload, j.Clients = "names", 64
	st, err := runJob(ctx, j)
	if err != nil {
		return nil, err
	}
	pairs := total(st.Grants)
	return metrics{"names64": pairs / st.Window.Seconds(), "names-cpu64": st.ServerCPU.Seconds() / pairs * 1000}, nil
}

// runNames measures the rate at which clients acquire and release locks with distinct names.
func runNames(ctx context.Context, j job, ready func(stats) error, _ <-chan struct{}) (stats, error) {
	var next atomic.Uint64
	return closedLoop(ctx, j, ready, func(int) string { return fmt.Sprintf("names/%010d", next.Add(1)) },
		func() error { return nil })
}
