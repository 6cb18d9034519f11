// Handover upgrades a running worker to a new version without a gap or an overlap in its work.
//
// Start it twice. The new version warms up while the old one is still working, and takes over the
// lock when it is ready.
//
//	go run ./examples/handover -release 1 &
//	go run ./examples/handover -release 2
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockd/lockd/client/go"
)

func main() {
	version := flag.Int("release", 1, "version number of this worker; a higher version takes over from a lower one")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *version, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "handover:", err)
		os.Exit(1)
	}
}

// handoverTimeout is how long the old version waits for the new one to be ready.
const handoverTimeout = time.Minute

// run works until a higher version takes over or ctx is canceled.
func run(ctx context.Context, version int, out io.Writer) error {
	config, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	config.Identity = fmt.Sprint("release ", version)
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()

	l, err := c.Lock(ctx, "worker", client.Priority(version), client.Prepare(func(context.Context) {
		fmt.Fprintf(out, "release %d is preparing to take over\n", version)
	}))
	if err != nil {
		return err
	}
	defer func() { _ = l.Unlock(ctx) }() // also after a failed handover
	fmt.Fprintf(out, "release %d is working with token %d\n", version, l.Token())

	for ctx.Err() == nil && l.Err() == nil {
		info, err := c.Get(ctx, "worker", client.Limit(1))
		if err == nil && len(info.Waiters) > 0 && info.Waiters[0].Priority > version {
			fmt.Fprintf(out, "release %d is handing over to %s\n", version, info.Waiters[0].Identity)
			return l.HandOver(ctx, info.Waiters[0], handoverTimeout)
		}
		work(l.Context())
	}
	return l.Unlock(context.WithoutCancel(ctx))
}

// work does one unit of work. It returns early if ctx, the lock's context, is canceled.
func work(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(100 * time.Millisecond):
	}
}
