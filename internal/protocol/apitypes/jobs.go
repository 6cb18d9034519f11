package apitypes

import client "github.com/lockd/lockd/client/go"

// JobTableFullHint is the remedy for a full job table.
const JobTableFullHint = "remove retired jobs with lockd jobs forget NAME, and keep other locks out of --job-prefixes"

// JobTable is the JSON form of [client.JobTable].
type JobTable struct {
	Now  string `json:"now"`
	Full bool   `json:"full"`
	Jobs []Job  `json:"jobs"`
}

// Job is the JSON form of [client.Job].
type Job struct {
	Name        string  `json:"name"`
	Status      string  `json:"status"`
	Failing     bool    `json:"failing"` // the status is overdue, interrupted, failed or hung
	Interval    int64   `json:"interval_ms,omitempty"`
	LastSuccess string  `json:"last_success,omitempty"`
	Due         string  `json:"due,omitempty"`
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

// NewJobTable converts a job table to its JSON type.
func NewJobTable(t client.JobTable) JobTable {
	out := JobTable{Now: FormatTimeMillis(t.Now), Full: t.Full, Jobs: []Job{}}
	for _, j := range t.Jobs {
		out.Jobs = append(out.Jobs, NewJob(j))
	}
	return out
}

// NewJob converts a job to its JSON type.
func NewJob(j client.Job) Job {
	return Job{
		Name: j.Name, Status: j.Status.String(), Failing: j.Status.Failing(), Interval: Milliseconds(j.Interval),
		LastSuccess: FormatTimeMillis(j.LastSuccess), Due: FormatTimeMillis(j.Due),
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
