// Elect uses leader election to keep one replica active. Start it several times, then kill the
// leader.
//
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/elect
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockd/lockd/client/go"
)

func main() {
	c, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err = c.Lead(ctx, "scheduler", schedule)
	if err := errors.Join(err, c.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
}

// schedule is the leader's work. It must return when ctx is canceled.
func schedule(ctx context.Context, l *client.Leadership) error {
	for {
		fmt.Println("scheduling with token", l.Token())
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
