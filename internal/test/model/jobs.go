package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// A Job is the part of a row of the job table that the model predicts. The table never fills up.
type Job struct {
	Name        string
	Interval    time.Duration
	Token       uint64 // of the last run
	Outcome     locktypes.Outcome
	LastSuccess uint64 // Unix time in milliseconds, or 0
	Schedule    string
	Since       uint64 // start of the first period of the schedule that was requested
	Missed      uint64 // end of the last period without a success that a success has followed
}

type job struct {
	Job

	took        time.Duration // duration of the last run
	isExclusive bool          // shared holds are not runs
	isOld       bool          // see copyRunToJob
	hasPeriods  bool          // a request has had a period

	succeededInPeriod bool // the last run that succeeded had a period
}

// countsOnlyClaims reports whether the job's runs can be told from other work under its lock.
func (j *job) countsOnlyClaims() bool { return j.Interval != 0 || j.hasPeriods }

func (m *Model) hasSchedule(name string) bool {
	return m.jobs[name] != nil && m.jobs[name].Schedule != ""
}

// Jobs returns the monitored locks, ordered by name.
func (m *Model) Jobs() (jobs []Job) {
	for _, name := range slices.Sorted(maps.Keys(m.jobs)) {
		j := m.jobs[name].Job
		if j.Schedule == "" {
			j.Since, j.Missed = 0, 0
		}
		jobs = append(jobs, j)
	}
	return jobs
}

// acceptsJobOptions reports whether the options of a fit its fields and the cluster version.
func (m *Model) acceptsJobOptions(a *locktable.Acquire) bool {
	o := a.Options
	switch {
	case m.version < locktable.VersionJobs && (hasJobOption(o) || o.UnixMilli != 0):
		return false
	case m.version < locktable.VersionPeriods && hasPeriodOption(o), !acceptsSchedule(a):
		return false
	case o.RetryFailed && (a.MinHold == 0 || len(a.Names) != 1 || a.Mode != locktable.Exclusive):
		return false
	case o.NotStarted:
		return o.Result.Outcome == locktypes.Failed && a.Wait == 0 && a.MinHold == 0 && a.LeaseTTL == 0 && !a.Reentrant
	}
	return o.Result == locktable.Result{}
}

func hasJobOption(o *locktable.Options) bool {
	return o.RetryFailed || o.NotStarted || o.ExpectEvery != 0 || hasPeriodOption(o)
}

func retriesFailed(a *locktable.Acquire) bool { return a.Options != nil && a.Options.RetryFailed }
func isUnstarted(a *locktable.Acquire) bool   { return a.Options != nil && a.Options.NotStarted }

// markJob monitors the lock with index i in a command, if the command's options select it.
func (m *Model) markJob(i int, name string, mode locktable.Mode, o *locktable.Options, c claim) {
	if o == nil || (o.Jobs>>i&1 == 0 && o.ExpectEvery == 0 && o.Every == "") {
		return
	}
	if o.Every != "" && !m.hasSchedule(name) {
		m.importSuccess(name, c)
		m.adoptRun(name)
	}
	j := cmp.Or(m.jobs[name], &job{Name: name})
	m.jobs[name] = j
	if o.Every != "" && (o.Every != j.Schedule || c.Start < j.Since) {
		j.Since = c.Start
	}
	if o.Every != "" || (o.ExpectEvery != 0 && j.Schedule == "") {
		j.Schedule, j.Interval, j.isExclusive = o.Every, o.ExpectEvery, mode == locktable.Exclusive
	}
	j.hasPeriods = j.hasPeriods || c.hasPeriod()
	j.isOld = m.version < locktable.VersionJobs
	m.copyRunToJob(name)
}

// copyRunToJob applies the rule of cluster version 7, where a job's last run is its previous hold.
// A job of that version keeps the rule until a later request selects it, or a run ends.
func (m *Model) copyRunToJob(name string) {
	if j, r := m.jobs[name], m.lastRuns[name]; j != nil && j.isOld {
		j.Token = r.end.Token
		j.Outcome = r.result.Outcome
		j.LastSuccess = r.lastSuccess
	}
}

// isRun reports whether h becomes the last run of a job when it ends with the outcome.
func (m *Model) isRun(j *job, h *hold, outcome locktypes.Outcome) bool {
	mayRetry := h.needsSuccess || (h.claim.hasPeriod() && h.claim.maxAttempts != 1)
	switch {
	case mayRetry && outcome == locktypes.NoOutcome:
		return false
	case j.countsOnlyClaims() && !m.predatesClaims(h):
		return h.claim.hasPeriod() || (h.claim.isRun && j.Schedule == "")
	case j.Interval == 0 && j.Schedule == "":
		return m.becomesPrevious(h, j.Name)
	}
	return h.mode == locktable.Exclusive || !j.isExclusive
}

// endWork is called once for each name of a hold, when its work has ended.
func (m *Model) endWork(h *hold, name string, outcome locktypes.Outcome) {
	if j := m.jobs[name]; j != nil && m.isRun(j, h, outcome) {
		j.Token, j.Outcome, j.took, j.isOld = h.token, outcome, h.took, false
		if outcome == locktypes.Succeeded {
			j.LastSuccess, j.succeededInPeriod = h.releasedAt, h.claim.hasPeriod()
		}
	}
	if outcome != locktypes.Succeeded || h.mode != locktable.Exclusive || (!h.claim.isRun && !m.predatesClaims(h)) {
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
	return retriesFailed(a) && m.retainedSuccess(a.Names[0]) != nil
}

// retainedSuccess returns the exclusive hold of a lock that is retained after a success, or nil.
func (m *Model) retainedSuccess(name string) *hold {
	if l := m.locks[name]; l != nil && len(l.holders) > 0 {
		h := l.holders[0]
		if m.Retained(h.token) && h.mode == locktable.Exclusive && h.result.Outcome == locktypes.Succeeded {
			return h
		}
	}
	return nil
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
	case m.jobs[name] == nil && m.ledgers[name] == nil:
		return locktable.Reply{Code: locktable.Gone}
	}
	if m.jobs[name] != nil && m.lastRuns[name].result.Outcome < locktypes.Failed {
		delete(m.lastRuns, name)
	}
	delete(m.jobs, name)
	delete(m.ledgers, name)
	return locktable.Reply{Code: locktable.OK}
}
