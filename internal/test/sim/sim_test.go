package sim_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/sim"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft/rafttest"
)

// coverageSeeds is the minimum number of seeds in which every event in sim.ExpectedEvents must
// occur.
const coverageSeeds = 500

// totals accumulates the results of many runs.
type totals struct {
	stats       sim.Stats
	coverage    rafttest.Coverage // service and Raft events
	seeds       int
	steps       int
	virtualTime time.Duration
}

func (t *totals) add(r sim.Result) {
	t.stats.Commits += r.Stats.Commits
	t.stats.Grants += r.Stats.Grants
	t.stats.Rounds += r.Stats.Rounds
	t.coverage.Add(r.Stats.Faults)
	t.coverage.Add(r.RaftCoverage)
	t.seeds++
	t.steps += r.Steps
	t.virtualTime += r.VirtualTime
}

// TestSimSeeds runs LOCKD_SEEDS seeds, starting at LOCKD_SEED. With LOCKD_TRACE=1 it logs their
// full traces.
func TestSimSeeds(t *testing.T) {
	count := seeds.Count(t, 60, 20)
	var mu sync.Mutex // guards total
	total := totals{coverage: rafttest.Coverage{}}
	start := time.Now()
	seeds.Run(t, count, func(t *testing.T, seed uint64) {
		var logLine func(string)
		if os.Getenv("LOCKD_TRACE") != "" {
			logLine = func(line string) { t.Log(line) }
		}
		r := sim.Run(seed, logLine)
		if r.Err != nil {
			t.Errorf("%v\noptions: %s\n%s\nLOCKD_TRACE=1 prints the full trace", r.Err, r.Options, r.TraceTail)
		}
		mu.Lock()
		defer mu.Unlock()
		total.add(r)
	})
	elapsed := time.Since(start)
	if !t.Failed() {
		t.Logf(
			"%d seeds, %v of virtual time, %d events, %d commits, %d grants, %d quorum rounds in %v: %.0f events/s\n%v",
			total.seeds, total.virtualTime.Round(time.Second), total.steps, total.stats.Commits, total.stats.Grants,
			total.stats.Rounds, elapsed.Round(time.Millisecond), float64(total.steps)/elapsed.Seconds(), total.coverage)
		if missing := total.coverage.Missing(sim.ExpectedEvents()); count >= coverageSeeds && len(missing) > 0 {
			t.Errorf("events that never occurred in %d seeds: %s", count, strings.Join(missing, "; "))
		}
	}
}

// TestSimSameSeedSameTrace checks that runs are deterministic and that different seeds produce
// different traces.
func TestSimSameSeedSameTrace(t *testing.T) {
	tier.Full(t)
	first := seeds.First(t)
	hashes := map[uint64]uint64{}
	for seed := first; seed < first+5; seed++ {
		a, b := sim.Run(seed, nil), sim.Run(seed, nil)
		if a.Hash != b.Hash || a.Steps != b.Steps {
			t.Errorf("seed %d is not deterministic: got hash %x with %d events, then %x with %d events",
				seed, a.Hash, a.Steps, b.Hash, b.Steps)
		}
		if other, ok := hashes[a.Hash]; ok {
			t.Errorf("seeds %d and %d produced the same trace", other, seed)
		}
		hashes[a.Hash] = seed
	}
}
