// Semaphore limits a shared resource, such as a pool of licenses, to three processes at a time.
//
//	go run ./examples/semaphore -endpoints 127.0.0.1:7400
package main

import (
	"context"
	"errors"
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
	endpoints := flag.String("endpoints", "127.0.0.1:7400", "comma-separated client addresses of the cluster")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, strings.Split(*endpoints, ","), os.Stdout, render); err != nil {
		fmt.Fprintln(os.Stderr, "semaphore:", err)
		os.Exit(1)
	}
}

// run acquires one of three slots and calls work. It fails if no slot becomes free within 30
// seconds.
func run(ctx context.Context, endpoints []string, out io.Writer, work func(context.Context) error) error {
	c, err := client.New(client.Config{Endpoints: endpoints})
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
