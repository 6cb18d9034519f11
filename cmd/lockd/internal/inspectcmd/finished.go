package inspectcmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// This file looks up how a job ended, for the commands whose own query does not report that. Each
// lookup only adds an explanation, so it has no result if it fails.

const (
	// lookupTimeout limits a lookup, except in "lockd why", whose purpose is the explanation.
	lookupTimeout = 500 * time.Millisecond
	// maxPreviousHoldAge is how far back the search for the previous hold of a free lock goes.
	maxPreviousHoldAge = 24 * time.Hour
)

// lookUpLock returns the state of a lock, or the zero value. By default, it lists at most one holder
// and one waiter.
func lookUpLock(ctx context.Context, cl *client.Client, name string, options ...client.ReadOption) client.LockInfo {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	info, _ := cl.Get(ctx, name, append([]client.ReadOption{client.Limit(1)}, options...)...)
	return info
}

// lookUpHistory returns the result of q, or the zero value.
func lookUpHistory(ctx context.Context, cl *client.Client, q client.HistoryQuery) client.History {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	h, _ := cl.QueryHistory(ctx, q)
	return h
}

// describeFinished returns a sentence about a hold that remains only for its minimum hold time.
func describeFinished(h client.Holder) string {
	return cmp.Or(h.Identity, apitypes.UnnamedClient) + " has " + apitypes.DescribeHolderLiveness(h)
}

// lookUpPreviousHold is like lockview.DescribePreviousHold, for a lock that is not in use. Only the
// history has the previous hold of such a lock.
func lookUpPreviousHold(ctx context.Context, cl *client.Client, name string) string {
	q := client.HistoryQuery{Name: name, Since: time.Now().Add(-maxPreviousHoldAge), Limit: 1}
	h, _ := cl.QueryHistory(ctx, q)
	isShared := func(r client.HoldRecord) bool { return r.Mode != client.ModeExclusive }
	if !slices.ContainsFunc(h.Holds, isShared) {
		return describeLastHold(name, h)
	}
	// As in a grant, the unfinished work of the last writer takes precedence.
	q.Limit = client.MaxHistoryLimit
	writers, _ := cl.QueryHistory(ctx, q)
	writers.Holds = slices.DeleteFunc(writers.Holds, isShared)
	return cmp.Or(describeLastHold(name, writers), describeLastHold(name, h))
}

// describeLastHold is like lockview.DescribePreviousHold, for the hold in h that ended last. The
// holds must not overlap, so that their order does not depend on a clock.
func describeLastHold(name string, h client.History) string {
	var last client.HoldRecord
	for _, r := range h.Holds {
		if !r.Ended.IsZero() || r.Retained {
			last = r
		}
	}
	if slices.ContainsFunc(h.Summaries, func(s client.HistorySummary) bool { return s.To.After(last.Ended) }) {
		return ""
	}
	return lockview.DescribePreviousHold(name, last.How, last.Result)
}
