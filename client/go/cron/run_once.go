package cron

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/internal/work"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// defaultScheduledTimeout is the default of [Timeout] for [RunOnce]. It lets the call for a job of one
// minute end before the next call is due.
const defaultScheduledTimeout = 50 * time.Second

// RunOnce wraps job so that it succeeds once in each period of the schedule, on one of the replicas
// that call the returned task. It holds the named lock during each run. See [client.Every] for the
// schedule, which must describe the times at which the scheduler calls the task. Steps in the
// day fields have the same meaning as in gocron.
//
// While another replica runs the job, the task stands by, and it takes over if that run fails. It
// returns nil only if the job has succeeded in this period, here or elsewhere. Otherwise it returns
// the job's error or the cause, such as [client.ErrMissed]. It also logs every cause other than a
// shutdown, because gocron discards errors by default. That includes an invalid argument.
//
// If the period ends before the cluster responds, as in an outage, the task logs a warning and makes
// one request for the current period. The scheduler may have dropped the call for that period.
//
// The job's context carries the fencing token; see [client.TokenFrom]. It is canceled with the task's
// context, after the loss of the lock, and after [AtMost]. The run then counts as interrupted even if
// the job returns nil. Until the job returns, the task starts no further run in this process.
//
// The options [Attempts], [AtMost], [Wait], [Timeout] and [Logger] apply.
func RunOnce(
	c *client.Client,
	name, schedule string,
	job func(context.Context) error,
	opts ...Option,
) func(context.Context) error {
	schedule = translateDays(schedule)
	s := settings{client: c, timeout: defaultScheduledTimeout, job: jobSettings{schedule: &schedule, wait: unlimited}}
	invalid := s.apply(opts)
	j := &scheduledJob{settings: s, name: name, run: job}
	return func(ctx context.Context) error {
		if invalid != nil {
			j.logError(ctx, invalid)
			return invalid
		}
		return j.call(ctx, true)
	}
}

// A scheduledJob is the state of one task of RunOnce.
type scheduledJob struct {
	settings
	name      string
	run       func(context.Context) error
	isRunning atomic.Bool // run has not returned, although its hold may have ended
}

// call implements the task. With mayContinue, the current period follows one that is over.
func (j *scheduledJob) call(task context.Context, mayContinue bool) error {
	ctx, cancel := context.WithCancelCause(task)
	defer cancel(nil)
	// Once the request is queued, the cluster ends its wait, even after an outage.
	unanswered := time.AfterFunc(j.timeout, func() {
		cancel(fmt.Errorf("%w within %v", client.ErrUnavailable, j.timeout))
	})
	defer unanswered.Stop()
	opts := append(j.job.lockOptions(), client.OnQueued(func(client.QueueInfo) { unanswered.Stop() }))
	var jobErr error
	hasStarted := false
	err := j.client.WithLock(ctx, j.name, func(ctx context.Context, l *client.Lock) error {
		hold := work.FromContext(l.Context())
		unanswered.Stop()
		if ctx.Err() != nil {
			work.Discard(hold)
			return context.Cause(ctx)
		}
		if !j.isRunning.CompareAndSwap(false, true) {
			work.Discard(hold)
			return earlierRunError(j.name)
		}
		defer j.isRunning.Store(false)
		hold.LimitReport(j.timeout)
		hasStarted = true
		jobErr = j.run(ctx)
		return jobErr
	}, opts...)
	isShutdown := task.Err() != nil || errors.Is(err, client.ErrClosed)
	switch {
	case err == nil, !hasStarted && errors.Is(err, client.ErrSkipped):
		return nil
	case mayContinue && !hasStarted && isPeriodOver(err):
		j.log.WarnContext(task, "lockd: scheduled job missed a period, and continues with the current one",
			"lock", j.name, "error", err)
		return j.call(task, false)
	case errors.Is(err, client.ErrNotRecorded), !isShutdown && (jobErr == nil || errors.Is(err, client.ErrLockLost)):
		j.logError(task, err)
	}
	return err
}

func isPeriodOver(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == uint16(wire.PeriodOver)
}

func (j *scheduledJob) logError(ctx context.Context, err error) {
	if j.log != nil {
		j.log.ErrorContext(ctx, "lockd: scheduled job has no recorded success", "lock", j.name, "error", err)
	}
}
