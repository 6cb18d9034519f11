package nemesis

import (
	"context"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/checker"
)

// runScheduled runs a job with a short period, or does other work under its lock. Half of the runs fail.
// The replay through the model checks which requests were granted, skipped or missed.
func (a *actor) runScheduled(ctx context.Context) {
	op := checker.Operation{Keys: []string{a.randomKey("schedule")}, Mode: checker.Exclusive}
	if a.rng.IntN(4) == 0 {
		a.holdBriefly(ctx, op, a.client.Lock)
		return
	}
	result := client.Result{Outcome: client.OutcomeSucceeded}
	if a.rng.IntN(2) == 0 {
		result.Outcome = client.OutcomeFailed
	}
	a.holdBriefly(ctx, op, func(ctx context.Context, name string, opts ...client.Option) (*client.Lock, error) {
		l, err := a.client.Lock(ctx, name, opts...)
		if err == nil {
			_ = l.SetResult(result) // the result is valid
		}
		return l, err
	}, client.Every("1s"))
}
