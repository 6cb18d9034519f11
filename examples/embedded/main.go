// Embedded runs a lockd node in its own process and acquires a lock from it.
//
//	go run ./examples/embedded
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, lockd.Config{Memory: true}, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "embedded:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, config lockd.Config, out io.Writer) error {
	ready := make(chan lockd.Addresses, 1)
	config.Ready = func(addrs lockd.Addresses) { ready <- addrs }
	server, err := lockd.New(config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- server.Run(ctx) }()
	select {
	case addrs := <-ready:
		err = acquireLock(ctx, addrs.Client, out)
	case err = <-done:
		cancel()
		return err
	}
	cancel() // shut the node down gracefully
	if runErr := <-done; err == nil {
		err = runErr
	}
	return err
}

func acquireLock(ctx context.Context, address string, out io.Writer) error {
	c, err := client.New(client.Config{Endpoints: []string{address}})
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()
	return c.WithLock(ctx, "example", func(_ context.Context, l *client.Lock) error {
		_, err := fmt.Fprintf(out, "holding %s with token %d\n", l.Name(), l.Token())
		return err
	})
}
