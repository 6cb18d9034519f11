package main

import (
	"context"
	"errors"
	"time"
)

// languageTrials measure the Python, TypeScript and Java clients. On the systems redlock and
// zookeeper, they measure the language's usual lock library for that system instead.
var languageTrials = []trial{
	languageTrial("python", python, "pairs", 1),
	languageTrial("python-asyncio", python, "asyncio-pairs", 1),
	languageTrial("typescript1", typescript, "pairs", 1),
	languageTrial("typescript64", typescript, "pairs", 64),
	{
		name: "java", run: javaTrial, language: java, chartRounds: 3,
		onlySystems: []string{lockd.name, zookeeper.name, tunedZooKeeper.name},
	},
}

// languageTrial returns a trial in which the given number of tasks share one client. The keys of
// its metrics start with its name.
func languageTrial(name string, l *language, workload string, tasks int) trial {
	const microsPerMilli = float64(time.Millisecond / time.Microsecond)
	run := func(ctx context.Context, _ *cluster, s scale, j job) (metrics, error) {
		j.Workload = workload
		j.Clients = 1
		j.Goroutines = tasks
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

// javaTrial measures 64 threads that share one client, and then one thread. Both windows follow the
// same warmup, because one thread would need minutes to get ZooKeeper's code compiled. The client
// is given the leader's address, because Curator does not find the leader itself.
func javaTrial(ctx context.Context, c *cluster, s scale, j job) (_ metrics, err error) {
	leader, err := c.waitLeader(ctx)
	if err != nil {
		return nil, err
	}
	j.Endpoints = []string{leader.Client}
	j.Goroutines = 64
	j.Warmup = s.JVMWarmup
	j.Window *= 3 // longer windows are steadier, and cost little next to the warmup
	w, _, err := startWorker(ctx, j)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.kill()) }()
	m := metrics{}
	for _, name := range []string{"java64", "java1"} {
		st, err := w.next()
		if err != nil {
			return nil, err
		}
		pairs := total(st.Grants)
		m[name+"-rate"], m[name+"-cpu"] = pairs/st.Window.Seconds(), float64(st.ClientCPU.Microseconds())/pairs
	}
	return m, nil
}

func languageComparisons() (all []comparison) {
	for _, c := range []struct{ scenario, trial, library string }{
		{"Python, blocking", "python", "redis-py"},
		{"Python, asyncio", "python-asyncio", "redis-py"},
		{"TypeScript, 1 task", "typescript1", "node-redlock"},
		{"TypeScript, 64 tasks", "typescript64", "node-redlock"},
	} {
		rate := compareRate(c.scenario, c.trial, c.trial+"-rate", redlock)
		rate.label = c.library
		all = append(all, rate, comparison{
			scenario: c.scenario + ", client CPU", trial: c.trial, key: c.trial + "-cpu", unit: "µs/pair",
			reference: redlock.name, label: c.library,
		})
	}
	for _, reference := range []system{zookeeper, tunedZooKeeper} {
		all = append(all,
			compareRate("Java, 1 thread", "java", "java1-rate", reference),
			compareRate("Java, 64 threads", "java", "java64-rate", reference))
	}
	return all
}
