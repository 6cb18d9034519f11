package main

import (
	"context"
	"time"
)

// languageTrials measure the Python and TypeScript clients. On the system redlock, they measure the
// usual Redis lock library of the language instead.
var languageTrials = []trial{
	languageTrial("python", python, "pairs", 1),
	languageTrial("python-asyncio", python, "asyncio-pairs", 1),
	languageTrial("typescript1", typescript, "pairs", 1),
	languageTrial("typescript64", typescript, "pairs", 64),
}

// languageTrial returns a trial in which the given number of tasks share one client. The keys of
// its metrics start with its name.
func languageTrial(name string, l *language, workload string, tasks int) trial {
	const microsPerMilli = float64(time.Millisecond / time.Microsecond)
	run := func(ctx context.Context, _ *cluster, s scale, j job) (metrics, error) {
		j.Workload, j.Clients, j.Goroutines = workload, 1, tasks
		if l == typescript {
			j.Warmup = s.JITWarmup
		}
		m, err := measurePairs(ctx, j)
		return metrics{name + "-rate": m["rate"], name + "-cpu": m["own"] * microsPerMilli}, err
	}
	return trial{
		name: name, run: run, language: l, onlySystems: []string{lockd.name, lockdInBackground.name, redlock.name},
	}
}

func languageGoals() (all []goal) {
	for _, c := range []struct {
		scenario, trial, library string
		rateTarget, cpuTarget    float64
	}{
		{"Python, blocking", "python", "redis-py", 0, 1.5},
		{"Python, asyncio", "python-asyncio", "redis-py", 0, 1.5},
		{"TypeScript, 1 task", "typescript1", "node-redlock", 1, 0},
		{"TypeScript, 64 tasks", "typescript64", "node-redlock", 1.5, 0},
	} {
		rate := rateGoal(c.scenario, c.trial, c.trial+"-rate", redlock, c.rateTarget)
		rate.label = c.library
		all = append(all, rate, goal{
			scenario: c.scenario + ", client CPU per pair", trial: c.trial, key: c.trial + "-cpu", unit: "µs",
			reference: redlock.name, label: c.library, target: c.cpuTarget,
		})
	}
	return all
}
