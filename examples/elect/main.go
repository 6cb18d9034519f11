// Elect uses leader election to keep one replica active. Start it several times, then kill the
// leader.
//
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/elect -name worker-a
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
	"time"

	"github.com/lockd/lockd/client/go"
)

func main() {
	endpoints := flag.String("endpoints", "", "comma-separated addresses, instead of LOCKD_ENDPOINTS")
	name := flag.String("name", "worker", "name of this replica")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *endpoints, *name, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "elect:", err)
		os.Exit(1)
	}
}

// run campaigns until ctx is canceled. The replica works while it is the leader. If it loses
// leadership, it stops working immediately and campaigns again.
func run(ctx context.Context, endpoints, name string, out io.Writer) error {
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	if endpoints != "" {
		cfg.Endpoints = strings.Split(endpoints, ",")
	}
	cfg.Identity = name
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()

	err = c.RunElection(ctx, "scheduler", client.Callbacks{
		Lead: func(ctx context.Context, l *client.Leadership) error {
			fmt.Fprintf(out, "%s is the leader, token %d\n", name, l.Token())
			if err := l.Proclaim(ctx, []byte(name+".example.org:8080")); err != nil {
				return err
			}
			work(ctx, l.Token())
			return context.Cause(ctx)
		},
		Lost: func(cause error) { fmt.Fprintf(out, "%s lost leadership: %v\n", name, cause) },
	})
	if ctx.Err() != nil {
		return nil // interrupted; RunElection has resigned
	}
	return err
}

// work is a placeholder for your scheduler. It must return when ctx is canceled, because another
// replica may then become the leader.
func work(ctx context.Context, token uint64) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			fmt.Println("scheduling with token", token)
		case <-ctx.Done():
			return
		}
	}
}
