package lockcmd

import (
	"context"
	"errors"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// minReportTime is the minimum time for which lockd tries to report the success of a run with a
// schedule, even if the period ends earlier.
const minReportTime = time.Minute

// unlock releases l. If the cluster does not respond, the lock is freed when the session ends. It
// returns an error only if the success of a run with a schedule was not recorded.
func (c *runner) unlock(ctx context.Context, req *lockRequest, l *client.Lock, sigs *supervise.Signals) error {
	timeout := c.releaseTimeout(req)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if timeout > command.CloseTimeout { // a signal restores the ordinary timeout
		waitCtx, stopWaiting := sigs.Context(ctx)
		defer stopWaiting()
		defer context.AfterFunc(waitCtx, func() { time.AfterFunc(command.CloseTimeout, cancel) })()
	}
	lost := l.Err() != nil
	release := l.Unlock
	if c.forfeits {
		release, c.forfeits = l.Forfeit, false
	}
	err := release(ctx)
	c.ReleaseTimedOut = ctx.Err() != nil
	switch {
	case err == nil:
	case req.period.isSet() && c.succeeded:
		c.Verbosef("%v", err)
		return withOutage(jobError(req, diagnose.SuccessNotRecorded), err)
	case !lost && !errors.Is(err, client.ErrLockLost):
		consequence := ""
		if req.retryFailed && c.succeeded {
			consequence = ", and the job may then run again"
		}
		c.Infof("the cluster did not confirm the release; %s stays locked until the session expires%s",
			apitypes.QuoteList(req.names), consequence)
	}
	return nil
}

// releaseTimeout returns the time to wait for the confirmation of a release. It is longer after the
// success of a job, because a standby repeats the job unless that release arrives.
func (c *runner) releaseTimeout(req *lockRequest) time.Duration {
	switch {
	case c.succeeded && req.period.isSet():
		return max(req.period.remaining(), minReportTime)
	case c.succeeded && req.retryFailed:
		return max(command.CloseTimeout, req.ttl)
	}
	return command.CloseTimeout
}
