package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// notStarted is the result of every run that does not start, and of no other.
var notStarted = client.Result{Outcome: client.OutcomeFailed, ExitCode: 127, HasExitCode: true}

// runJob starts a job once or twice at the same time.
func (a *actor) runJob(ctx context.Context) {
	name := a.pickName(access.Hold)
	if a.rand.IntN(3) > 0 {
		name = name[:2] + "job" // Runs compete for this lock only with each other.
	}
	var starts sync.WaitGroup
	for range 1 + a.rand.IntN(2) {
		start := a.fork()
		starts.Go(func() { start.standBy(ctx, name) })
	}
	starts.Wait()
}

// standBy waits for a job, and runs it with a time limit.
func (a *actor) standBy(ctx context.Context, name string) {
	req := a.newRequestFor(name)
	jobOptions := a.makeRun(&req)
	// The fraction keeps the limit from coinciding with the end of a pause.
	limit := randomDuration(a.rand, 300*time.Millisecond) + time.Millisecond/2
	var l *client.Lock
	a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) (err error) {
		options = append(slices.Concat(options, jobOptions), client.AtMost(limit))
		switch {
		case a.rand.IntN(8) == 0:
			err = a.client.ReportNotStarted(ctx, req.names, notStarted, options...)
		case req.isTry:
			l, err = a.client.TryLock(ctx, req.names[0], options...)
		default:
			l, err = a.client.Lock(ctx, req.names[0], options...)
		}
		return err
	})
	if l != nil {
		a.workWithLimit(ctx, req, l, limit)
	}
}

// makeRun turns req into a run with a schedule or a minimum hold time, and returns its options.
func (a *actor) makeRun(req *request) (options []client.Option) {
	schedule, isExclusive := a.scheduleOf(req.names[0]), req.mode == client.ModeExclusive
	if schedule != "" && isExclusive && a.rand.IntN(4) > 0 {
		req.hasSchedule = true
		if a.rand.IntN(4) == 0 {
			options = append(options, client.Attempts(1+a.rand.IntN(2)))
		}
		return append(options, client.Every(schedule))
	}
	req.minHold = randomDuration(a.rand, 500*time.Millisecond)
	if schedule == "" {
		options = append(options, client.ExpectEvery(time.Hour))
	}
	if isExclusive && (!req.isTry || a.rand.IntN(2) == 0) {
		options = append(options, client.RetryFailed())
	}
	return append(options, client.AtLeast(req.minHold))
}

// scheduleOf returns the schedule of a job, or the empty string if the job declares an interval.
func (w *workload) scheduleOf(name string) string {
	return oneOf(w.seed.newRand("schedule of "+name), "", "1s", "3s")
}

// workWithLimit makes progress at random times, and sometimes never unlocks.
func (a *actor) workWithLimit(ctx context.Context, req request, l *client.Lock, limit time.Duration) {
	c := a.registerClaim(req, l, l.Slot())
	result := client.Result{Outcome: client.OutcomeSucceeded}
	if a.rand.IntN(2) == 0 {
		result = a.newResult()
	}
	a.setGivenResult(c, l, result)
	if req.hasSchedule && result.Outcome == client.OutcomeSucceeded && l.Err() != nil {
		result.Outcome = client.OutcomeInterrupted // A run that was told to stop never succeeds.
		a.oracle.allowReport(c.token, report{result: result})
	}
	message := fmt.Sprintf("time limit of %v exceeded", limit)
	overrun := report{client.Result{Outcome: client.OutcomeInterrupted, Message: message}, true}
	a.oracle.allowReport(c.token, overrun)
	for steps := a.rand.IntN(4); steps >= 0 && l.Err() == nil; steps-- {
		l.Progress()
		step := randomDuration(a.rand, 100*time.Millisecond)
		pause(context.WithoutCancel(ctx), step)
		if err := l.Err(); (step > limit && err == nil) || (step < limit && errors.Is(err, client.ErrTimeLimit)) {
			a.fail("time limit", req.names[0], "%v with a limit of %v has error %v after %v", c, limit, err, step)
		}
	}
	if !errors.Is(l.Err(), client.ErrTimeLimit) {
		a.unlock(ctx, req, l, result)
	} else if a.rand.IntN(4) > 0 {
		a.count("time limit")
		a.releaseLock(ctx, req, l, l.Unlock)
	} else {
		a.count("time limit ignored") // The check for leftover holds covers the release.
	}
}

// useJobTable lists the jobs, and sometimes forgets one.
func (a *actor) useJobTable(ctx context.Context) {
	_ = a.do(ctx, "list jobs", "", []string{""}, func(ctx context.Context) error {
		table, err := a.client.Jobs(ctx, "")
		for _, job := range table.Jobs {
			a.count("job listed")
			a.requirePermission(a.role, access.See, "a list of jobs", job.Name)
		}
		return err
	})
	if name := a.pickName(access.Break); a.rand.IntN(3) == 0 {
		_ = a.do(ctx, "forget job", access.Break, []string{name}, func(ctx context.Context) error {
			return a.client.ForgetJob(ctx, name)
		})
	}
}
