package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// limitHelp describes the time limit in the help of each command that has it.
const limitHelp = `During an outage, --try and --wait give up instead of acquiring the lock late.
The exit code is then 69, because -E applies only to a lock that is in use. To
outlast a longer outage, raise --timeout (5s by default), which limits the time
to connect. The grant must arrive by the same time, or within --wait plus 1s of
connecting if that is later. Withdrawing the request can take another 10s.`

// responseMargin lets the cluster report the end of --wait before the local limit passes.
const responseMargin = time.Second

// errLimit cancels a request that has no result at its time limit.
var errLimit = errors.New("time limit reached")

// withLimit returns a context that ends at the time limit of --try or --wait, or shortly before the
// period of --every ends. The cluster enforces these limits too, but only while it is reachable and
// has a leader. The limit is at least --timeout, so that a short wait survives a leader election.
func (c *runner) withLimit(ctx context.Context, req *lockRequest) (context.Context, context.CancelFunc) {
	if !req.hasLimit() && req.schedule == "" {
		return context.WithCancel(ctx)
	}
	limit := time.Until(req.giveUpAt)
	if req.hasLimit() {
		wait := req.remainingWait()
		limit = req.withinPeriod(max(wait+responseMargin, wait)) // the term wait applies if the sum overflows
	}
	return context.WithTimeoutCause(ctx, max(limit, c.Timeout()-time.Since(c.startedAt), responseMargin), errLimit)
}

// withinPeriod shortens d, so that it ends before the period of --every, if there is one.
func (req *lockRequest) withinPeriod(d time.Duration) time.Duration {
	if req.schedule == "" {
		return d
	}
	return min(d, time.Until(req.giveUpAt))
}

// isStandby reports whether req waits for the outcome of a job's run on another host.
func (req *lockRequest) isStandby() bool {
	return (req.retryFailed || req.schedule != "") && !req.tryOnly
}

// standbyConnectTime returns the time for which a standby tries to open its session.
func (req *lockRequest) standbyConnectTime() time.Duration {
	return req.withinPeriod(cmp.Or(req.maxWait, req.minHold, time.Until(req.giveUpAt)))
}

// limitError returns the error for a request that was canceled at its time limit. That is a
// conflict only if the request was queued and the cluster responds and grants locks, as after a
// leader election that has delayed the cluster's clock.
func (c *runner) limitError(ctx context.Context, req *lockRequest, cl *client.Client, cause error) error {
	c.Verbosef("no result in time; withdrawing the request")
	// During this read, the client cancels the request, which undoes a late grant.
	ctx, cancel := context.WithTimeout(ctx, command.CloseTimeout)
	defer cancel()
	why, err := cl.Explain(ctx, req.names[0])
	c.ReleaseTimedOut = ctx.Err() != nil || errors.Is(err, client.ErrUnavailable)
	if c.wasQueued && !c.ReleaseTimedOut && why.Obstacle != client.ObstacleRestore {
		return c.notAcquired(req, cause)
	}
	if req.schedule != "" && !req.tryOnly {
		return withOutage(jobError(req, diagnose.StandbyCutOff), err)
	}
	return withOutage(diagnose.NoResult.Wrap(apitypes.QuoteList(req.names), nil), err)
}
