//go:build unix

package schedulers_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// gocronVariable makes the test binary run as a replica. Its value is "locker" or "elector".
const gocronVariable = "TEST_GOCRON_REPLICA"

func TestMain(m *testing.M) {
	if mode := os.Getenv(gocronVariable); mode != "" {
		runGocron(mode)
	}
	packageDir = must(os.MkdirTemp("", "lockd-package-"))
	testcluster.Main(m)
	java.Remove()
	must(0, os.RemoveAll(packageDir))
}

// runGocron runs a replica until the process is killed. doc.go specifies its behavior.
func runGocron(mode string) {
	newClient := func(ttl time.Duration) *client.Client {
		return must(client.New(client.Config{Endpoints: []string{os.Getenv("LOCKD_ENDPOINTS")}, TTL: ttl}))
	}
	c, patient := newClient(ttl), newClient(5*time.Minute)
	every := gocron.DurationJob(500 * time.Millisecond)
	var scheduler gocron.Scheduler
	if mode == "elector" {
		elector := must(cron.NewElector(c, "jobs/work", minHold))
		scheduler = must(gocron.NewScheduler(gocron.WithDistributedElector(reportingElector{elector})))
		must(scheduler.NewJob(every, gocron.NewTask(work, jobContext(elector.Context)),
			gocron.WithSingletonMode(gocron.LimitModeReschedule)))
	} else {
		locker := must(cron.NewLocker[gocron.Lock](c, "jobs/", minHold))
		hourlyLocker := must(cron.NewLocker[gocron.Lock](patient, "jobs/", time.Hour))
		listen := gocron.WithGlobalJobOptions(gocron.WithEventListeners(lockErrorListener(gocron.AfterLockError)))
		scheduler = must(gocron.NewScheduler(gocron.WithDistributedLocker(locker), listen))
		must(scheduler.NewJob(every, gocron.NewTask(work, jobContext(locker.Context)), gocron.WithName("work")))
		must(scheduler.NewJob(every, gocron.NewTask(hourly, jobContext(hourlyLocker.Context)),
			gocron.WithName("hourly"), gocron.WithDistributedJobLocker(hourlyLocker)))
	}
	scheduler.Start()
	// This job has its own scheduler, because it uses neither the Locker nor the Elector.
	plain := must(gocron.NewScheduler())
	must(plain.NewJob(gocron.CronJob(periodicSchedule, true), gocron.NewTask(callPeriodic, patient)))
	plain.Start()
	select {}
}

func callPeriodic(ctx context.Context, c *client.Client) {
	errFirstRun := errors.New("the first run in a period fails")
	start, outcome := time.Now(), "skipped"
	err := cron.RunOnce(c, "jobs/periodic", periodicSchedule, func(context.Context) error {
		if os.Mkdir(fmt.Sprint("period-", start.UnixMilli()/periodLength.Milliseconds()), 0o700) == nil {
			outcome = "failed"
			return errFirstRun
		}
		outcome = "succeeded"
		return nil
	})(ctx)
	if err == nil || errors.Is(err, errFirstRun) {
		appendLine("calls", outcome, start.UnixMilli(), time.Now().UnixMilli())
	}
}

type jobContext func(context.Context) (context.Context, context.CancelFunc)

func hourly(ctx context.Context, withLock jobContext) {
	ctx, cancel := withLock(ctx)
	defer cancel()
	token, _ := client.TokenFrom(ctx)
	report("hourly", "start", rand.Text(), token)
}

func work(ctx context.Context, withLock jobContext) {
	ctx, cancel := withLock(ctx)
	defer cancel()
	run := rand.Text()
	token, _ := client.TokenFrom(ctx)
	report("work", "start", run, token)
	for done := false; !done; {
		select {
		case <-ctx.Done():
			done = true
		case <-time.After(pollInterval):
			_, err := os.Stat(run)
			done = err == nil
		}
	}
	report("work", "stop", run, token)
	if ctx.Err() == nil {
		report("work", "held", run, token)
	} else {
		report("work", "lost", run, token)
	}
}

// A reportingElector reports the errors of an Elector, for which gocron has no listener.
type reportingElector struct{ gocron.Elector }

func (e reportingElector) IsLeader(ctx context.Context) error {
	err := e.Elector.IsLeader(ctx)
	reportOutcome("work", err)
	return err
}

// lockErrorListener infers gocron's job ID type, which would otherwise require another import.
func lockErrorListener[ID any](listen func(func(ID, string, error)) gocron.EventListener) gocron.EventListener {
	return listen(func(_ ID, job string, err error) { reportOutcome(job, err) })
}

func reportOutcome(job string, err error) {
	switch {
	case errors.Is(err, client.ErrNotAcquired):
		report(job, "skip")
	case errors.Is(err, client.ErrUnavailable):
		report(job, "error")
	}
}

func report(words ...any) { appendLine("events", words...) }

func appendLine(name string, words ...any) {
	file := must(os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0))
	must(fmt.Fprintln(file, append([]any{os.Getenv("LOCKD_IDENTITY")}, words...)...))
	must(0, file.Close())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
