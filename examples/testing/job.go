package job

import (
	"context"
	"time"

	"github.com/lockd/lockd/client/go"
)

// Settle settles orders until none is left or the lock is lost. It returns how many are left.
func Settle(ctx context.Context, c *client.Client, orders int) (int, error) {
	err := c.WithLock(ctx, "orders", func(ctx context.Context, _ *client.Lock) error {
		for ; orders > 0; orders-- {
			select {
			case <-time.After(100 * time.Millisecond): // settle one order here
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	})
	return orders, err
}
