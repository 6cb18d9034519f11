// Quickstart acquires one lock. It needs a local node: lockd serve --dev.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/client/go"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	// Cancel the context on SIGINT or SIGTERM, so that the lock is released on shutdown.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	c, err := client.NewFromEnv() // LOCKD_ENDPOINTS, or 127.0.0.1:7400
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()
	err = c.WithLock(ctx, "jobs/nightly", func(ctx context.Context, l *client.Lock) error {
		// Do the work here. ctx is canceled as soon as the lock may be lost.
		fmt.Println("token", l.Token())
		return context.Cause(ctx)
	})
	if errors.Is(err, context.Cause(ctx)) {
		return nil // stopped by a signal
	}
	return err
}
