// Package cron runs each scheduled job on only one of several replicas. It works with gocron v2
// (github.com/go-co-op/gocron/v2) without importing that module.
//
// [RunOnce] wraps a job so that it succeeds once in each period of its schedule:
//
//	const schedule = "CRON_TZ=Europe/Berlin 0 3 * * *"
//	task := cron.RunOnce(c, "jobs/report", schedule, writeReport)
//	_, err := scheduler.NewJob(gocron.CronJob(schedule, false), gocron.NewTask(task))
//
// The other replicas stand by, and finish a run that fails. A standby occupies one of the slots of
// gocron.WithLimitConcurrentJobs.
//
// The scheduler's Shutdown cancels the contexts of running jobs. To let them finish, call
// [client.Client.Shutdown] first.
//
// # Jobs without a schedule
//
// A [Locker] implements gocron.Locker. It acquires one lock for each run, and suppresses other runs
// for a fixed time:
//
//	locker, err := cron.NewLocker[gocron.Lock](c, "jobs/", 50*time.Second)
//	...
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//
// An [Elector] runs all jobs on one replica until that replica exits or loses its leadership:
//
//	elector, err := cron.NewElector(c, "scheduler", 10*time.Second)
//	...
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
//
// An Elector has no lock per job, so add gocron.WithSingletonMode, or a slow job can overlap with its
// next run. With either type, avoid gocron.LimitModeWait, because a late call repeats a run.
//
// gocron does not cancel a job when its lock is lost. The job must call [Locker.Context] or
// [Elector.Context], which also provide the fencing token.
//
// gocron skips a run after any error from a Locker or an Elector, and does not log the error. This
// package therefore logs every error, unless it indicates that another replica is responsible for
// the run.
package cron
