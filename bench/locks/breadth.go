package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

const (
	breadthPrefix = "breadth-" // prefix of the names of the breadth benchmark's trials

	stateGrowth     = 10 // size of the large state relative to the small one
	holdsPerMember  = 20 // unrelated holds per member of the fixture's crowd
	smallContenders = 2  // tasks per lock of a contended operation in the small state
)

// breadthScale is the scale of the breadth benchmark. Locks is the number of unrelated holds in the
// large state, both in the worker and in the fixture.
var breadthScale = scale{Window: 60 * time.Millisecond, Repeats: 3, Locks: 10_000}

// configureBreadth selects the trials of the breadth benchmark. A zero window or number of locks
// selects the default.
func (p *plan) configureBreadth(systemNames string, window time.Duration, locks int, hasRounds bool) (err error) {
	p.scale = breadthScale
	if p.quick {
		p.scale.Repeats = 1
	}
	p.scale.Window = cmp.Or(window, p.scale.Window)
	p.scale.Locks = cmp.Or(locks, p.scale.Locks)
	if !hasRounds {
		p.rounds = 1
	}
	const minLocks = stateGrowth * holdsPerMember
	if p.rounds < 1 || window < 0 || p.scale.Locks < minLocks {
		return fmt.Errorf("-rounds and -window must be positive, and -locks at least %d", minLocks)
	}
	p.trials = breadthTrials(p.only)
	if p.trials == nil {
		return fmt.Errorf("no row of the breadth benchmark matches %q", p.only)
	}
	p.timeout = bigTrialTimeout
	p.systems, err = parseSystems(cmp.Or(systemNames, lockd.name))
	return err
}

// rowName returns the name of an operation's row in the report.
func rowName(i lockInterface, o operation) string { return i.name + "/" + o.name }

// breadthTrials returns one trial for each interface that has a row whose name matches only. If
// only is nil, all rows match.
func breadthTrials(only *regexp.Regexp) (all []trial) {
	for _, i := range lockInterfaces {
		selected := slices.DeleteFunc(slices.Clone(operations), func(o operation) bool {
			return !o.isOfferedBy(i) || (only != nil && !only.MatchString(rowName(i, o)))
		})
		if len(selected) == 0 {
			continue
		}
		all = append(all, trial{
			name: breadthPrefix + i.name, language: i.language, onlySystems: []string{lockd.name, lockdOtherBuild.name},
			run: func(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
				return measureBreadth(ctx, c, s, j, i, selected)
			},
		})
	}
	return all
}

// measureBreadth measures the operations of one interface. The large state has a second cluster,
// so that the windows of both states can alternate.
func measureBreadth(
	ctx context.Context, c *cluster, s scale, j job, i lockInterface, selected []operation,
) (_ metrics, err error) {
	second, err := startCluster(ctx, c.system, c.binary, filepath.Dir(c.Dir), len(c.members), 0, c.Isolate)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, second.CheckAlive(), second.Close()) }()
	small := &stage{cluster: c, via: i, holds: s.Locks / stateGrowth, contenders: smallContenders}
	large := &stage{cluster: second, via: i, holds: s.Locks, contenders: smallContenders * stateGrowth}
	defer func() { err = errors.Join(err, small.close(ctx), large.close(ctx)) }()
	if err := errors.Join(small.open(ctx, j), large.open(ctx, j)); err != nil {
		return nil, err
	}
	if err := errors.Join(small.measureIdle(ctx, s.Repeats), large.measureIdle(ctx, s.Repeats)); err != nil {
		return nil, err
	}
	m := metrics{}
	for _, o := range selected {
		samples, err := measureOperation(ctx, s, o, small, large)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", rowName(i, o), err)
		}
		m.addBreadthRow(rowName(i, o), samples)
	}
	return m, nil
}

// cost is the cost of one operation. CPU times are in microseconds.
type cost struct{ servers, client, entries float64 }

// sample holds the costs in three consecutive windows. The pair runs in the small state.
type sample struct{ small, pair, large cost }

// measureOperation returns s.Repeats samples of an operation, after one more that is a warmup. The
// pair has as many lanes as the operation.
func measureOperation(ctx context.Context, s scale, o operation, small, large *stage) (samples []sample, err error) {
	lanes := min(small.via.lanes, cmp.Or(o.maxLanes, small.via.lanes))
	if o.contended {
		lanes = min(lanes, large.via.maxTasks/large.contenders)
	}
	for range 1 + s.Repeats {
		var next sample
		if next.small, err = small.measure(ctx, o, lanes, s.Window); err != nil {
			return nil, err
		}
		if next.pair, err = small.measure(ctx, operation{name: pairOperation}, lanes, s.Window); err != nil {
			return nil, err
		}
		if next.large, err = large.measure(ctx, o, lanes, s.Window); err != nil {
			return nil, err
		}
		samples = append(samples, next)
	}
	return samples[1:], nil
}

// stage is a cluster with a fixture, and the workers that use it through one interface.
type stage struct {
	cluster    *cluster
	via        lockInterface
	holds      int // number of unrelated holds in the fixture, and in each worker
	contenders int // tasks per lock of a contended operation

	job     job
	idle    float64 // CPU time of the servers per unit of time without operations
	leader  string  // client address of the leader
	holder  *fixtureClient
	workers map[bool]*worker // keyed by job.Traced
}

// open builds the fixture, and starts the gateway if the interface needs one.
func (s *stage) open(ctx context.Context, j job) error {
	leader, err := s.cluster.waitLeader(ctx)
	if err != nil {
		return err
	}
	config, err := lockdConfig([]string{leader.Client}, fixtureTTL, client.PreferLeader)
	if err != nil {
		return err
	}
	config.Logger = slog.New(slog.DiscardHandler) // Close warns of every session that holds locks
	c, err := client.New(config)
	if err != nil {
		return err
	}
	s.leader, s.holder = leader.Client, &fixtureClient{Client: c}
	if j.Fixture, err = s.holder.build(ctx, s.holds/holdsPerMember, s.holds); err != nil {
		return fmt.Errorf("build fixture: %w", err)
	}
	j.Fixture.HTTP = leader.HTTP
	j.Fixture.Binary = s.cluster.binary
	j.Fixture.Dir = s.cluster.Dir
	j.Workload, j.Interface = "breadth", s.via.name
	j.Endpoints, j.TTL = []string{leader.Client}, fixtureTTL
	if s.via.viaGateway {
		if err := s.cluster.startGateway(ctx); err != nil {
			return err
		}
		j.Endpoints, j.Fixture.HTTP = []string{s.cluster.gateway.Client}, s.cluster.gateway.HTTP
	}
	s.job, s.workers = j, map[bool]*worker{}
	return nil
}

// close kills the workers and closes the fixture's client. It may follow a failed call of open.
func (s *stage) close(ctx context.Context) (err error) {
	for _, w := range s.workers {
		err = errors.Join(err, w.kill())
	}
	if s.holder != nil {
		s.holder.close(ctx)
	}
	return err
}

// worker returns the worker with or without tracing. The first call starts it, and makes it acquire
// its unrelated holds. Tracing needs its own worker, because it is a setting of the whole process.
func (s *stage) worker(ctx context.Context, traced bool) (*worker, error) {
	if w := s.workers[traced]; w != nil {
		return w, nil
	}
	j := s.job
	j.Traced = traced
	w, initial, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	s.workers[traced], s.job.Spans = w, initial.Spans
	lanes := s.via.lanes
	_, err = w.run(step{Operation: keepOperation, Lanes: lanes, Tasks: lanes, Count: s.holds / lanes})
	return w, err
}

// measureIdle measures the servers' idle load once the worker has its unrelated holds. It takes the
// lowest of several windows, because the setup causes work that ends later.
func (s *stage) measureIdle(ctx context.Context, windows int) error {
	w, err := s.worker(ctx, false)
	if err != nil {
		return err
	}
	var loads []float64
	for range windows {
		const window = 250 * time.Millisecond // covers several heartbeats
		start := time.Now()
		before, beforeErr := s.readCounters(ctx, w)
		sleepErr := rig.Sleep(ctx, window)
		after, err := s.readCounters(ctx, w)
		if err := errors.Join(beforeErr, sleepErr, err); err != nil {
			return err
		}
		loads = append(loads, (after.servers-before.servers)/micros(time.Since(start)))
	}
	s.idle = slices.Min(loads)
	return nil
}

// measure runs an operation for one window and returns its mean cost without the idle load.
func (s *stage) measure(ctx context.Context, o operation, lanes int, window time.Duration) (cost, error) {
	w, err := s.worker(ctx, o.traced)
	if err != nil {
		return cost{}, err
	}
	next := step{Operation: o.name, Lanes: lanes, Tasks: lanes, Count: 1, Window: window}
	if o.contended {
		next.Tasks *= s.contenders
	}
	before, err := s.readCounters(ctx, w)
	if err != nil {
		return cost{}, err
	}
	start := time.Now()
	st, err := w.run(next)
	idle := s.idle * micros(time.Since(start))
	if err != nil {
		return cost{}, err
	}
	after, err := s.readCounters(ctx, w)
	const minShare = 0.1 // keeps the cost positive if the operation does not use the servers
	count, servers := total(st.Grants), after.servers-before.servers
	return cost{
		servers: max(servers-idle, minShare*servers) / count,
		client:  (after.client - before.client + micros(st.ChildCPU)) / count,
		entries: (after.entries - before.entries) / count,
	}, err
}

// readCounters returns the cumulative cost of all operations.
func (s *stage) readCounters(ctx context.Context, w *worker) (cost, error) {
	status, statusErr := s.holder.Status(ctx, s.leader)
	servers, serversErr := rig.ProcessTime(s.cluster.PIDs()...)
	own, err := rig.ProcessTime(w.process.PID())
	return cost{micros(servers), micros(own), float64(status.Commit)}, errors.Join(statusErr, serversErr, err)
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
