package apitypes

import (
	"strings"

	client "github.com/lockd/lockd/client/go"
)

// JobTableFullWarning states the effect of a full job table.
const JobTableFullWarning = "the job table is full, so new jobs are rejected or not monitored"

// JobTableFullHint is the remedy for a full job table.
const JobTableFullHint = "remove retired jobs with lockd jobs forget NAME, and keep other locks out of --job-prefixes"

// JobTable is the JSON form of [client.JobTable].
type JobTable struct {
	Now  string `json:"now"`
	Full bool   `json:"full"`
	// Total and Failing count the matching jobs of all pages, before any filter by status.
	Total   int   `json:"total"`
	Failing int   `json:"total_failing"`
	Jobs    []Job `json:"jobs"`
	// Next is the "after" parameter for the next page. It is empty on the last page.
	Next string `json:"next,omitempty"`
}

// Job is the JSON form of [client.Job].
type Job struct {
	Name        string  `json:"name"`
	Status      string  `json:"status"`
	Failing     bool    `json:"failing"` // the status is overdue, missed, interrupted, failed or hung
	Schedule    string  `json:"schedule,omitempty"`
	Interval    int64   `json:"interval_ms,omitempty"`
	LastSuccess string  `json:"last_success,omitempty"`
	Due         string  `json:"due,omitempty"`
	Missed      string  `json:"missed,omitempty"` // end of the last period without a success
	Last        *JobRun `json:"last_run,omitempty"`
	Running     *JobRun `json:"running,omitempty"`
}

// JobRun is the JSON form of [client.JobRun].
type JobRun struct {
	Token    uint64 `json:"token"`
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	Origin
	Duration int64  `json:"duration_ms"`
	Ended    string `json:"ended,omitempty"`
	Result
}

// ForgottenJobs lists the jobs that a request has removed from the job table.
type ForgottenJobs struct {
	Names []string `json:"forgotten"`
}

// A JobFilter selects a part of a job table. The zero value selects all jobs.
type JobFilter struct {
	// Search is a text that the job's name, or the host or identity of its last or current run, must
	// contain, ignoring case. An empty string matches all jobs.
	Search      string
	OnlyFailing bool
	After       string // name after which the selection starts
	Limit       int    // maximum number of jobs; 0 means no limit
}

// NewJobTable converts the selected part of a job table to its JSON type.
func NewJobTable(t client.JobTable, filter JobFilter) JobTable {
	out := JobTable{Now: FormatTimeMillis(t.Now), Full: t.Full, Jobs: []Job{}}
	search := strings.ToLower(filter.Search)
	for _, j := range t.Jobs {
		if search != "" && !jobContains(&j, search) {
			continue
		}
		out.Total++
		isFailing := j.Status.Failing()
		if isFailing {
			out.Failing++
		}
		switch {
		case j.Name <= filter.After, filter.OnlyFailing && !isFailing:
		case filter.Limit > 0 && len(out.Jobs) == filter.Limit:
			out.Next = out.Jobs[filter.Limit-1].Name
		default:
			out.Jobs = append(out.Jobs, NewJob(j))
		}
	}
	return out
}

// jobContains reports whether j matches [JobFilter.Search]. The search must be in lowercase.
func jobContains(j *client.Job, search string) bool {
	contains := func(s string) bool { return strings.Contains(strings.ToLower(s), search) }
	runContains := func(r *client.JobRun) bool {
		return r != nil && (contains(r.Holder.Host) || contains(r.Holder.Identity))
	}
	return contains(j.Name) || runContains(j.Last) || runContains(j.Running)
}

// NewJob converts a job to its JSON type.
func NewJob(j client.Job) Job {
	return Job{
		Name: j.Name, Status: j.Status.String(), Failing: j.Status.Failing(), Interval: Milliseconds(j.Interval),
		LastSuccess: FormatTimeMillis(j.LastSuccess), Due: FormatTimeMillis(j.Due),
		Schedule: j.Schedule, Missed: FormatTimeMillis(j.Missed),
		Last: newJobRun(j.Last), Running: newJobRun(j.Running),
	}
}

func newJobRun(r *client.JobRun) *JobRun {
	if r == nil {
		return nil
	}
	return &JobRun{
		Token: r.Token, Identity: r.Holder.Identity, Host: r.Holder.Host, PID: r.Holder.PID, Origin: Origin(r.Origin),
		Duration: Milliseconds(r.Duration), Ended: FormatTimeMillis(r.Ended), Result: NewResult(r.Result),
	}
}
