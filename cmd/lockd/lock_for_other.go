//go:build !unix

package main

import (
	"context"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

func lockForProcess(_ context.Context, c *cmdContext, _ *lockRequest) error {
	return c.usageErrorf("--for is not supported on this platform")
}

func (c *cmdContext) holdForProcess(*lockRequest, *client.Lock, *supervise.Signals, supervise.StopRequests) error {
	return nil
}
