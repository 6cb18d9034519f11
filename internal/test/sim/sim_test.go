package sim_test

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/sim"
	"github.com/lockd/lockd/raft/rafttest"
)

// envUint returns the value of the named environment variable, or fallback if it is unset.
func envUint(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return fallback
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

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
	first, seeds := envUint(t, "LOCKD_SEED", 1), envUint(t, "LOCKD_SEEDS", 60)
	var logLine func(string)
	workers := runtime.GOMAXPROCS(0)
	if os.Getenv("LOCKD_TRACE") != "" {
		logLine, workers = func(line string) { t.Log(line) }, 1
	}
	var next atomic.Uint64
	var mu sync.Mutex // guards total
	total := totals{coverage: rafttest.Coverage{}}
	start := time.Now()
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for !t.Failed() {
				i := next.Add(1) - 1
				if i >= seeds {
					return
				}
				r := sim.Run(first+i, logLine)
				mu.Lock()
				total.add(r)
				if r.Err != nil {
					t.Error(r.Failure(first + i))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	elapsed := time.Since(start)
	if !t.Failed() {
		t.Logf(
			"%d seeds, %v of virtual time, %d events, %d commits, %d grants, %d quorum rounds in %v: %.0f events/s\n%v",
			total.seeds, total.virtualTime.Round(time.Second), total.steps, total.stats.Commits, total.stats.Grants,
			total.stats.Rounds, elapsed.Round(time.Millisecond), float64(total.steps)/elapsed.Seconds(), total.coverage)
		if missing := total.coverage.Missing(sim.ExpectedEvents()); seeds >= coverageSeeds && len(missing) > 0 {
			t.Errorf("events that never occurred in %d seeds: %s", seeds, strings.Join(missing, "; "))
		}
	}
}

// TestSimSameSeedSameTrace checks that runs are deterministic and that different seeds produce
// different traces.
func TestSimSameSeedSameTrace(t *testing.T) {
	first := envUint(t, "LOCKD_SEED", 1)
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
