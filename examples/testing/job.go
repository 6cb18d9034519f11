package job

import (
	"context"
	"time"

	"github.com/lockd/lockd/client/go"
)

// Run sends a report every second, until ctx is canceled or the lock is lost.
func Run(ctx context.Context, c *client.Client) error {
	return c.WithLock(ctx, "jobs/report", func(ctx context.Context, _ *client.Lock) error {
		for {
			select {
			case <-time.After(time.Second): // send the report here
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	})
}
