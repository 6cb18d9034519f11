package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

var errNoSnapshots = errors.New("snapshots are not supported in the benchmark")

// spec describes the measurement that a child process runs.
type spec struct {
	System    string
	Proposers int
	Warmup    time.Duration
	Window    time.Duration
	Dir       string
	Profile   profile
	// MinProposals makes each proposer continue after the window until it has this many samples.
	// Tests set it, so that they do not depend on the speed of the machine. It inflates the rate.
	MinProposals int
}

// result holds the statistics of one measurement.
type result struct {
	Proposals      uint64        // proposals completed during the window
	Window         time.Duration // length of the measurement window
	P50, P99       time.Duration // proposal latency
	CPU            time.Duration // user and system time of the process during the window
	Allocs         float64       // process-wide allocations per proposal
	AllocBytes     float64       // bytes allocated per proposal
	PeakRSS        int64         // bytes
	BackgroundCPUs float64       `json:"Others"` // average CPUs used by other processes and kernel threads
	Applied        uint64        // commands applied by each node, including warm-up
}

// Rate returns the throughput in proposals per second.
func (r result) Rate() float64 { return float64(r.Proposals) / r.Window.Seconds() }

// CPUPer100k returns the CPU seconds used per 100,000 proposals.
func (r result) CPUPer100k() float64 { return r.CPU.Seconds() / float64(r.Proposals) * 1e5 }

// measure benchmarks one system in the current process.
func measure(ctx context.Context, s spec) (out result, err error) {
	sys, err := systemByName(s.System)
	if err != nil {
		return result{}, err
	}
	cfg := clusterConfig{dir: s.Dir, proposers: s.Proposers}
	for i := range cfg.machines {
		cfg.machines[i] = &machine{}
	}
	c, err := sys.start(ctx, cfg)
	if err != nil {
		return result{}, fmt.Errorf("start %s: %w", sys.name, err)
	}
	defer func() { err = errors.Join(err, c.close()) }()
	load := newLoad(c, s)
	if out, err = load.run(ctx, s); err != nil {
		return result{}, err
	}
	out.Applied, err = waitConverged(ctx, cfg.machines, load.proposed())
	return out, err
}

// waitConverged waits until every node has applied want commands, and verifies that all nodes
// applied them in the same order.
func waitConverged(ctx context.Context, machines [numNodes]*machine, want uint64) (uint64, error) {
	err := poll(ctx, "all nodes to apply all commands", func() (bool, error) {
		first := machines[0].state()
		for i, m := range machines {
			t := m.state()
			if t.Commands > want {
				return false, fmt.Errorf("node %d applied %d commands, want %d", i+1, t.Commands, want)
			}
			if t.Commands < want {
				return false, nil
			}
			if t != first {
				return false, fmt.Errorf("nodes 1 and %d differ: %+v and %+v", i+1, first, t)
			}
		}
		return true, nil
	})
	if err != nil {
		for _, m := range machines {
			err = fmt.Errorf("%w; %+v", err, m.state())
		}
		return 0, fmt.Errorf("%w; want %d commands", err, want)
	}
	return want, nil
}

// poll calls f until it returns true or an error, for at most 20 seconds. The description is used
// in the timeout error.
func poll(ctx context.Context, description string, f func() (bool, error)) error {
	const timeout = 20 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if ok, err := f(); ok || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", description, ctx.Err())
		}
	}
}

// load runs proposers in a closed loop.
type load struct {
	cluster                cluster
	start                  time.Time
	windowStart, windowEnd time.Duration // measurement window, relative to start
	minProposals           int           // see spec.MinProposals
	proposers              []proposer
}

// proposer submits commands sequentially.
type proposer struct {
	id        int
	command   command
	sent      uint64
	latencies []uint32 // latencies in nanoseconds of the proposals completed during the window
}

func newLoad(c cluster, s spec) *load {
	l := &load{
		cluster:      c,
		minProposals: s.MinProposals,
		windowStart:  s.Warmup,
		windowEnd:    s.Warmup + s.Window,
		proposers:    make([]proposer, s.Proposers),
	}
	for i := range l.proposers {
		l.proposers[i].id = i
	}
	return l
}

func (l *load) proposed() (n uint64) {
	for i := range l.proposers {
		n += l.proposers[i].sent
	}
	return n
}

// run submits proposals until the measurement window ends.
func (l *load) run(ctx context.Context, s spec) (result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	l.start = time.Now()
	for i := range l.proposers {
		p := &l.proposers[i]
		wg.Go(func() {
			if err := l.propose(ctx, p); err != nil {
				cancel(fmt.Errorf("proposer %d, command %d: %w", p.id, p.sent, err))
			}
		})
	}
	out, err := l.measureUsage(ctx, s.Profile)
	wg.Wait()
	if err = errors.Join(err, context.Cause(ctx)); err != nil {
		return result{}, err
	}
	l.summarize(&out)
	return out, nil
}

func (l *load) propose(ctx context.Context, p *proposer) error {
	for start := time.Since(l.start); ; {
		p.command.set(p.id, p.sent)
		if err := l.cluster.propose(ctx, p.id, p.command[:]); err != nil {
			return err
		}
		p.sent++
		end := time.Since(l.start)
		if end >= l.windowEnd && len(p.latencies) >= l.minProposals {
			return nil
		}
		if end >= l.windowStart {
			p.latencies = append(p.latencies, uint32(min(end-start, math.MaxUint32)))
		}
		start = end
	}
}

// measureUsage samples resource usage at the start and end of the window and returns the
// difference.
func (l *load) measureUsage(ctx context.Context, profile profile) (out result, err error) {
	if err := rig.Sleep(ctx, time.Until(l.start.Add(l.windowStart))); err != nil {
		return out, nil //nolint:nilerr // run reports the context's cause
	}
	stop, err := profile.start()
	if err != nil {
		return out, err
	}
	before, err := readUsage()
	if err != nil {
		return out, err
	}
	if err := rig.Sleep(ctx, time.Until(l.start.Add(l.windowEnd))); err != nil {
		return out, errors.Join(stop())
	}
	after, err := readUsage()
	if err != nil {
		return out, err
	}
	window := l.windowEnd - l.windowStart
	backgroundCPU := (after.machineCPU - before.machineCPU) - (after.cpu - before.cpu)
	out = result{
		Window:         window,
		CPU:            after.cpu - before.cpu,
		PeakRSS:        after.peakRSS,
		Allocs:         float64(after.allocs - before.allocs),
		AllocBytes:     float64(after.bytes - before.bytes),
		BackgroundCPUs: max(0, backgroundCPU.Seconds()/window.Seconds()),
	}
	return out, stop()
}

func (l *load) summarize(out *result) {
	var all []uint32
	for i := range l.proposers {
		all = append(all, l.proposers[i].latencies...)
	}
	out.Proposals = uint64(len(all))
	if len(all) == 0 {
		return
	}
	slices.Sort(all)
	out.P50 = time.Duration(all[len(all)/2])
	out.P99 = time.Duration(all[len(all)*99/100])
	out.Allocs /= float64(len(all))
	out.AllocBytes /= float64(len(all))
}
