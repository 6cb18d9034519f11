package seeds

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
)

// EnvInt returns the positive integer in an environment variable, or fallback if the variable is
// empty. Any other value fails the test.
func EnvInt(t testing.TB, variable string, fallback int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("invalid %s=%q: want a positive integer", variable, text)
	}
	return n
}

// First returns the first seed.
func First(t testing.TB) uint64 {
	t.Helper()
	return uint64(EnvInt(t, "LOCKD_SEED", 1))
}

// Count returns the number of seeds. The default is short if [tier.Short] is true, and long
// otherwise.
func Count(t testing.TB, long, short int) int {
	t.Helper()
	if tier.Short() {
		return EnvInt(t, "LOCKD_SEEDS", short)
	}
	return EnvInt(t, "LOCKD_SEEDS", long)
}

// Run calls f in a subtest for each of count consecutive seeds, and returns when all subtests have
// ended. A failed subtest logs the command that replays it.
//
// The seeds start in ascending order, and GOMAXPROCS of them run concurrently. f must not call
// t.Parallel.
func Run(t *testing.T, count int, f func(t *testing.T, seed uint64)) {
	t.Helper()
	test, first := t.Name(), First(t)
	maxFailures := int64(EnvInt(t, "LOCKD_FAILURES", 1))
	var started, failures atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for failures.Load() < maxFailures {
				i := started.Add(1) - 1
				if i >= int64(count) {
					return
				}
				seed := first + uint64(i)
				passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
					t.Cleanup(func() { logReplay(t, test, seed) })
					f(t, seed)
				})
				if !passed {
					failures.Add(1)
				}
			}
		})
	}
	workers.Wait()
}

func logReplay(t *testing.T, test string, seed uint64) {
	if t.Failed() {
		dir, _ := os.Getwd() // go test runs a test in the directory of its package
		t.Logf("replay: LOCKD_SEED=%d LOCKD_SEEDS=1 go test -C %s -count=1 -run '^%s$/^seed=%d$'",
			seed, dir, test, seed)
	}
}
