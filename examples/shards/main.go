// Shards runs one worker for each shard of the pool "orders". Start it several times, then stop a
// replica.
//
//	lockd pool set orders --count 8
//	LOCKD_ENDPOINTS=127.0.0.1:7400 go run ./examples/shards
package main

import (
	"cmp"
	"context"
	"log"
	"os/signal"
	"syscall"

	"github.com/lockd/lockd/client/go"
)

func main() {
	c, err := client.NewFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err = c.RunShards(ctx, "orders", func(ctx context.Context, shard *client.Lock) error {
		log.Println("working on shard", shard.Item(), "with token", shard.Token())
		<-ctx.Done() // The shard is moving or lost.
		return nil
	})
	if err := cmp.Or(err, c.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
}
