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
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// childEnv is set in the environment of a child process that runs one measurement. The child reads
// a spec from standard input and writes a result to standard output, both as JSON.
const childEnv = "LOCKD_BENCH_CHILD"

// plan holds the parameters of a comparison.
type plan struct {
	systems   []system
	proposers []int
	rounds    int
	warmup    time.Duration
	window    time.Duration
	// idleTimeout is the maximum time to wait for an idle machine before each measurement.
	idleTimeout time.Duration
	dir         string
	profileDir  string
	profileKind string
}

// measurement is the result for one system and proposer count in one round.
type measurement struct {
	Round     int
	System    string
	Proposers int
	Tries     int // number of attempts, including retries
	result
}

// run performs all measurements, interleaving the systems, and writes progress to w.
func (p plan) run(ctx context.Context, w io.Writer) ([]measurement, error) {
	var all []measurement
	for round := range p.rounds {
		for _, n := range p.proposers {
			for k := range p.systems {
				s := p.systems[(k+round)%len(p.systems)]
				m, err := p.measure(ctx, round, s, n)
				if err != nil {
					return all, fmt.Errorf("round %d, %s with %d proposers: %w", round+1, s.name, n, err)
				}
				fmt.Fprintf(w, "round %d %-16s %5d proposers %8.0f/s p50 %7.3f ms p99 %7.3f ms "+
					"%6.2f CPU s/100k background %.1f CPUs\n",
					round+1, s.name, n, m.Rate(), millis(m.P50), millis(m.P99), m.CPUPer100k(), m.BackgroundCPUs)
				all = append(all, m)
			}
		}
	}
	return all, nil
}

// measure attempts a measurement up to three times, because load on a shared machine can cause a
// cluster to lose its leader.
func (p plan) measure(ctx context.Context, round int, s system, proposers int) (measurement, error) {
	const maxAttempts = 3
	var errs []error
	for attempt := range maxAttempts {
		out, err := p.spawn(ctx, round, s, proposers)
		if err == nil {
			return measurement{round + 1, s.name, proposers, attempt + 1, out}, nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return measurement{}, errors.Join(errs...)
}

// spawn runs one measurement in a child process, using a temporary data directory.
func (p plan) spawn(ctx context.Context, round int, s system, proposers int) (out result, err error) {
	dir, err := os.MkdirTemp(p.dir, "lockd-bench-")
	if err != nil {
		return result{}, err
	}
	defer func() {
		err = errors.Join(err, os.RemoveAll(dir))
		syscall.Sync() // flush pending writes so that they do not slow the next system
	}()
	if err := rig.CheckOnDisk(dir); err != nil {
		return result{}, err
	}
	job := spec{System: s.name, Proposers: proposers, Warmup: p.warmup, Window: p.window, Dir: dir}
	if p.profileDir != "" && s.name == systems[0].name {
		file := fmt.Sprintf("%s-%d-%d.%s", s.name, proposers, round+1, p.profileKind)
		job.Profile = profile{p.profileKind, filepath.Join(p.profileDir, file)}
	}
	input, err := json.Marshal(job)
	if err != nil {
		return result{}, err
	}
	if err := rig.WaitIdle(ctx, p.idleTimeout); err != nil {
		return result{}, err
	}
	return runChild(ctx, input, p.warmup+p.window+time.Minute)
}

func runChild(ctx context.Context, input []byte, timeout time.Duration) (out result, err error) {
	executable, err := os.Executable()
	if err != nil {
		return result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, executable)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	cmd.Stdin = bytes.NewReader(input)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		const maxStderr = 4 << 10
		output := stderr.Bytes()
		return result{}, fmt.Errorf("%w: %s", err, bytes.TrimSpace(output[max(0, len(output)-maxStderr):]))
	}
	err = json.Unmarshal(stdout.Bytes(), &out)
	return out, err
}

// childMain runs in the child process. It reads a spec from in and writes the result to out.
func childMain(ctx context.Context, in io.Reader, out io.Writer) error {
	var s spec
	if err := json.NewDecoder(in).Decode(&s); err != nil {
		return fmt.Errorf("decode spec: %w", err)
	}
	res, err := measure(ctx, s)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(res)
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
