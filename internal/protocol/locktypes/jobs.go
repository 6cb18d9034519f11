package locktypes

import "time"

// MaxJobs limits the jobs with an interval, and separately the others.
const MaxJobs = 1000

// Bounds of a job's expected interval.
const (
	MinJobInterval = time.Second
	MaxJobInterval = 366 * 24 * time.Hour
)

// JobStatus summarizes the state of a job.
type JobStatus uint8

// Job statuses. A job has the highest one that applies. The numeric values must never change.
const (
	JobUnknown     JobStatus = 0 // no run has ended, or the last one reported no outcome
	JobSucceeded   JobStatus = 1 // the last run succeeded
	JobRunning     JobStatus = 2 // a run is in progress
	JobOverdue     JobStatus = 3 // the next success is late
	JobInterrupted JobStatus = 4 // the last run was interrupted
	JobFailed      JobStatus = 5 // the last run failed or could not start
	JobHung        JobStatus = 6 // the next success is late, and a run has had the time for it
	JobUnmonitored JobStatus = 7 // the job has no interval, and matches no job prefix of the node
)

// String returns the name of the status.
func (s JobStatus) String() string {
	return enumName(int(s),
		"unknown", "succeeded", "running", "overdue", "interrupted", "failed", "hung", "unmonitored")
}

// Failing reports whether the job is overdue, interrupted, failed or hung.
func (s JobStatus) Failing() bool { return JobOverdue <= s && s <= JobHung }
