package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/urfave/cli/v2"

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

// A waitPolicy determines how long a request waits for a lock that is in use, and how lockd exits
// if the request gives up.
type waitPolicy struct {
	tryOnly          bool
	maxWait          time.Duration // 0 means forever
	waited           time.Duration // the part of maxWait that a standby has spent connecting
	conflictExitCode int
}

// parseWaitPolicy reads --try, --wait and --conflict-exit-code. A --wait of 0 is the same as --try.
func parseWaitPolicy(f *cli.Context) waitPolicy {
	maxWait := f.Duration("wait")
	return waitPolicy{
		tryOnly: f.Bool("try") || (f.IsSet("wait") && maxWait <= 0),
		maxWait: maxWait, conflictExitCode: f.Int("conflict-exit-code"),
	}
}

// hasLimit reports whether --try or --wait limits the wait.
func (w waitPolicy) hasLimit() bool { return w.tryOnly || w.maxWait > 0 }

// remaining returns the time for which a request with --wait may be queued. It is positive.
func (w waitPolicy) remaining() time.Duration { return max(w.maxWait-w.waited, 1) }

// withLimit returns a context that ends at the time limit of --try or --wait, or shortly before the
// period of --every ends. The cluster enforces these limits too, but only while it is reachable and
// has a leader. The limit is at least --timeout, so that a short wait survives a leader election.
func (c *runner) withLimit(ctx context.Context, req *lockRequest) (context.Context, context.CancelFunc) {
	if !req.wait.hasLimit() && !req.period.isSet() {
		return context.WithCancel(ctx)
	}
	limit := req.period.remaining()
	if req.wait.hasLimit() {
		wait := req.wait.remaining()
		limit = req.period.shorten(max(wait+responseMargin, wait)) // the term wait applies if the sum overflows
	}
	return context.WithTimeoutCause(ctx, max(limit, c.Timeout()-time.Since(c.startedAt), responseMargin), errLimit)
}

// isStandby reports whether req waits for the outcome of a job's run on another host.
func (req *lockRequest) isStandby() bool {
	return (req.retryFailed || req.period.isSet()) && !req.wait.tryOnly
}

// standbyConnectTime returns the time for which a standby tries to open its session.
func (req *lockRequest) standbyConnectTime() time.Duration {
	return req.period.shorten(cmp.Or(req.wait.maxWait, req.minHold, req.period.remaining()))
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
	if req.period.isSet() && !req.wait.tryOnly {
		return withOutage(jobError(req, diagnose.StandbyCutOff), err)
	}
	return withOutage(diagnose.NoResult.Wrap(apitypes.QuoteList(req.names), nil), err)
}
