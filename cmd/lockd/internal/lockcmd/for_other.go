//go:build !unix

package lockcmd

import (
	"context"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

func lockForProcess(_ context.Context, c *runner, _ *lockRequest) error {
	return c.UsageErrorf("--for is not supported on this platform")
}

func (c *runner) holdForProcess(*lockRequest, *client.Lock, *supervise.Signals, supervise.StopRequests) error {
	return nil
}
