package nemesis

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/clockskew"
)

const (
	// finalLockTimeout is the time in which every client must acquire one more lock after all
	// faults are healed.
	finalLockTimeout = 30 * time.Second
	// closeTimeout is the time in which a client must close its session after that final lock.
	closeTimeout = 15 * time.Second
)

// workerConfig is the configuration that is passed to a worker process.
type workerConfig struct {
	Name      string
	History   string   // path of the history file
	Endpoints []string // client addresses of the nodes
	Register  string   // address of the register server
	Clients   int
	Members   int // members of the pool, each with a client of its own
	Group     int // workers in the same group use the same lock names
	Seed      uint64
	Start     int64         // start of the scenario, from checker.Now
	TTL       time.Duration // session TTL
	Epoch     time.Duration // interval at which clients switch to new lock names
	OnlyJob   string        // the only job to run; empty runs the regular mix
	ThinkTime time.Duration // delay between a counter's read and write
	// MaxHold is the maximum hold time of the "longhold" job.
	MaxHold time.Duration
	// SkipLockCheck makes clients always write to the register without checking that they still
	// hold the lock. By default they skip the check half of the time.
	SkipLockCheck bool
}

// worker is a process that runs several clients.
type worker struct {
	config   workerConfig
	recorder *checker.Recorder
	draining atomic.Bool
	isCalm   atomic.Bool // see calmCommand
	shards   shardTracker

	// clockMu is locked for writing while the clocks change, and for reading while a validity
	// deadline is recorded.
	clockMu sync.RWMutex
	holds   sync.Map // set of the current *hold values
}

// runWorker runs the clients until it reads a line other than calmCommand from in. It prints
// "ready" at the start and "done" after a clean finish. The process exits when in is closed, so
// that workers do not outlive a crashed test.
func runWorker(ctx context.Context, text string, in io.Reader, out io.Writer) error {
	var config workerConfig
	if err := json.Unmarshal([]byte(text), &config); err != nil {
		return err
	}
	file, err := os.OpenFile(config.History, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	w := &worker{config: config, recorder: checker.NewRecorder(file, config.Name)}
	w.shards.members = map[runningShard]int{}
	go w.serveClock()
	if _, err := fmt.Fprintln(out, "ready"); err != nil {
		return err
	}
	go w.watchStdin(in)
	if err := errors.Join(w.run(ctx, out), w.recorder.Err(), file.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "done")
	return err
}

// watchStdin follows the commands of the test, and exits the process at EOF.
func (w *worker) watchStdin(in io.Reader) {
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		w.isCalm.Store(true)
		w.draining.Store(lines.Text() != calmCommand)
	}
	os.Exit(1) //nolint:forbidigo // the test process has exited
}

func (w *worker) run(ctx context.Context, out io.Writer) error {
	errs := make([]error, w.config.Clients)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			if err := w.runClient(ctx, i); err != nil {
				errs[i] = fmt.Errorf("client %d: %w", i, err)
			}
		})
	}
	err := w.runMembers(ctx, out)
	wg.Wait()
	return errors.Join(err, errors.Join(errs...))
}

// runClient runs jobs until the test asks the worker to finish. It then acquires one more lock and
// closes its session.
func (w *worker) runClient(ctx context.Context, i int) error {
	return w.withClient(ctx, fmt.Sprint(i), func(c *client.Client) error {
		a := &actor{
			worker: w, client: c, register: registerClient{address: w.config.Register},
			rng: rand.New(rand.NewPCG(w.config.Seed, uint64(i))),
		}
		defer a.register.close()
		for ctx.Err() == nil && !w.draining.Load() {
			a.step(ctx)
		}
		return a.acquireFinalLock(ctx)
	})
}

// withClient calls f with a new client whose traffic is recorded, and then closes that client.
func (w *worker) withClient(ctx context.Context, name string, f func(*client.Client) error) (err error) {
	c, err := client.New(client.Config{
		Endpoints: w.config.Endpoints, TTL: w.config.TTL, Identity: w.config.Name + "/" + name,
		Dial: w.recorder.Dial(func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}),
	})
	if err != nil {
		return err
	}
	defer func() {
		closeCtx, cancel := context.WithTimeout(ctx, closeTimeout)
		defer cancel()
		if closeErr := c.Close(closeCtx); closeErr != nil {
			err = errors.Join(err, fmt.Errorf("close: %w", closeErr))
		}
	}()
	return f(c)
}

// serveClock lets the test skew this process's clocks. Before a monotonic jump it records every
// hold as lost, because the validity deadlines that were recorded earlier no longer apply.
func (w *worker) serveClock() {
	_ = serveClock(func(c clockskew.Clock) {
		w.clockMu.Lock()
		defer w.clockMu.Unlock()
		if c.Jump != 0 {
			w.holds.Range(func(key, _ any) bool {
				if h, ok := key.(*hold); ok {
					w.recorder.Note(h.operation(checker.Lost))
				}
				return true
			})
		}
		clockskew.Set(c)
	})
}

// If the environment variable clockEnv is set, the process accepts clock changes on descriptor
// clockFD.
const (
	clockEnv = "LOCKD_TEST_CLOCK"
	clockFD  = 3
)

// serveClock applies clock changes from clockFD until it is closed.
func serveClock(set func(clockskew.Clock)) error {
	if os.Getenv(clockEnv) == "" {
		return nil
	}
	file := os.NewFile(clockFD, "clock")
	return clockskew.Serve(file, file, set)
}
