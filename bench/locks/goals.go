package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// goal is a target for the ratio of one of lockd's metrics to a reference.
type goal struct {
	scenario       string
	trial          string
	key            string // key in metrics
	unit           string
	digits         int
	reference      string // name of the reference system
	referenceKey   string // if set, the reference's key in metrics, which otherwise equals key
	label          string // if set, the name of the reference in the report
	higherIsBetter bool
	target         float64 // ratio that meets the goal; 0 means that the ratio is only reported
}

// goals returns the performance goals in the order of the report.
func goals(s scale) []goal {
	return slices.Concat(referenceGoals(s), releaseGoals(), languageGoals(), networkGoals())
}

// selectGoals returns the goals whose trial or reference matches only, or all goals if only is nil.
func selectGoals(s scale, only *regexp.Regexp) []goal {
	return slices.DeleteFunc(goals(s), func(g goal) bool {
		return only != nil && !only.MatchString(g.trial) && !only.MatchString(g.reference)
	})
}

func rateGoal(scenario, trial, key string, reference system, target float64) goal {
	return goal{
		scenario: scenario, trial: trial, key: key, unit: "pairs/s",
		reference: reference.name, higherIsBetter: true, target: target,
	}
}

func handoverGoal(reference system, target float64) goal {
	g := rateGoal("16 waiters for one lock", "queue16", "hand-overs16", reference, target)
	g.unit = "handovers/s"
	return g
}

func latencyGoal(scenario, trial, key string, reference system, target float64) goal {
	return goal{
		scenario: scenario, trial: trial, key: key, unit: "ms", digits: 1, reference: reference.name, target: target,
	}
}

// referenceGoals returns the goals for the server and the Go client on loopback.
func referenceGoals(s scale) []goal {
	sessionsCPU := fmt.Sprintf("Server CPU, %s sessions", formatNumber(float64(s.Sessions), 0))
	return []goal{
		rateGoal("1 client", "pairs1", "rate1", machineLimit, 0.75),
		rateGoal("1 client", "pairs1", "rate1", redlock, 1.25),
		rateGoal("1 client", "pairs1", "rate1", etcd, 0),
		rateGoal("64 clients", "pairs64", "rate64", redlock, 3),
		rateGoal("64 clients", "pairs64", "rate64", etcd, 0),
		rateGoal("256 goroutines on one client", "shared256", "shared-rate", redlock, 8),
		handoverGoal(etcd, 14),
		{
			scenario: sessionsCPU + " without locks",
			trial:    "idle", key: "idle", unit: "% of one CPU", digits: 1, reference: etcd.name, target: 0.12,
		},
		{
			scenario: sessionsCPU + " holding a lock",
			trial:    "idle", key: "idle-holding", unit: "% of one CPU", digits: 1, reference: etcd.name,
		},
		{
			scenario: fmt.Sprintf("Memory per lock, %s locks", formatNumber(float64(s.Locks), 0)),
			trial:    "memory", key: "bytes", unit: "bytes", reference: etcd.name, target: 0.8,
		},
		// An idle lockd node returns its free heap, and etcd does not. That cannot lower the peak.
		{scenario: "Peak memory per lock", trial: "memory", key: "peak-bytes", unit: "bytes", reference: etcd.name},
		{
			scenario: "Light client under load, p50", trial: "light", key: "light-p50", unit: "ms", digits: 2,
			reference: lockd.name, referenceKey: "light-idle", label: "idle cluster", target: 10,
		},
	}
}

// releaseGoals returns the goals that compare the current build with lockdRelease.
func releaseGoals() []goal {
	return []goal{
		rateGoal("Heavy clients that cause this load", "light", "heavy-rate", lockdRelease, 0),
		rateGoal("1 client", "pairs1", "rate1", lockdRelease, 1),
		rateGoal("64 clients", "pairs64", "rate64", lockdRelease, 1),
		rateGoal("256 goroutines on one client", "shared256", "shared-rate", lockdRelease, 1.1),
		handoverGoal(lockdRelease, 1),
		latencyGoal("1 client, p99", "pairs1", "p99-1", lockdRelease, 1),
		latencyGoal("64 clients, p99", "pairs64", "p99-64", lockdRelease, 1),
		latencyGoal("Failover after a leader is killed", "leader", "leader", lockdRelease, 1),
	}
}

// goalsScale is fullScale with shorter windows, so that all goals can be measured in one run. It
// has more leader kills, because one failover time is accurate only to the interval between
// requests.
var goalsScale = func() scale {
	s := fullScale
	s.Warmup, s.Window, s.Recovery = 500*time.Millisecond, 2*time.Second, time.Second
	s.Kills = 7
	return s
}()

// restrictToGoals removes the trials that no goal needs. Each remaining trial runs only on lockd
// and on the references of its goals. Slow trials run in fewer rounds, unless allRounds is set.
func (p *plan) restrictToGoals(allRounds bool) error {
	var needed []trial
	var systemNames []string
	for _, t := range p.trials {
		t.onlySystems = nil
		for _, g := range selectGoals(p.scale, p.onlyGoals) {
			if g.trial == t.name {
				t.onlySystems = append(t.onlySystems, lockd.name, g.reference)
			}
		}
		if !allRounds {
			t.maxRounds = t.goalRounds
		}
		if t.onlySystems != nil {
			needed, systemNames = append(needed, t), append(systemNames, t.onlySystems...)
		}
	}
	if needed == nil {
		return errors.New("none of the selected trials has a selected goal")
	}
	p.trials = needed
	p.systems = slices.DeleteFunc(slices.Concat(systems, optionalSystems),
		func(s system) bool { return !slices.Contains(systemNames, s.name) })
	return nil
}
