package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// testTimeout stops a test that hangs. A hang does not count as catching the mutant.
const testTimeout = 15 * time.Minute

// An outcome is the result of one test run.
type outcome string

const (
	caught         outcome = "caught"    // the test failed
	survived       outcome = "SURVIVED"  // the test passed
	buildFailed    outcome = "NO BUILD"  // the mutant does not compile
	hung           outcome = "HUNG"      // the test timed out
	noTestMatched  outcome = "NO TEST"   // the command matches no test
	baselineFailed outcome = "NOT CLEAN" // the test fails without the mutant
)

// A runner runs the mutants of a repository.
type runner struct {
	root string
	jobs int

	mu  sync.Mutex // guards out
	out io.Writer
}

type result struct {
	outcome outcome
	elapsed time.Duration
	output  string // output of go test
}

// run tests each mutant and prints its outcome. It returns an error unless all mutants are caught.
func (r *runner) run(ctx context.Context, mutants []mutant) (err error) {
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return fmt.Errorf("create temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := r.checkBaseline(ctx, mutants); err != nil {
		return err
	}
	results := make([]result, len(mutants))
	r.parallel(len(mutants), func(i int) {
		results[i] = r.testMutant(ctx, dir, i, mutants[i])
		r.print(mutants[i], results[i])
	})
	if err := context.Cause(ctx); err != nil {
		return err
	}
	uncaught := 0
	for _, res := range results {
		if res.outcome != caught {
			uncaught++
		}
	}
	r.printf("%d mutants, %d caught\n", len(mutants), len(mutants)-uncaught)
	if uncaught > 0 {
		return fmt.Errorf("%d of %d mutants were not caught", uncaught, len(mutants))
	}
	return nil
}

// parallel calls f for 0 to n-1, with at most r.jobs concurrent calls.
func (r *runner) parallel(n int, f func(i int)) {
	work := make(chan int)
	var group sync.WaitGroup
	for range r.jobs {
		group.Go(func() {
			for i := range work {
				f(i)
			}
		})
	}
	for i := range n {
		work <- i
	}
	close(work)
	group.Wait()
}

// checkBaseline runs every distinct test once without a mutant, because a test that always fails
// proves nothing. It runs randomized tests with only one seed, because the regular test suite
// already runs them with more.
func (r *runner) checkBaseline(ctx context.Context, mutants []mutant) error {
	var distinctTests []mutant
	for _, m := range mutants {
		if !slices.ContainsFunc(distinctTests, func(other mutant) bool { return slices.Equal(other.test, m.test) }) {
			m.seeds = min(m.seeds, 1)
			distinctTests = append(distinctTests, m)
		}
	}
	errs := make([]error, len(distinctTests))
	r.parallel(len(distinctTests), func(i int) {
		m, start := distinctTests[i], time.Now()
		got, output := r.runTest(ctx, m, "")
		if got == survived { // the test passed
			r.printf("%-10s %6.1fs  %s\n", "clean", time.Since(start).Seconds(), strings.Join(m.test, " "))
			return
		}
		if got != noTestMatched {
			got = baselineFailed
		}
		r.print(m, result{got, time.Since(start), output})
		errs[i] = fmt.Errorf("%s: mutant %s: test fails without the mutant", m.position, m.name)
	})
	return errors.Join(errs...)
}

// printf writes to the output. It is safe for concurrent use.
func (r *runner) printf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, format, args...)
}

// testMutant runs the test of one mutant with the mutant in place.
func (r *runner) testMutant(ctx context.Context, dir string, i int, m mutant) result {
	start := time.Now()
	overlay, err := r.writeOverlay(dir, i, m)
	if err != nil {
		return result{buildFailed, 0, err.Error()}
	}
	got, output := r.runTest(ctx, m, overlay)
	return result{got, time.Since(start), output}
}

// writeOverlay writes the mutated file and a go build overlay for it, and returns the overlay's
// path.
func (r *runner) writeOverlay(dir string, i int, m mutant) (string, error) {
	text, err := m.apply(r.root)
	if err != nil {
		return "", err
	}
	original, err := filepath.Abs(filepath.Join(r.root, filepath.FromSlash(m.file)))
	if err != nil {
		return "", err
	}
	mutated := filepath.Join(dir, strconv.Itoa(i)+".go")
	if err := os.WriteFile(mutated, []byte(text), 0o600); err != nil {
		return "", err
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: mutated}})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, strconv.Itoa(i)+".json")
	return name, os.WriteFile(name, overlay, 0o600)
}

func (r *runner) runTest(ctx context.Context, m mutant, overlay string) (outcome, string) {
	args := []string{"test", "-count=1", "-failfast", "-vet=off", "-timeout=" + testTimeout.String()}
	cmd := exec.CommandContext(ctx, "go", append(args, m.test[2:]...)...)
	cmd.Dir = r.root
	// Property tests would otherwise store each failure in the source tree, and replay it later.
	cmd.Env = append(os.Environ(), "RAPID_NOFAILFILE=true")
	if overlay != "" { // Unlike a flag, GOFLAGS also applies to the programs that the test builds.
		cmd.Env = append(cmd.Env, "GOFLAGS="+strings.TrimSpace(os.Getenv("GOFLAGS")+" -overlay="+overlay))
	}
	if m.seeds > 0 {
		cmd.Env = append(cmd.Env, "LOCKD_SEEDS="+strconv.Itoa(m.seeds))
	}
	cmd.WaitDelay = 10 * time.Second
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	return classify(cmd.Run(), output.String()), output.String()
}

var (
	timeoutPattern      = regexp.MustCompile(`(?m)^panic: test timed out after`)
	buildFailurePattern = regexp.MustCompile(`(?m)^FAIL\s.*\[(build|setup) failed\]$`)
	noTestPattern       = regexp.MustCompile(`(?m)\[(no tests to run|no test files)\]$`)
	testFailurePattern  = regexp.MustCompile(`(?m)^(--- FAIL|panic:|fatal error:|FAIL\s)`)
)

// classify derives the outcome from the result of go test. The order of the cases matters, because
// the output for several packages can match several patterns.
func classify(err error, output string) outcome {
	_, ran := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil && noTestPattern.MatchString(output):
		return noTestMatched
	case err == nil:
		return survived
	case !ran || buildFailurePattern.MatchString(output) || !testFailurePattern.MatchString(output):
		return buildFailed
	case timeoutPattern.MatchString(output):
		return hung
	default:
		return caught
	}
}

// print writes the outcome of a mutant. If the test did not run properly, it adds the
// test's output.
func (r *runner) print(m mutant, res result) {
	line := fmt.Sprintf("%-10s %6.1fs  %-36s %s", res.outcome, res.elapsed.Seconds(), m.name, m.position)
	if res.outcome == caught || res.outcome == survived {
		r.printf("%s\n", line)
		return
	}
	r.printf("%s\n%s\n", line, strings.TrimSpace(res.output))
}
