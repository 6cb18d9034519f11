package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/internal/test/netlab"
)

// plan holds the parameters of a comparison.
type plan struct {
	systems []system
	faults  []fault
	kills   int // leader failures per fault and system
	dir     string
	logDir  string
	seed    uint64
	freeze  time.Duration // if not 0, disks are frozen for this time, and faults is ignored
}

// scenario holds the results of all rounds for one fault and system.
type scenario struct {
	fault   fault
	system  system
	results []result
	tracker *tracker
}

// run builds and starts the clusters, runs all rounds, and writes progress to w.
func (p plan) run(ctx context.Context, w io.Writer) (scenarios []*scenario, err error) {
	bin, err := os.MkdirTemp(p.dir, "lockd-failover-bin-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(bin)) }()
	fmt.Fprintln(w, "building the servers")
	var binaries []rig.Binary
	for _, s := range p.systems {
		binaries = append(binaries, s.binary)
	}
	paths, err := rig.Build(ctx, bin, binaries...)
	if err != nil {
		return nil, err
	}
	clientHost := clusterSize * len(p.systems)
	lab, err := netlab.Open(clientHost+1, p.seed)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	if p.freeze > 0 {
		return nil, p.runFreezes(ctx, os.Stdout, func(s system) (*cluster, error) {
			return p.startCluster(ctx, s, paths[s.binary.Name], lab, 0, clientHost)
		})
	}
	clusters := make([]*cluster, len(p.systems))
	for i, s := range p.systems {
		c, err := p.startCluster(ctx, s, paths[s.binary.Name], lab, clusterSize*i, clientHost)
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", s.name, err)
		}
		defer func() { err = errors.Join(err, c.close(ctx)) }()
		clusters[i] = c
	}
	return p.runRounds(ctx, w, clusters)
}

// runRounds runs the rounds, interleaving the systems. Attempts against one system may still be
// waiting to time out while the next system is measured. They use no resources, so they do not
// affect that measurement.
func (p plan) runRounds(ctx context.Context, w io.Writer, clusters []*cluster) (scenarios []*scenario, err error) {
	for _, f := range p.faults {
		for _, s := range p.systems {
			scenarios = append(scenarios, &scenario{fault: f, system: s, tracker: newTracker()})
		}
	}
	pending := make([]chan error, len(clusters)) // outcome of each cluster's latest round
	for i := range pending {
		pending[i] = make(chan error, 1)
		pending[i] <- nil
	}
	for kill := range p.kills {
		for i := range p.faults {
			for k := range clusters {
				idx := (k + kill + i) % len(clusters)
				if err = <-pending[idx]; err == nil {
					sc := scenarios[i*len(clusters)+idx]
					err = sc.runRound(ctx, w, clusters[idx], kill, pending[idx])
				} else {
					pending[idx] <- nil // the error is already in err
				}
				if err != nil {
					return scenarios, errors.Join(err, waitAll(pending))
				}
			}
		}
	}
	return scenarios, waitAll(pending)
}

func waitAll(pending []chan error) error {
	var errs []error
	for _, f := range pending {
		errs = append(errs, <-f)
	}
	return errors.Join(errs...)
}

// runRound runs one round. After all of its attempts have finished, it records the result and sends
// the round's final error to finished.
func (sc *scenario) runRound(ctx context.Context, w io.Writer, c *cluster, kill int, finished chan<- error) error {
	start := time.Now()
	r := newRound(c, sc.fault, sc.tracker, fmt.Sprintf("failover/%s/%d/", sc.fault.name, kill))
	err := r.run(ctx)
	elapsed := time.Since(start)
	go func() {
		res, err := r.finish(ctx)
		if err != nil {
			err = fmt.Errorf("round %d, %s on %s: %w", kill+1, sc.fault.name, sc.system.name, err)
		}
		sc.results = append(sc.results, res)
		fmt.Fprintf(w, "%3d %-4s %-15s first %4d ms, waiter %4d ms, all sessions %4d ms; "+
			"recovery %4d ms; round %.1f s\n", kill+1, sc.fault.name,
			sc.system.name, res.FirstGrant.Milliseconds(), res.WaiterGrant.Milliseconds(),
			maxDuration(res.SessionGrants).Milliseconds(), res.Recovery.Milliseconds(),
			elapsed.Seconds())
		finished <- err
	}()
	if err != nil {
		err = fmt.Errorf("round %d, %s on %s: %w", kill+1, sc.fault.name, sc.system.name, err)
	}
	return err
}

func maxDuration(list []time.Duration) (longest time.Duration) {
	for _, d := range list {
		longest = max(longest, d)
	}
	return longest
}
