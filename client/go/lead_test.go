package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lockd/lockd/client/go"
)

func TestLeadReturnsTheResultOfItsFunction(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, ctx := env.newClient("a"), t.Context()
		errFailed := errors.New("failed")
		err := c.Lead(ctx, "e", func(context.Context, *client.Leadership) error { return errFailed })
		if !errors.Is(err, errFailed) {
			t.Errorf("got %v, want the function's error", err)
		}
		must(t, c.Lead(ctx, "e", func(_ context.Context, l *client.Leadership) error {
			if got := l.PreviousResult().Outcome; got != client.OutcomeFailed {
				t.Errorf("got the previous outcome %v, want failed", got)
			}
			return nil
		}))
	})
}

func TestLeadCampaignsAgainAfterALoss(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, operator := env.newClient("a"), env.newClient("operator")
		ctx, cancel := context.WithCancel(t.Context())
		terms := 0
		must(t, c.Lead(ctx, "e", func(ctx context.Context, l *client.Leadership) error {
			terms++
			if terms == 1 {
				must(t, operator.Break(t.Context(), "e", l.Token(), client.BreakOptions{Now: true}))
			} else {
				cancel()
			}
			<-ctx.Done()
			return context.Cause(ctx)
		}))
		if terms != 2 {
			t.Errorf("got %d terms, want 2", terms)
		}
	})
}
