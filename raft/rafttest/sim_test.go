package rafttest_test

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/raft/rafttest"
)

// The simulator runs LOCKD_SEEDS seeds, starting at LOCKD_SEED. A failure prints the last
// LOCKD_TRACE events of its run.
const (
	defaultSeeds = 60
	defaultTrace = 200
	// minCoverageSeeds is the number of seeds from which TestSim requires full coverage.
	minCoverageSeeds = 1000
)

func envUint(t *testing.T, name string, def uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return def
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// TestSim checks the invariants on a random cluster with random faults for each seed.
func TestSim(t *testing.T) {
	seeds, first := envUint(t, "LOCKD_SEEDS", defaultSeeds), envUint(t, "LOCKD_SEED", 1)
	trace := int(envUint(t, "LOCKD_TRACE", defaultTrace))
	var (
		next  atomic.Uint64
		wg    sync.WaitGroup
		mu    sync.Mutex // guards total
		total = totals{Coverage: rafttest.Coverage{}}
	)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !t.Failed() {
				i := next.Add(1) - 1
				if i >= seeds {
					return
				}
				swarm := rafttest.NewSwarm(first + i)
				swarm.TraceEvents = trace
				start := time.Now()
				r := rafttest.Run(swarm)
				elapsed := time.Since(start)
				mu.Lock()
				total.add(r, elapsed)
				if r.Err != nil {
					t.Errorf("seed %d: %v\noptions: %v\nlast events:\n%s\nreplay: %s",
						swarm.Seed, r.Err, swarm, strings.Join(r.Trace, "\n"), replayCommand(swarm.Seed))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("\n%v", &total)
	if missing := total.Missing(rafttest.Expected()); seeds >= minCoverageSeeds && len(missing) > 0 && !t.Failed() {
		t.Errorf("%d seeds did not cover: %s", seeds, strings.Join(missing, "; "))
	}
}

func replayCommand(seed uint64) string {
	return fmt.Sprintf("LOCKD_SEED=%d LOCKD_SEEDS=1 LOCKD_TRACE=2000 go test ./raft/rafttest -run '^TestSim$' -v", seed)
}

// The same seed must produce the same run, so that failures can be replayed.
func TestSimIsDeterministic(t *testing.T) {
	first := envUint(t, "LOCKD_SEED", 1)
	hashes := map[uint64]uint64{}
	for seed := first; seed < first+6; seed++ {
		swarm := rafttest.NewSwarm(seed)
		swarm.Duration /= 4
		a, b := rafttest.Run(swarm), rafttest.Run(swarm)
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
	kind := 0
	if r.Swarm.WAL {
		kind = 1
	}
	s.Add(r.Coverage)
	s.seeds++
	s.steps[kind] += r.Steps
	s.wallTime[kind] += elapsed
	s.virtualTime += r.Time
	s.succeeded += r.Answered
}

func (s *totals) String() string {
	text := fmt.Sprintf("%d seeds, %v of virtual time, %d successful requests\n",
		s.seeds, s.virtualTime.Round(time.Second), s.succeeded)
	for kind, name := range []string{"without WAL", "with WAL"} {
		if s.steps[kind] > 0 {
			text += fmt.Sprintf("%s: %d events, %.0f events/s per core\n",
				name, s.steps[kind], float64(s.steps[kind])/s.wallTime[kind].Seconds())
		}
	}
	return text + s.Coverage.String()
}
