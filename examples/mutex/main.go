// Mutex runs a task under a lock, so that only one process runs it at a time.
//
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/mutex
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
	flag.Parse() // rejects all flags
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout, settleOrders); err != nil {
		fmt.Fprintln(os.Stderr, "mutex:", err)
		os.Exit(1)
	}
}

// run waits for the lock until ctx is canceled, and calls work while it holds the lock.
func run(ctx context.Context, out io.Writer, work func(ctx context.Context, token uint64) error) error {
	c, err := client.NewFromEnv()
	if err != nil {
		return err
	}
	defer func() { _ = c.Shutdown(context.WithoutCancel(ctx)) }()

	return c.WithLock(ctx, "orders/settle", func(ctx context.Context, l *client.Lock) error {
		fmt.Fprintf(out, "holding %s with token %d\n", l.Name(), l.Token())
		if l.PreviousResult().Outcome.Unfinished() {
			fmt.Fprintln(out, "the previous holder did not finish; its work may be incomplete")
		}
		return work(ctx, l.Token()) // ctx is canceled as soon as the lock may be lost
	})
}

// settleOrders is a placeholder for your work. It should stop when ctx is canceled, and send the
// fencing token with every write.
func settleOrders(ctx context.Context, token uint64) error {
	fmt.Println("settling orders with token", token)
	return context.Cause(ctx)
}
