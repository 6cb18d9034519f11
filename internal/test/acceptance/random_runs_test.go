package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// notStarted is the result of every run that does not start, and of no other.
var notStarted = client.Result{Outcome: client.OutcomeFailed, ExitCode: 127, HasExitCode: true}

// standby is a queued request with RetryFailed.
type standby struct {
	name   string
	isDone bool // A holder has succeeded since the request was queued.
}

// runJob stands by for a job, and runs it with a time limit.
func (a *actor) runJob(ctx context.Context) {
	req := a.newRequest()
	req.retryFailed, req.calledAt = req.mode == client.ModeExclusive, time.Now()
	req.minHold = randomDuration(a.rand, 500*time.Millisecond)
	// The fraction keeps the limit from coinciding with the end of a pause.
	limit := randomDuration(a.rand, 300*time.Millisecond) + time.Millisecond/2
	var l *client.Lock
	a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) (err error) {
		options = append(options, client.AtLeast(req.minHold), client.AtMost(limit), client.ExpectEvery(time.Hour))
		if req.retryFailed {
			options = append(options, client.RetryFailed())
		}
		if a.rand.IntN(8) == 0 {
			return a.client.ReportNotStarted(ctx, req.names, notStarted, options...)
		}
		l, err = a.client.Lock(ctx, req.names[0], options...)
		return err
	})
	if l != nil {
		a.workWithLimit(ctx, req, l, limit)
	}
}

// workWithLimit makes progress at random times, and sometimes never unlocks.
func (a *actor) workWithLimit(ctx context.Context, req request, l *client.Lock, limit time.Duration) {
	c := a.registerClaim(req, l, l.Slot())
	result := a.setResult(c, l)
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

// recordSuccess notes that the standbys of g's locks have nothing left to do.
func (o *oracle) recordSuccess(g *grant) {
	for _, s := range o.standbys {
		s.isDone = s.isDone || (g.mode == client.ModeExclusive && slices.Contains(g.names, s.name))
	}
}

// checkStandby checks that a wait is skipped after a success, and only then. A timeout in the entry
// of the success comes first.
func (o *oracle) checkStandby(id requestID, code locktable.Code) {
	s := o.standbys[id]
	delete(o.standbys, id)
	isDone := s != nil && s.isDone
	if (code == locktable.Skipped && !isDone) || (code == locktable.Granted && isDone) {
		o.w.fail("standby", "", "the wait of %+v ended as %v", s, code)
	}
	o.w.countIf(s != nil, "standby "+code.String())
}
