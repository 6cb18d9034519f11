package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

const maxBenchClients = 10_000

// Bench returns the command "lockd bench".
func Bench(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "bench",
		Category:  command.GroupCluster,
		Usage:     "Benchmark lock acquisition and release",
		UsageText: "lockd bench [flags]",
		Description: `Each client opens its own connection and session, and acquires and releases a
lock in a loop. By default each client uses a separate lock. With --lock, all
clients contend for the same one.

Examples:
lockd bench --clients 64 --time 30s
lockd bench --clients 16 --lock hot      # one contended lock`,
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "clients", Value: 16, Usage: "Run `N` concurrent clients"},
			&cli.DurationFlag{Name: "time", Value: 10 * time.Second, Usage: "Run the benchmark for `DURATION`"},
			&cli.StringFlag{
				Name:        "lock",
				Usage:       "Contend for the single lock `NAME`",
				DefaultText: "one lock per client",
			},
		},
		Action: p.Action(runBench),
	}
}

// benchResult is the JSON output of "lockd bench". A pair is one acquire and one release.
type benchResult struct {
	Clients       int     `json:"clients"`
	ElapsedMillis int64   `json:"took_ms"`
	Pairs         uint64  `json:"pairs"`
	Rate          float64 `json:"pairs_per_second"`
	Errors        int     `json:"errors"`
	P50           float64 `json:"p50_ms"`
	P90           float64 `json:"p90_ms"`
	P99           float64 `json:"p99_ms"`
	P999          float64 `json:"p999_ms"`
	Max           float64 `json:"max_ms"`
}

// benchRun accumulates the measurements of all clients.
type benchRun struct {
	pairs atomic.Uint64

	mu        sync.Mutex // guards the fields below
	latencies histogram
	errs      []error
}

func runBench(ctx context.Context, c *command.Context) error {
	if _, err := c.Args(); err != nil {
		return err
	}
	n, duration := c.Flags.Int("clients"), c.Flags.Duration("time")
	if n < 1 || n > maxBenchClients {
		return c.UsageErrorf("invalid --clients %d: must be between 1 and %d", n, maxBenchClients)
	}
	if duration <= 0 {
		return c.UsageErrorf("invalid --time %v: must be positive", duration)
	}
	names, runID := make([]string, n), rand.Uint64()
	for i := range names {
		names[i] = cmp.Or(c.Flags.String("lock"), fmt.Sprintf("bench/%d/%d", runID, i))
	}
	clients, err := benchClients(ctx, c, names)
	defer func() {
		var wg sync.WaitGroup
		for _, cl := range clients {
			wg.Go(func() { _ = c.Disconnect(ctx, cl) })
		}
		wg.Wait()
	}()
	if err != nil {
		return err
	}
	r := new(benchRun)
	start := time.Now()
	r.run(ctx, c, clients, names, duration)
	return printBench(c, r, n, time.Since(start))
}

// benchClients returns one client per lock name. It opens their sessions in advance, so that the
// benchmark measures only lock operations.
func benchClients(ctx context.Context, c *command.Context, names []string) ([]*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	clients, errs := make([]*client.Client, 0, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		cl, err := c.Connect()
		if err != nil {
			return clients, err
		}
		clients = append(clients, cl)
		wg.Go(func() {
			l, err := cl.TryLock(ctx, name)
			if err == nil {
				err = l.Unlock(ctx)
			}
			// ErrNotAcquired is not a failure, because with --lock all clients try the same lock.
			if !errors.Is(err, client.ErrNotAcquired) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return clients, err
		}
	}
	return clients, nil
}

// run runs the clients until duration has passed or ctx is done.
func (r *benchRun) run(
	ctx context.Context,
	c *command.Context,
	clients []*client.Client,
	names []string,
	duration time.Duration,
) {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	bar := c.NewProgress("measuring")
	defer bar.Clear()
	var wg sync.WaitGroup
	for i, cl := range clients {
		wg.Go(func() { r.runClient(ctx, cl, names[i]) })
	}
	start := time.Now()
	tick := time.NewTicker(output.ProgressInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
			elapsed := time.Since(start)
			bar.Update(elapsed.Seconds()/duration.Seconds(),
				fmt.Sprintf("%.0f pairs/s", float64(r.pairs.Load())/elapsed.Seconds()))
		case <-ctx.Done():
		}
	}
	wg.Wait()
}

// runClient acquires and releases a lock in a loop. It stops at the first error.
func (r *benchRun) runClient(ctx context.Context, cl *client.Client, name string) {
	var latencies histogram
	var err error
	for err == nil && ctx.Err() == nil {
		start := time.Now()
		if err = lockAndUnlock(ctx, cl, name); err == nil {
			latencies.add(time.Since(start))
			r.pairs.Add(1)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latencies.merge(&latencies)
	if err != nil && ctx.Err() == nil { // ignore errors caused by the end of the benchmark
		r.errs = append(r.errs, err)
	}
}

// lockAndUnlock acquires the named lock and releases it.
func lockAndUnlock(ctx context.Context, cl *client.Client, name string) error {
	l, err := cl.Lock(ctx, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), command.CloseTimeout)
	defer cancel()
	return l.Unlock(ctx)
}

func printBench(c *command.Context, r *benchRun, clients int, elapsed time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	pairs := r.pairs.Load()
	result := benchResult{
		Clients:       clients,
		ElapsedMillis: apitypes.Milliseconds(elapsed),
		Pairs:         pairs,
		Rate:          math.Round(float64(pairs) / elapsed.Seconds()),
		Errors:        len(r.errs),
		P50:           r.latencies.quantile(0.5),
		P90:           r.latencies.quantile(0.9),
		P99:           r.latencies.quantile(0.99),
		P999:          r.latencies.quantile(0.999),
		Max:           r.latencies.quantile(1),
	}
	var err error
	if c.JSON {
		err = c.PrintJSON(result)
	} else {
		const format = "clients  %d\npairs    %d in %s\nrate     %.0f pairs/s\n" +
			"latency  p50 %.2f ms, p90 %.2f ms, p99 %.2f ms, p99.9 %.2f ms, max %.2f ms\n"
		_, err = fmt.Fprintf(c.Stdout, format, clients, pairs, textvalue.ApproxDuration(elapsed), result.Rate,
			result.P50, result.P90, result.P99, result.P999, result.Max)
	}
	if err == nil && len(r.errs) > 0 {
		return fmt.Errorf("%s; first error: %w",
			output.Plural(len(r.errs), "client failed", "clients failed"), r.errs[0])
	}
	return err
}

// histogram counts durations from 1 µs to over an hour. Each bucket is 1% wider than the previous
// one.
type histogram [2300]uint64

const bucketGrowth = 1.01

func (h *histogram) add(d time.Duration) {
	us := max(float64(d)/float64(time.Microsecond), 1)
	h[min(int(math.Log(us)/math.Log(bucketGrowth)), len(h)-1)]++
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other {
		h[i] += n
	}
}

// quantile returns the upper bound of the bucket that contains quantile q, in milliseconds. It
// returns 0 for an empty histogram.
func (h *histogram) quantile(q float64) float64 {
	var total, cumulativeCount uint64
	for _, n := range h {
		total += n
	}
	for i, n := range h {
		cumulativeCount += n
		if n > 0 && float64(cumulativeCount) >= q*float64(total) {
			return math.Round(math.Pow(bucketGrowth, float64(i+1))) / 1000
		}
	}
	return 0
}
