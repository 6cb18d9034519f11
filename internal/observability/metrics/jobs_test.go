package metrics

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

func sampleJobs() []wire.Job {
	run := func(outcome locktypes.Outcome) wire.JobRun {
		return wire.JobRun{Token: 1, Result: locktypes.WorkResult{Outcome: outcome}}
	}
	return []wire.Job{
		{Name: "failing", Status: locktypes.JobFailed, Last: run(locktypes.Failed)},
		{Name: "first", Status: locktypes.JobHung, Due: 3000},
		{Name: "late", Status: locktypes.JobOverdue, Last: run(locktypes.Succeeded), LastSuccess: 1500, Due: 9000},
		{Name: "missed", Status: locktypes.JobMissed, Schedule: `CRON_TZ="UTC" @daily`, Missed: 6000},
		{Name: "plain", Status: locktypes.JobUnknown, Last: run(locktypes.NoOutcome)},
		{Name: "retired", Status: locktypes.JobUnmonitored, Last: run(locktypes.Failed)},
	}
}

func TestJobMetrics(t *testing.T) {
	m, scrape := newTestMetrics(t)
	recordAll(t, m)
	want := []string{
		`lockd_job_due_timestamp_seconds{lockd_lock_name="first"} 3`,
		`lockd_job_due_timestamp_seconds{lockd_lock_name="late"} 9`,
		`lockd_job_last_outcome{lockd_lock_name="failing",lockd_outcome="failed"} 1`,
		`lockd_job_last_outcome{lockd_lock_name="late",lockd_outcome="succeeded"} 1`,
		`lockd_job_last_outcome{lockd_lock_name="plain",lockd_outcome="unknown"} 1`,
		`lockd_job_last_success_timestamp_seconds{lockd_lock_name="failing"} 0`,
		`lockd_job_last_success_timestamp_seconds{lockd_lock_name="late"} 1.5`,
		`lockd_job_missed_timestamp_seconds{lockd_lock_name="missed"} 6`,
		`lockd_job_status{lockd_lock_name="failing",lockd_status="failed"} 1`,
		`lockd_job_status{lockd_lock_name="first",lockd_status="hung"} 1`,
		`lockd_job_status{lockd_lock_name="late",lockd_status="overdue"} 1`,
		`lockd_job_status{lockd_lock_name="plain",lockd_status="unknown"} 1`,
		`lockd_job_status{lockd_lock_name="missed",lockd_schedule="CRON_TZ=\"UTC\" @daily",lockd_status="missed"} 1`,
		`lockd_job_table_free 1000`,
	}
	if diff := cmp.Diff(want, regexp.MustCompile(`(?m)^lockd_job_.*`).FindAllString(scrape(), -1)); diff != "" {
		t.Errorf("job metrics (-want +got):\n%s", diff)
	}
}

func TestFullJobTableFitsInScrape(t *testing.T) {
	tier.System(t)
	// In simulated time, the handler's timeout cannot turn this into a test of the machine's speed.
	synctest.Test(t, func(t *testing.T) {
		m, scrape := newTestMetrics(t)
		jobs := make([]wire.Job, locktypes.MaxJobs+locktypes.MaxPrefixJobs)
		for i := range jobs {
			jobs[i].Name = strconv.Itoa(i)
		}
		recordAllWith(t, m, jobs, nil)
		if got := strings.Count(scrape(), "\nlockd_job_status{lockd_lock_name="); got != len(jobs) {
			t.Errorf("got the status of %d jobs, want %d", got, len(jobs))
		}
	})
}

func TestJobRequestsHaveLabels(t *testing.T) {
	m, scrape := newTestMetrics(t)
	for kind, method := range map[wire.Type]string{wire.TypeListJobs: "List", wire.TypeForgetJob: "Forget"} {
		m.ServerEvents().Request(server.Request{Type: kind, Code: wire.OK})
		wantLines(t, scrape(), `rpc_server_call_duration_seconds_count{rpc_method="lockd.v1.Job/`+method+
			`",rpc_response_status_code="OK",rpc_system_name="lockd"} 1`)
	}
}
