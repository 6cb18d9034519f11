// Package schedulers tests the clients' support for scheduled jobs with real schedulers:
// APScheduler, Celery, node-cron, gocron and Quartz. It also runs the examples in docs/cron.md and
// docs/supervision.md, including those for Spring, cron, systemd, OpenTofu and Django.
//
// # Replica protocol
//
// A replica is a process that schedules two jobs at least once per second. It appends events to
// the file "events" in its working directory, one per line, in the form "REPLICA JOB KIND [RUN
// TOKEN]". REPLICA is the value of LOCKD_IDENTITY, and RUN is any unique word.
//
// The job "hourly" has a minimum hold time of one hour. It reports "start" and returns. Its client
// has a TTL of five minutes, because a lock that expired before the start would block the job for
// the whole hour.
//
// The job "work" has a minimum hold time of one second, and a client with a TTL of two seconds. It
// reports "start", and waits until a file named RUN exists or its lock is lost. It then reports
// "stop", checks its lock, and reports "held" or "lost". After "held", the lock is therefore known
// to have been valid from "start" to "stop".
//
// For both jobs, the replica reports "skip" or "error" when its scheduler observes a skipped or a
// failed call.
package schedulers
