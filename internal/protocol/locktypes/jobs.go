package locktypes

import "time"

// Limits of jobs.
const (
	// MaxJobs limits the jobs with a schedule or an interval. It separately limits the locks that
	// remember a period without having a schedule.
	MaxJobs = 50_000
	// MaxPrefixJobs limits the jobs that only a job prefix selects.
	MaxPrefixJobs = 1000
	// MaxScheduleLen is the maximum length of a schedule in bytes.
	MaxScheduleLen = 512
	// MaxAttempts is the highest limit on the attempts in one period.
	MaxAttempts = 1000
	// MaxUnixMilli is the latest time of a run, at the start of the year 2200.
	MaxUnixMilli = 7_258_118_400_000
)

// A Period is the time in which a job should succeed once, in Unix milliseconds. It excludes End.
type Period struct{ Start, End uint64 }

// IsValid reports whether p is not empty, and lies between the years 1970 and 2200.
func (p Period) IsValid() bool { return 0 < p.Start && p.Start < p.End && p.End <= MaxUnixMilli }

// Length returns the duration of p.
func (p Period) Length() time.Duration { return time.Duration(p.End-p.Start) * time.Millisecond }

// Slack returns the time by which a job may be late in a period of the given length.
func Slack(length time.Duration) time.Duration { return min(length/2, 2*time.Hour) }

// Bounds of a job's expected interval.
const (
	MinJobInterval = time.Second
	MaxJobInterval = 366 * 24 * time.Hour
)

// JobStatus summarizes the state of a job.
type JobStatus uint8

// Job statuses. The numeric values must never change.
const (
	JobUnknown     JobStatus = 0 // no run has ended, or the last one reported no outcome
	JobSucceeded   JobStatus = 1 // the last run succeeded
	JobRunning     JobStatus = 2 // a run is in progress
	JobOverdue     JobStatus = 3 // the next run or success is late
	JobInterrupted JobStatus = 4 // the last run was interrupted
	JobFailed      JobStatus = 5 // the last run failed or could not start
	JobHung        JobStatus = 6 // a run has outlasted its period
	JobUnmonitored JobStatus = 7 // the job has no interval, and matches no job prefix of the node
	JobMissed      JobStatus = 8 // a period has ended without a success, and none has followed
)

// String returns the name of the status.
func (s JobStatus) String() string {
	return enumName(int(s),
		"unknown", "succeeded", "running", "overdue", "interrupted", "failed", "hung", "unmonitored", "missed")
}

// Failing reports whether the job is overdue, interrupted, failed, hung or missed.
func (s JobStatus) Failing() bool { return (JobOverdue <= s && s <= JobHung) || s == JobMissed }
