package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// plan holds the parameters of a comparison.
type plan struct {
	systems     []system
	trials      []trial
	only        *regexp.Regexp // see comparisons and breadthTrials
	breadth     bool           // run the breadth benchmark
	rounds      int
	quick       bool
	scale       scale
	idleTimeout time.Duration // maximum wait for an idle machine before each trial
	timeout     time.Duration // timeout for each trial
	dir         string
	profile     profile
	isolate     bool // run each process in its own scheduling group

	servers, workers pathsBySystem // prebuilt executables

	scripts map[*language][]string // commands of the workers in other languages; set by run
}

// measurement is the result of one trial for one system in one round.
type measurement struct {
	Round   int
	Trial   string
	System  string
	Metrics metrics  `json:"Figures"` // nil if all attempts failed
	Errors  []string `json:"Failed"`  // errors of the failed attempts
}

// run runs all trials, interleaving the systems, and writes progress to w. A failed trial yields a
// measurement without metrics and does not stop the run.
func (p plan) run(ctx context.Context, w io.Writer) (all []measurement, err error) {
	bin, err := os.MkdirTemp(p.dir, "lockd-bench-bin-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(bin)) }()
	if p.scripts, err = prepareScripts(ctx, p.trials, bin, w); err != nil {
		return nil, err
	}
	prepared := map[string]binaries{}
	for _, s := range p.systems {
		fmt.Fprintln(w, "preparing", s.name)
		if prepared[s.name], err = p.prepareBinaries(ctx, s, bin); err != nil {
			return nil, err
		}
	}
	for round := range p.rounds {
		for _, t := range p.trials {
			for _, s := range p.systemsFor(t, round) {
				m := p.measure(ctx, round+1, t, s, prepared[s.name])
				if ctx.Err() != nil {
					return all, context.Cause(ctx)
				}
				fmt.Fprintln(w, m)
				all = append(all, m)
			}
		}
	}
	return all, nil
}

// systemsFor returns the systems that run trial t in the given round, counted from 0. Their order
// rotates from round to round.
func (p plan) systemsFor(t trial, round int) []system {
	selected := slices.DeleteFunc(slices.Clone(p.systems), func(s system) bool {
		return (t.onlySystems != nil && !slices.Contains(t.onlySystems, s.name)) ||
			(s.onlyTrial != "" && s.onlyTrial != t.name)
	})
	if len(selected) == 0 || (t.maxRounds > 0 && round >= t.maxRounds) {
		return nil
	}
	first := round % len(selected)
	return slices.Concat(selected[first:], selected[:first])
}

// measure attempts a trial up to twice, because load on a shared machine can cause a cluster to
// lose its leader.
func (p plan) measure(ctx context.Context, round int, t trial, s system, b binaries) measurement {
	const maxAttempts = 2
	m := measurement{Round: round, Trial: t.name, System: s.name}
	for range maxAttempts {
		f, err := p.runTrial(ctx, round, t, s, b)
		if err == nil {
			m.Metrics = f
			break
		}
		m.Errors = append(m.Errors, err.Error())
		if ctx.Err() != nil {
			break
		}
	}
	return m
}

// runTrial runs a trial on a new cluster.
func (p plan) runTrial(ctx context.Context, round int, t trial, s system, b binaries) (_ metrics, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.timeout, fmt.Errorf("trial timed out after %v", p.timeout))
	defer cancel()
	if err := rig.WaitIdle(ctx, p.idleTimeout); err != nil {
		return nil, err
	}
	c, err := startCluster(ctx, s, b.server, p.dir, cmp.Or(t.size, defaultClusterSize), t.delay, p.isolate)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	j := job{
		System:     s.name,
		Command:    []string{b.worker},
		Round:      round,
		TTL:        15 * time.Second,
		Warmup:     p.scale.Warmup,
		Window:     p.scale.Window,
		MinPairs:   p.scale.MinPairs,
		ServerPIDs: c.PIDs(),
		Isolate:    p.isolate,
	}
	if t.language != nil {
		j.Command = p.scripts[t.language]
	}
	j.Endpoints, j.Pprof = c.addresses()
	if p.profile.Dir != "" && s.name == systems[0].name {
		j.Profile = p.profile
		j.Profile.Name = fmt.Sprintf("%s-%d", t.name, round)
	}
	f, err := t.run(ctx, c, p.scale, j)
	if exitErr := c.CheckAlive(); exitErr != nil {
		err = errors.Join(err, exitErr)
	}
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", context.Cause(ctx), err)
	}
	return f, err
}

// String formats m for the progress output.
func (m measurement) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "round %d  %-18s %-7s", m.Round, m.Trial, m.System)
	for _, key := range slices.Sorted(maps.Keys(m.Metrics)) {
		if strings.HasPrefix(m.Trial, breadthPrefix) {
			break // these trials have hundreds of metrics
		}
		fmt.Fprintf(&b, "  %s %.4g", key, m.Metrics[key])
	}
	for _, msg := range m.Errors {
		fmt.Fprintf(&b, "\n    failed: %s", msg)
	}
	return b.String()
}
