// Lease passes a lock from one process to another. The first process acquires a lease, prints its
// reference and exits. A later process uses the reference to take the lease over.
//
//	export LOCKD_ENDPOINTS=127.0.0.1:7400
//	go run ./examples/lease begin > lease.txt
//	go run ./examples/lease finish "$(cat lease.txt)"
package main

import (
	"context"
	"errors"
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
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "lease:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	c, err := client.NewFromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()
	switch {
	case len(args) == 1 && args[0] == "begin":
		return beginJob(ctx, c, out)
	case len(args) == 2 && args[0] == "finish":
		return finishJob(ctx, c, args[1], out)
	}
	return errors.New("usage: lease begin | lease finish REFERENCE")
}

// beginJob acquires the lease and prints its reference. The lock stays held for ten minutes, even
// after this process exits.
func beginJob(ctx context.Context, c *client.Client, out io.Writer) error {
	lease, err := c.AcquireLease(ctx, "import/2026", 10*time.Minute)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, lease.Ref())
	return err
}

// finishJob takes the lease over and releases it. The takeover invalidates the old reference, even
// if the first process is still running.
func finishJob(ctx context.Context, c *client.Client, reference string, out io.Writer) error {
	ref, err := client.ParseLeaseRef(strings.TrimSpace(reference))
	if err != nil {
		return err
	}
	lease, err := c.Lease(ref).TakeOver(ctx, time.Minute)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "finishing with token %d (previous token %d)\n", lease.Token(), ref.Token)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second) // release even after a signal
	defer cancel()
	return lease.Release(ctx)
}
