package testcluster

import (
	"context"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

// NewClient returns a client that is closed when the test ends. The nodes may have stopped by then,
// so closing has a timeout and its error is ignored.
func NewClient(t testing.TB, config client.Config) *client.Client {
	t.Helper()
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 5*time.Second)
		defer cancel()
		_ = c.Close(ctx)
	})
	return c
}
