// Watch keeps a table of who works on which job, without asking again and again: it is told the state first, and then every change.
//
//	go run ./examples/watch -endpoints 127.0.0.1:7400 -prefix jobs/
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/lockd/lockd/client/go"
)

func main() {
	endpoints := flag.String("endpoints", "127.0.0.1:7400", "client addresses of the cluster, separated by commas")
	prefix := flag.String("prefix", "jobs/", "what the names of the locks begin with")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, strings.Split(*endpoints, ","), *prefix, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "watch:", err)
		os.Exit(1)
	}
}

// run prints how many jobs are being worked on, and who has begun or ended one, until ctx ends.
func run(ctx context.Context, endpoints []string, prefix string, out io.Writer) error {
	c, err := client.New(client.Config{Endpoints: endpoints})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()

	workers := map[string]string{} // by job
	known := false                 // all of them
	for e, err := range c.Watch(ctx, prefix, client.Prefix(), client.Current()) {
		if ctx.Err() != nil {
			return nil // asked to stop
		}
		if err != nil {
			return err
		}
		switch e.Kind {
		case client.EventResync: // what follows is the state: at the beginning, and when so much was missed that nobody knows it any more
			clear(workers)
			known = false
		case client.EventCurrent:
			known = true
			fmt.Fprintf(out, "%d jobs at work\n", len(workers))
			continue
		case client.EventGranted:
			workers[e.Name] = e.Identity
		case client.EventEnded:
			delete(workers, e.Name)
		default: // who waits is of no interest here
			continue
		}
		if known {
			fmt.Fprintf(out, "%s %s: %s; %d jobs at work\n", e.Name, e.Kind, e.Identity, len(workers))
		}
	}
	return nil
}
