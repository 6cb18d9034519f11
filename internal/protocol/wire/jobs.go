package wire

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// ListJobs requests the jobs whose names start with a prefix, in bytewise order of name. The
// response omits the jobs that the caller may not see.
type ListJobs struct {
	ID     uint64       // request ID
	Trace  TraceContext // trace context of the caller
	Stale  bool         // true for a stale read; false for a linearizable read
	Prefix string       `wire:"512"` // name prefix; empty matches all jobs
	After  string       `wire:"512"` // name after which the listing starts
}

// Type returns [TypeListJobs].
func (*ListJobs) Type() Type { return TypeListJobs }

// JobsReply is the response to ListJobs.
type JobsReply struct {
	ID   uint64 // request ID
	Now  uint64 // the node's Unix time in milliseconds, on which the statuses are based
	Full bool   // true if the job table is full, so that jobs may be missing
	More bool   // true if more jobs follow the last one
	Jobs []Job  `wire:"1000"` // one page of jobs
}

// Type returns [TypeJobsReply].
func (*JobsReply) Type() Type { return TypeJobsReply }

// Job is a row of the job table. Its times are Unix times in milliseconds, or 0 if there is none.
type Job struct {
	Name string `wire:"512"` // lock name
	// Status is 0 (unknown), 1 (succeeded), 2 (running), 3 (overdue), 4 (interrupted), 5 (failed),
	// 6 (hung), 7 (unmonitored) or 8 (missed).
	Status      locktypes.JobStatus
	Interval    time.Duration // declared time between successes, or 0
	LastSuccess uint64        // time of the last success
	Due         uint64        // time after which the job is overdue
	Last        JobRun        // last run that ended
	Running     JobRun        // oldest run in progress

	Schedule string `wire:"512" optional:"true"` // declared schedule, or empty
	Missed   uint64 `optional:"true"`            // end of the last period without a success
}

// JobRun describes one run of a job.
type JobRun struct {
	Token    uint64               // fencing token; 0 if there is no such run
	Duration time.Duration        // time from the grant to the end of the run, or until now
	Ended    uint64               // Unix time of the end in milliseconds; 0 if running or unknown
	Result   locktypes.WorkResult // result of a run that has ended
	Metadata []byte               `wire:"4096"` // metadata of the holder
	Account  string               `wire:"64"`   // authenticated identity of the holder
}

// ForgetJob removes a lock from the job table. It requires no session and is safe to retry. If the
// lock is not a job, the outcome is Gone.
type ForgetJob struct {
	ID    uint64       // request ID
	Trace TraceContext // trace context of the caller
	Name  string       `wire:"512"` // lock name
}

// Type returns [TypeForgetJob].
func (*ForgetJob) Type() Type { return TypeForgetJob }
