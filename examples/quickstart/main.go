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
	c, err := client.NewFromEnv() // LOCKD_ENDPOINTS, or 127.0.0.1:7400
	if err != nil {
		log.Fatal(err)
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err = c.WithLock(ctx, "jobs/nightly", func(ctx context.Context, l *client.Lock) error {
		// Do the work here. ctx is canceled as soon as the lock may be lost.
		fmt.Println("token", l.Token())
		return context.Cause(ctx)
	})
	if err := errors.Join(err, c.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
}
