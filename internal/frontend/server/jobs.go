package server

import (
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Jobs returns this node's copy of the job table, sorted by name. It bypasses the access rules.
func (s *Server) Jobs() []wire.Job {
	var details []locktable.JobDetails
	var clock time.Duration
	s.opts.State.View(func(t *locktable.Table) { details, clock = slices.Collect(t.JobTable()), s.estimateClock(t) })
	jobs, now := make([]wire.Job, len(details)), time.Now()
	for i := range details {
		jobs[i] = s.jobRow(&details[i], clock, now)
	}
	return jobs
}

// listJobs returns one page of the jobs that the caller may see.
func (s *Server) listJobs(t *locktable.Table, q *query, req *wire.ListJobs, clock time.Duration) *wire.JobsReply {
	now, budget := time.Now(), page.Budget(page.MaxBytes)
	reply := &wire.JobsReply{ID: q.id, Now: unixMilli(now), Full: t.JobRoom() == 0}
	for d := range t.JobsFrom(max(req.Prefix, req.After)) {
		if !strings.HasPrefix(d.Name, req.Prefix) {
			break
		}
		if d.Name == req.After || (q.identity != nil && !maySee(q.identity, d.Name)) {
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

func (s *Server) jobRow(d *locktable.JobDetails, clock time.Duration, now time.Time) wire.Job {
	job := wire.Job{
		Name: d.Name, Interval: d.Interval, Schedule: d.Schedule.Text, LastSuccess: unixMilli(d.LastSuccess),
		Status: locktypes.JobUnmonitored,
		Last: wire.JobRun{
			Token: d.Last.Token, Duration: d.Last.Took, Ended: unixMilli(d.Last.Ended), Result: d.Last.Result,
			Metadata: d.Last.Metadata, Account: d.Last.Account,
		},
	}
	if h := &d.Running; h.Token != 0 {
		age := max(clock-h.Since, s.history.Age(now, h.Since)) // as in list
		job.Running = wire.JobRun{Token: h.Token, Duration: age, Metadata: h.Metadata, Account: h.Account}
	}
	if job.Interval != 0 || job.Schedule != "" || s.hasJobPrefix(d.Name) {
		health := jobHealthAt(d, job.Running.Duration, now)
		job.Status, job.Due, job.Missed = health.status, health.due, health.missed
	}
	return job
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
