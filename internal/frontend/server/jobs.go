package server

import (
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// Jobs returns this node's copy of the job table, sorted by name. It bypasses the access rules.
func (s *Server) Jobs() (jobs []wire.Job) {
	s.opts.State.View(func(t *locktable.Table) { jobs = s.jobRows(t, s.estimateClock(t), time.Now()) })
	return jobs
}

// listJobs returns one page of the jobs that the caller may see.
func (s *Server) listJobs(t *locktable.Table, q *query, req *wire.ListJobs, clock time.Duration) *wire.JobsReply {
	now, budget := time.Now(), page.Budget(page.MaxBytes)
	reply := &wire.JobsReply{ID: q.id, Now: unixMilli(now), Full: t.JobRoom() == 0}
	for _, job := range s.jobRows(t, clock, now) {
		isVisible := q.identity == nil || maySee(q.identity, job.Name)
		if !isVisible || job.Name <= req.After || !strings.HasPrefix(job.Name, req.Prefix) {
			continue
		}
		last, running := &job.Last, &job.Running
		reply.More = len(reply.Jobs) == wire.MaxEntries ||
			!budget.Reserve(len(job.Name), len(last.Metadata), len(last.Account), len(last.Result.Message)) ||
			!budget.Reserve(len(running.Metadata), len(running.Account))
		if reply.More {
			break
		}
		reply.Jobs = append(reply.Jobs, job)
	}
	return reply
}

func (s *Server) jobRows(t *locktable.Table, clock time.Duration, now time.Time) []wire.Job {
	var jobs []wire.Job
	for d := range t.JobTable() {
		job := wire.Job{
			Name: d.Name, Interval: d.Interval, LastSuccess: unixMilli(d.LastSuccess), Due: unixMilli(d.Due),
			Last: wire.JobRun{
				Token: d.Last.Token, Duration: d.Last.Took, Ended: unixMilli(d.Last.Ended), Result: d.Last.Result,
				Metadata: d.Last.Metadata, Account: d.Last.Account,
			},
		}
		if h := &d.Running; h.Token != 0 {
			age := max(clock-h.Since, s.history.Age(now, h.Since)) // as in list
			job.Running = wire.JobRun{Token: h.Token, Duration: age, Metadata: h.Metadata, Account: h.Account}
		}
		job.Status = jobStatus(&d, job.Running.Duration, now)
		if d.Interval == 0 && !s.hasJobPrefix(d.Name) {
			job.Status, job.Due = locktypes.JobUnmonitored, 0
		}
		jobs = append(jobs, job)
	}
	slices.SortFunc(jobs, func(a, b wire.Job) int { return strings.Compare(a.Name, b.Name) })
	return jobs
}

// jobStatus returns the status of a monitored job. A run that has merely started late is not hung.
func jobStatus(d *locktable.JobDetails, runningFor time.Duration, now time.Time) locktypes.JobStatus {
	isOverdue := !d.Due.IsZero() && now.After(d.Due)
	switch {
	case isOverdue && runningFor > d.Slack:
		return locktypes.JobHung
	case d.Outcome == locktypes.Failed:
		return locktypes.JobFailed
	case d.Outcome == locktypes.Interrupted:
		return locktypes.JobInterrupted
	case isOverdue:
		return locktypes.JobOverdue
	case d.Running.Token != 0:
		return locktypes.JobRunning
	case d.Outcome == locktypes.Succeeded:
		return locktypes.JobSucceeded
	}
	return locktypes.JobUnknown
}

// hasJobPrefix reports whether the name of a lock starts with one of Options.JobPrefixes.
func (s *Server) hasJobPrefix(name string) bool {
	return slices.ContainsFunc(s.opts.JobPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// selectJobs returns the value of locktable.Options.Jobs for cmd.
func (s *Server) selectJobs(cmd locktable.Command) (jobs uint64) {
	switch cmd := cmd.(type) {
	case *locktable.Acquire:
		for i, name := range cmd.Names {
			if s.hasJobPrefix(name) {
				jobs |= 1 << i
			}
		}
	case *locktable.UpdateKeys:
		for i := range cmd.Keys {
			u := &cmd.Keys[i]
			if u.Action == locktable.KeyPut && s.hasJobPrefix(u.Name) {
				jobs |= 1 << i
			}
		}
	}
	return jobs
}

// unixMilli returns t in the form of the protocol and the log, in which the zero time is 0.
func unixMilli(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }
