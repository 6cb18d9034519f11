// Watch maintains a table of running jobs and their workers without polling. It receives the
// current state first, and then every change.
//
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/watch -prefix jobs/
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/client/go"
)

func main() {
	prefix := flag.String("prefix", "jobs/", "prefix of the lock names to watch")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *prefix, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "watch:", err)
		os.Exit(1)
	}
}

// run prints each job that starts or finishes, and the number of running jobs, until ctx is
// canceled.
func run(ctx context.Context, prefix string, out io.Writer) error {
	c, err := client.NewFromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()

	workers := map[string]string{} // holder identity by lock name
	synced := false                // whether workers is complete
	for e, err := range c.Watch(ctx, prefix, client.Prefix(), client.Current()) {
		if ctx.Err() != nil {
			return nil // interrupted
		}
		if err != nil {
			return err
		}
		switch e.Kind {
		// The full state follows. This happens at the start, and after the watcher has fallen too
		// far behind.
		case client.EventResync:
			clear(workers)
			synced = false
		case client.EventCurrent:
			synced = true
			fmt.Fprintf(out, "%d jobs running\n", len(workers))
			continue
		case client.EventGranted:
			workers[e.Name] = e.Identity
		case client.EventEnded:
			delete(workers, e.Name)
		default: // ignore events about waiters
			continue
		}
		if synced {
			fmt.Fprintf(out, "%s %s: %s; %d jobs running\n", e.Name, e.Kind, e.Identity, len(workers))
		}
	}
	return nil
}
