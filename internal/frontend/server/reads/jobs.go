package reads

import (
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Jobs returns this node's copy of the job table, sorted by name. It bypasses the access rules.
func (s *Service) Jobs() []wire.Job {
	var details []locktable.JobDetails
	var clock time.Duration
	s.opts.Replica.View(func(t *locktable.Table) {
		details, clock = slices.Collect(t.JobTable()), s.opts.Router.EstimateClock(t)
	})
	jobs, now := make([]wire.Job, len(details)), time.Now()
	for i := range details {
		jobs[i] = s.jobRow(&details[i], clock, now)
	}
	return jobs
}

// listJobs returns one page of the jobs that the caller may see.
func (s *Service) listJobs(
	t *locktable.Table, q *request.Query, req *wire.ListJobs, clock time.Duration,
) *wire.JobsReply {
	now, budget := time.Now(), page.Budget(page.MaxBytes)
	reply := &wire.JobsReply{ID: q.ID, Now: request.UnixMilli(now), Full: t.JobRoom() == 0}
	for d := range t.JobsFrom(max(req.Prefix, req.After)) {
		if !strings.HasPrefix(d.Name, req.Prefix) {
			break
		}
		if d.Name == req.After || !q.CanSee(d.Name) {
			continue
		}
		last, running := &d.Last, &d.Running
		reply.More = len(reply.Jobs) == wire.MaxEntries ||
			!budget.Reserve(len(d.Name), len(last.Metadata), len(last.Account), len(last.Result.Message)) ||
			!budget.Reserve(len(running.Metadata), len(running.Account), len(d.Schedule.Text))
		if reply.More {
			break
		}
		reply.Jobs = append(reply.Jobs, s.jobRow(&d, clock, now))
	}
	return reply
}

func (s *Service) jobRow(d *locktable.JobDetails, clock time.Duration, now time.Time) wire.Job {
	job := wire.Job{
		Name: d.Name, Interval: d.Interval, Schedule: d.Schedule.Text, LastSuccess: request.UnixMilli(d.LastSuccess),
		Status: locktypes.JobUnmonitored,
		Last: wire.JobRun{
			Token: d.Last.Token, Duration: d.Last.Took, Ended: request.UnixMilli(d.Last.Ended), Result: d.Last.Result,
			Metadata: d.Last.Metadata, Account: d.Last.Account,
		},
	}
	if h := &d.Running; h.Token != 0 {
		age := max(clock-h.Since, s.opts.History.Age(now, h.Since)) // as in list
		job.Running = wire.JobRun{Token: h.Token, Duration: age, Metadata: h.Metadata, Account: h.Account}
	}
	if job.Interval != 0 || job.Schedule != "" || s.opts.JobPrefixes.Match(d.Name) {
		health := jobHealthAt(d, job.Running.Duration, now)
		job.Status, job.Due, job.Missed = health.status, health.due, health.missed
	}
	return job
}
