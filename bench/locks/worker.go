package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// childEnv is set in the environment of a worker process, which runs the clients. The worker reads
// a job from standard input and writes its stats to standard output, both as JSON. The workloads of
// the breadth benchmark then read one step per line, and write the stats of each. Closing standard
// input signals the worker to stop. The programs in the directory scripts are workers too.
const childEnv = "LOCKD_BENCH_CLIENTS"

// job describes the workload that a worker process runs.
type job struct {
	System     string
	Command    []string `json:"-"` // the worker's executable and its arguments
	Round      int      `json:"-"` // counted from 1
	Workload   string   // key in workloads
	Endpoints  []string
	Pprof      []string // pprof addresses of the nodes
	ServerPIDs []int    // PIDs of the nodes and the gateway
	Clients    int      // number of sessions, each with its own connection
	Goroutines int      // number of closed loops per session; 0 means 1
	Locks      int      // total number of locks for the hold and probe workloads
	ThenHold   bool     // the idle workload measures a second window with one lock per session
	ValueSize  int      // size of each lock's value in bytes
	TTL        time.Duration
	Warmup     time.Duration
	Window     time.Duration   // length of the measurement window
	MinPairs   int             // see scale.MinPairs
	Schedule   arrivalSchedule // arrivals of the spike workload
	Profile    profile
	Isolate    bool // run each process in its own scheduling group

	Interface string          // name of the interface that the breadth workload uses
	Fixture   fixture         // state that the breadth workload finds in the cluster
	Traced    bool            // the breadth workload records spans
	Spans     json.RawMessage // stats.Spans of a worker with tracing, for the operation "replayed"
	OverHTTP  bool            // the sessions use the system's HTTP API at Endpoints

	steps <-chan step // further input of a worker; closed at the end of the input
}

// stats holds a worker's measurements. Each workload sets only the relevant fields. CPU times and
// counts cover the measurement window.
type stats struct {
	Window          time.Duration // actual length of the window
	ServerCPU       time.Duration
	ClientCPU       time.Duration
	ChildCPU        time.Duration // CPU time of the worker's child processes
	OtherCPU        time.Duration // CPU time of all other processes
	ContextSwitches int64         // context switches in the servers
	P50, P99        time.Duration // latency of an acquire-release pair
	Grants          []uint64      // grants per closed loop
	Attempts        []attempt
	Timeline        timeline
	Holding         *stats          // second window of the idle workload
	Spans           json.RawMessage // spans of one pair, in a format of the worker's own
	LostSessions    int
	HeldLocks       int
	RSS             []int64 // each server's RSS with the locks held, in bytes
	RSSGrowth       []int64 // increase in each server's RSS, in bytes
	PeakRSSGrowth   []int64 // increase in each server's peak RSS, in bytes
}

// attempt records one attempt to acquire a lock. It uses wall-clock times, because they are
// compared with times from another process.
type attempt struct {
	Start, GrantedAt time.Time
	Error            string // empty on success
}

// workload is the function that a worker runs. It calls ready once, when its clients have started.
// A workload without a fixed duration runs until stop is closed.
type workload func(ctx context.Context, j job, ready func(stats) error, stop <-chan struct{}) (stats, error)

var workloads = map[string]workload{
	"pairs":     runPairs,
	"light":     runLight,
	"queue":     runQueue,
	"names":     runNames,
	"idle":      runIdle,
	"hold":      runHold,
	"holders":   runHolders,
	"waiters":   runWaiters,
	"open-loop": runOpenLoop,
	"probe":     runProbe,
	"spike":     runSpike,
	"breadth":   runBreadth,
}

// worker is a running process that hosts clients.
type worker struct {
	process *rig.Process
	in      io.WriteCloser
	out     io.Closer
	stats   *json.Decoder // reads from out
}

// startWorker starts a worker process and waits until it is ready. It returns the worker and its
// initial stats.
func startWorker(ctx context.Context, j job) (_ *worker, initial stats, err error) {
	cmd := exec.CommandContext(ctx, j.Command[0], j.Command[1:]...)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, initial, err
	}
	// StdoutPipe discards unread output when the worker exits. With a writer that is not a file,
	// unread output blocks Wait.
	out, outWrite, err := os.Pipe()
	if err != nil {
		return nil, initial, err
	}
	cmd.Stdout = outWrite
	p, err := rig.Launch(cmd, j.Isolate)
	_ = outWrite.Close() // the worker has its own copy
	if err != nil {
		return nil, initial, errors.Join(err, out.Close())
	}
	w := &worker{p, in, out, json.NewDecoder(out)}
	if err := json.NewEncoder(in).Encode(j); err != nil {
		return nil, initial, errors.Join(err, w.kill())
	}
	if initial, err = w.next(); err != nil {
		return nil, initial, err
	}
	return w, initial, nil
}

// next waits for the worker's next stats and returns them. It kills the worker if that fails.
func (w *worker) next() (st stats, err error) {
	if err := w.stats.Decode(&st); err != nil {
		return st, fmt.Errorf("worker: %w", errors.Join(err, w.kill(), w.process.CheckAlive()))
	}
	return st, nil
}

// run sends a step to the worker and returns its stats.
func (w *worker) run(s step) (stats, error) {
	if err := json.NewEncoder(w.in).Encode(s); err != nil {
		return stats{}, errors.Join(err, w.kill(), w.process.CheckAlive())
	}
	return w.next()
}

// finish signals the worker to stop and returns its final stats.
func (w *worker) finish() (stats, error) {
	err := w.in.Close()
	st, e := w.next()
	return st, errors.Join(err, e)
}

// kill terminates the worker immediately.
func (w *worker) kill() error {
	err := w.process.Kill()
	_ = w.out.Close() // fails only if kill was called before
	return err
}

// runJob runs a job to completion in a new worker.
func runJob(ctx context.Context, j job) (stats, error) {
	w, _, err := startWorker(ctx, j)
	if err != nil {
		return stats{}, err
	}
	st, err := w.next()
	return st, errors.Join(err, w.kill())
}

// workerMain is the entry point of a worker process.
func workerMain(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	input := json.NewDecoder(in)
	var j job
	if err := input.Decode(&j); err != nil {
		return fmt.Errorf("decode job: %w", err)
	}
	stop, steps := make(chan struct{}), make(chan step)
	j.steps = steps
	go func() {
		defer close(stop)
		defer close(steps)
		for {
			var s step
			if input.Decode(&s) != nil {
				return // stop on EOF or any error
			}
			steps <- s
		}
	}()
	run, ok := workloads[j.Workload]
	if !ok {
		return fmt.Errorf("unknown workload %q", j.Workload)
	}
	output := json.NewEncoder(out)
	st, err := run(ctx, j, func(st stats) error { return output.Encode(st) }, stop)
	if err != nil {
		return fmt.Errorf("%s: %w", j.Workload, err)
	}
	return output.Encode(st)
}
