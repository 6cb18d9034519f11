// Package cron runs each scheduled job on only one of several replicas. It implements the Locker
// and Elector interfaces of gocron v2 (github.com/go-co-op/gocron/v2) without importing that
// module.
//
// A [Locker] acquires one lock for each run, so the jobs spread over the replicas:
//
//	locker, err := cron.NewLocker[gocron.Lock](c, "jobs/", 50*time.Second)
//	...
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
// With [RetryFailed] and [Wait], the other replicas stand by and finish a run that fails. [AtMost]
// limits the time of a run, and [ExpectEvery] reports a job that is overdue.
//
// An [Elector] runs all jobs on one replica until that replica exits or loses its leadership:
//
//	elector, err := cron.NewElector(c, "scheduler", 10*time.Second)
//	...
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
//
// gocron does not cancel a job when its lock is lost. The job must call [Locker.Context] or
// [Elector.Context], which also provide the fencing token.
//
// gocron skips a run after any error from a Locker or an Elector, and does not log the error. This
// package therefore logs every error except [client.ErrNotAcquired], which indicates that another
// replica is responsible for the run.
package cron
