package lockd_test

import (
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
)

// This file writes and checks the schedules and periods of cluster version 9.

// storedSchedule has periods that outlast the writing of a data directory.
const storedSchedule = "0 0 29 2 * UTC"

// fillSchedules creates a success, a failure, a run and a standby, under a name prefix.
func (w *dirWriter) fillSchedules(prefix string) {
	once := []client.Option{client.Every(storedSchedule), client.Attempts(1)}
	w.finish(prefix+"schedule/succeeded", storedSuccess, once...)
	w.finish(prefix+"schedule/failed", storedFailure, once...)
	w.lock(prefix+"schedule/running", once...)
	w.addWaiter(prefix+"schedule/running", once...)
}

// checkSchedules verifies the state that fillSchedules created, in a copy of the lock table.
func checkSchedules(t *testing.T, table *locktable.Table, prefixes []string) {
	t.Helper()
	for _, prefix := range prefixes {
		var period locktable.Period
		for job := range table.JobsFrom(prefix + "schedule/running") {
			period = job.Schedule.Running
			break
		}
		for name, want := range map[string]locktable.Code{
			"succeeded": locktable.Skipped, "failed": locktable.RunFailed, "running": locktable.RunUnfinished,
		} {
			if got := tryRun(t, table, prefix+"schedule/"+name, period); got != want {
				t.Errorf("a run of %sschedule/%s is %v, want %v", prefix, name, got, want)
			}
		}
	}
}

// checkOldSuccesses verifies that a success under cluster version 8 completes its period of a new
// schedule, and that a failure does not. It uses a copy of the lock table.
func checkOldSuccesses(t *testing.T, table *locktable.Table, state storedState) {
	t.Helper()
	start := uint64(state.writtenAt().Add(-time.Hour).UnixMilli())
	period := locktable.Period{Start: start, End: start + uint64(storedInterval.Milliseconds())}
	for _, prefix := range state.Scenarios {
		for name, want := range map[string]locktable.Code{
			"job/repeated": locktable.Skipped, "retry/succeeded": locktable.Skipped,
			"job/not-started": locktable.Granted,
		} {
			if got := tryRun(t, table, prefix+name, period); got != want {
				t.Errorf("a run of %s is %v, want %v", prefix+name, got, want)
			}
		}
	}
}

// tryRun requests the only attempt in a period.
func tryRun(t *testing.T, table *locktable.Table, name string, period locktable.Period) locktable.Code {
	t.Helper()
	stored, _ := table.Lock("exclusive", 1)
	o := &locktable.Options{Every: storedSchedule, Attempts: 1, Period: period, UnixMilli: period.Start}
	return applyAs(t, table, stored.Holders[0], func(r locktable.Request) locktable.Command {
		return &locktable.Acquire{
			Options: o, Request: r,
			Names: []string{name}, Mode: locktable.Exclusive, Owner: r.Seq,
		}
	}).Code
}
