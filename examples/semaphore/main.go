// Semaphore limits a shared resource, such as a pool of licenses, to three processes at a time.
//
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/semaphore
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockd/lockd/client/go"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout, render); err != nil {
		fmt.Fprintln(os.Stderr, "semaphore:", err)
		os.Exit(1)
	}
}

// run acquires one of three slots and calls work. It fails if no slot becomes free within 30
// seconds.
func run(ctx context.Context, out io.Writer, work func(context.Context) error) error {
	c, err := client.NewFromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()

	err = c.WithLock(ctx, "licenses/render", func(ctx context.Context, slot *client.Lock) error {
		numWaiters := slot.Behind()
		fmt.Fprintf(out, "acquired a license, %d waiting\n", numWaiters)
		return work(ctx) // ctx is canceled on a signal or if the slot may be lost
	}, client.Slots(3), client.Timeout(30*time.Second))
	if errors.Is(err, client.ErrNotAcquired) {
		return errors.New("no license became available within 30s")
	}
	return err
}

// render is a placeholder for your work.
func render(ctx context.Context) error {
	fmt.Println("rendering")
	return context.Cause(ctx)
}
