package rafttest_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/raft/rafttest"
)

// The simulator runs LOCKD_SEEDS seeds, starting at LOCKD_SEED. A failure prints the last
// LOCKD_TRACE events of its run.
const (
	defaultSeeds = 60
	shortSeeds   = 20
	defaultTrace = 200
	// minCoverageSeeds is the smallest number of seeds for which TestSim requires full coverage.
	minCoverageSeeds = 1000
)

// TestSim checks the invariants on a random cluster with random faults for each seed.
func TestSim(t *testing.T) {
	count, trace := seeds.Count(t, defaultSeeds, shortSeeds), seeds.EnvInt(t, "LOCKD_TRACE", defaultTrace)
	var mu sync.Mutex // guards total
	total := totals{Coverage: rafttest.Coverage{}}
	seeds.Run(t, count, func(t *testing.T, seed uint64) {
		params := rafttest.NewSwarm(seed)
		params.TraceEvents = trace
		start := time.Now()
		r := rafttest.Run(params)
		elapsed := time.Since(start)
		checkReport(t, r)
		mu.Lock()
		defer mu.Unlock()
		total.add(r, elapsed)
	})
	t.Logf("\n%v", &total)
	if missing := total.Missing(rafttest.Expected()); count >= minCoverageSeeds && len(missing) > 0 && !t.Failed() {
		t.Errorf("%d seeds did not cover: %s", count, strings.Join(missing, "; "))
	}
}

// A healthy majority must keep committing, whatever stays broken on the other nodes and links.
func TestProgress(t *testing.T) {
	count, trace := seeds.Count(t, defaultSeeds, shortSeeds), seeds.EnvInt(t, "LOCKD_TRACE", defaultTrace)
	var checked atomic.Int64
	seeds.Run(t, count, func(t *testing.T, seed uint64) {
		params := rafttest.NewSwarm(seed)
		params.TraceEvents = trace
		params.Duration /= 10
		if params.Voters < 3 { // such a cluster tolerates no fault
			params.Voters = 5
		}
		r := rafttest.RunProgress(params)
		checkReport(t, r)
		checked.Add(int64(r.Coverage[rafttest.ProgressChecked]))
	})
	t.Logf("%d of %d seeds had a majority with intact data and passed", checked.Load(), count)
	if count >= shortSeeds && int(checked.Load()) < count/2 {
		t.Error("fewer than half of the seeds completed the progress check")
	}
}

func checkReport(t *testing.T, r rafttest.Report) {
	t.Helper()
	if r.Err != nil {
		t.Errorf("%v\noptions: %v\nlast events (LOCKD_TRACE=2000 prints more):\n%s",
			r.Err, r.Swarm, strings.Join(r.Trace, "\n"))
	}
}

// The same seed must produce the same run, so that failures can be replayed.
func TestSimIsDeterministic(t *testing.T) {
	firstSeed := seeds.First(t)
	hashes := map[uint64]uint64{}
	for seed := firstSeed; seed < firstSeed+6; seed++ {
		params := rafttest.NewSwarm(seed)
		params.Duration /= 4
		a, b := rafttest.Run(params), rafttest.Run(params)
		if a.Hash != b.Hash || a.Steps != b.Steps || a.Index != b.Index {
			t.Errorf("seed %d is not deterministic: got %d events, index %d, hash %x; then %d, %d, %x",
				seed, a.Steps, a.Index, a.Hash, b.Steps, b.Index, b.Hash)
		}
		if other, ok := hashes[a.Hash]; ok {
			t.Errorf("seeds %d and %d have the same hash, want different runs", other, seed)
		}
		hashes[a.Hash] = seed
	}
}

// totals accumulates the reports of many runs.
type totals struct {
	rafttest.Coverage
	seeds       int
	steps       [2]int // indexed by 0 without the WAL and 1 with it
	wallTime    [2]time.Duration
	virtualTime time.Duration
	succeeded   int
}

func (s *totals) add(r rafttest.Report, elapsed time.Duration) {
	walIndex := 0
	if r.Swarm.WAL {
		walIndex = 1
	}
	s.Add(r.Coverage)
	s.seeds++
	s.steps[walIndex] += r.Steps
	s.wallTime[walIndex] += elapsed
	s.virtualTime += r.Time
	s.succeeded += r.Answered
}

func (s *totals) String() string {
	text := fmt.Sprintf("%d seeds, %v of virtual time, %d successful requests\n",
		s.seeds, s.virtualTime.Round(time.Second), s.succeeded)
	for walIndex, name := range []string{"without WAL", "with WAL"} {
		if s.steps[walIndex] > 0 {
			text += fmt.Sprintf("%s: %d events, %.0f events/s per core\n",
				name, s.steps[walIndex], float64(s.steps[walIndex])/s.wallTime[walIndex].Seconds())
		}
	}
	return text + s.Coverage.String()
}
