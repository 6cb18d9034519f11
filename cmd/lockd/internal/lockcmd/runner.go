package lockcmd

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

// A runner holds the state of a command that acquires locks.
type runner struct {
	*command.Context

	// invokedAt is the time on the host's clock that selects the period of a run.
	invokedAt time.Time
	// startedAt is when lockd began to connect, or to campaign again.
	startedAt time.Time
	// wasQueued is true if the cluster has queued the current request.
	wasQueued bool
	// warnedAboutRepeat is set by warnAboutRepeat.
	warnedAboutRepeat bool
	// explainedTimeoutFlag is set by explainTimeoutFlag, in the goroutine of a wait report.
	explainedTimeoutFlag bool
	// terminating is true if SIGTERM or SIGINT arrived while a child command was running.
	terminating bool
	// forfeits is true if the current hold must end as expired; see report.
	forfeits bool
	// succeeded is true if the release of the current hold reports a success.
	succeeded bool
	// checkArgv is the command of --check. It is nil without that flag.
	checkArgv []string
	// check is the health check of the current term. It is nil if there is none.
	check *supervise.Check
	// startWaitReport starts a wait report: a goroutine that prints why a lock request is still
	// queued. It is set by withSession.
	startWaitReport func() (stop func())
	// stopWaitReport stops the wait report. It is nil if none is running.
	stopWaitReport func()
	// service is set by withSession. It is nil without --service.
	service *serviceStatus
	// role is the state that --listen reports.
	role role
	// tracing is set by withSession.
	tracing tracing
}

// action adapts run to a cli.ActionFunc. Signals do not cancel the context that is passed to run,
// because a runner forwards them to its command.
func action(p *command.Program, run func(context.Context, *runner) error) cli.ActionFunc {
	return p.RawAction(func(ctx context.Context, c *command.Context) error {
		return run(ctx, &runner{Context: c, invokedAt: time.Now()})
	})
}
