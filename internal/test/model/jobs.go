package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/lockd/locktable"
)

// A Job is the part of a row of the job table that the model predicts. The table never fills up.
type Job struct {
	Name        string
	Interval    time.Duration
	Token       uint64 // of the last run
	Outcome     locktypes.Outcome
	LastSuccess uint64 // Unix time in milliseconds, or 0
}

// Jobs returns the monitored locks, ordered by name.
func (m *Model) Jobs() (jobs []Job) {
	for _, name := range slices.Sorted(maps.Keys(m.jobs)) {
		jobs = append(jobs, *m.jobs[name])
	}
	return jobs
}

// acceptsJobOptions reports whether the options of a fit its fields and the cluster version.
func (m *Model) acceptsJobOptions(a *locktable.Acquire) bool {
	o := a.Options
	switch {
	case m.version < locktable.VersionJobs && (hasJobOption(o) || o.UnixMilli != 0):
		return false
	case o.RetryFailed && (a.MinHold == 0 || len(a.Names) != 1 || a.Mode != locktable.Exclusive):
		return false
	case o.NotStarted:
		return o.Result.Outcome == locktypes.Failed && a.Wait == 0 && a.MinHold == 0 && a.LeaseTTL == 0 && !a.Reentrant
	}
	return o.Result == locktable.Result{}
}

func hasJobOption(o *locktable.Options) bool {
	return o.RetryFailed || o.NotStarted || o.ExpectEvery != 0
}

func retriesFailed(a *locktable.Acquire) bool { return a.Options != nil && a.Options.RetryFailed }
func isUnstarted(a *locktable.Acquire) bool   { return a.Options != nil && a.Options.NotStarted }

// markJob monitors the lock with index i in a command, if the command's options select it.
func (m *Model) markJob(i int, name string, mode locktable.Mode, o *locktable.Options) {
	if o == nil || (o.Jobs>>i&1 == 0 && o.ExpectEvery == 0) {
		return
	}
	job := cmp.Or(m.jobs[name], &Job{Name: name})
	job.Interval = cmp.Or(o.ExpectEvery, job.Interval)
	m.jobs[name] = job
	if o.ExpectEvery != 0 {
		m.isExclusiveJob[name] = mode == locktable.Exclusive
	}
	m.isOldJob[name] = m.version < locktable.VersionJobs
	m.copyRunToJob(name)
}

// copyRunToJob applies the rule of cluster version 7, where a job's last run is its previous hold.
// A job of that version keeps the rule until a later request selects it, or a run ends.
func (m *Model) copyRunToJob(name string) {
	if job, r := m.jobs[name], m.lastRuns[name]; job != nil && m.isOldJob[name] {
		job.Token = r.end.Token
		job.Outcome = r.result.Outcome
		job.LastSuccess = r.lastSuccess
	}
}

// isRun reports whether h becomes the last run of a job when it ends with the outcome.
func (m *Model) isRun(job *Job, h *hold, outcome locktypes.Outcome) bool {
	switch {
	case h.needsSuccess && outcome == locktypes.NoOutcome:
		return false
	case job.Interval == 0:
		return m.becomesPrevious(h, job.Name)
	}
	return h.mode == locktable.Exclusive || !m.isExclusiveJob[job.Name]
}

// endWork is called once for each name of a hold, when its work has ended.
func (m *Model) endWork(h *hold, name string, outcome locktypes.Outcome) {
	if job := m.jobs[name]; job != nil && m.isRun(job, h, outcome) {
		job.Token, job.Outcome, m.isOldJob[name] = h.token, outcome, false
		if outcome == locktypes.Succeeded {
			job.LastSuccess = h.releasedAt
		}
	}
	if outcome != locktypes.Succeeded || h.mode != locktable.Exclusive {
		return
	}
	for _, w := range m.locks[name].queue {
		if retriesFailed(w.req) {
			m.markForScan(m.locks[name])
			w.isSkipped = true
		}
	}
}

// removeSkipped ends the waits that endWork has marked, in order of arrival.
func (m *Model) removeSkipped(l *lock) {
	skipped := slices.DeleteFunc(slices.Clone(l.queue), func(w *waiter) bool { return !w.isSkipped })
	slices.SortFunc(skipped, func(a, b *waiter) int { return cmp.Compare(a.index, b.index) })
	for _, w := range skipped {
		if w.session.endReason == locktable.NotEnded {
			m.failWaiter(w, locktable.Skipped)
		} else {
			m.dropWaiter(w)
		}
	}
}

// isSkippedAtOnce reports whether a has nothing to do: either its work has succeeded, or it reports
// a failure for locks that are not jobs.
func (m *Model) isSkippedAtOnce(a *locktable.Acquire) bool {
	if isUnstarted(a) {
		return !slices.ContainsFunc(a.Names, func(name string) bool { return m.jobs[name] != nil })
	}
	l := m.locks[a.Names[0]]
	return retriesFailed(a) && l != nil && slices.ContainsFunc(l.holders, func(h *hold) bool {
		return m.Retained(h.token) && h.mode == locktable.Exclusive && h.result.Outcome == locktypes.Succeeded
	})
}

// failUnstarted grants h, records a failure for its jobs, and undoes the grant.
func (m *Model) failUnstarted(h *hold) locktable.Reply {
	m.grant(h, 0)
	for _, name := range h.names {
		m.endWork(h, name, locktypes.Failed)
	}
	m.undoGrant(h)
	return locktable.Reply{Code: locktable.Skipped}
}

func (m *Model) forgetJob(name string) locktable.Reply {
	switch {
	case m.version < locktable.VersionJobs || !validName(name):
		return locktable.Reply{Code: locktable.Invalid}
	case m.jobs[name] == nil:
		return locktable.Reply{Code: locktable.Gone}
	}
	delete(m.jobs, name)
	delete(m.isExclusiveJob, name)
	if m.lastRuns[name].result.Outcome < locktypes.Failed {
		delete(m.lastRuns, name)
	}
	return locktable.Reply{Code: locktable.OK}
}
