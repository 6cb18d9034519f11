//go:build unix

package inspectcmd

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestJobsListsAndForgets(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	checkOutput(t, endpoint, "jobs", 0, `^lockd: no jobs; .* --every`)
	checkOutput(t, endpoint, "jobs -o json", 0, `"jobs": \[\]`)
	hourly := client.ExpectEvery(time.Hour)
	finishJob(t, clitest.MustLock(t, c, "a/failed", hourly), failedRun)
	finishJob(t, clitest.MustLock(t, c, "a/ordinary"), failedRun)
	finishJob(t, clitest.MustLock(t, c, "forget", hourly),
		client.Result{Outcome: client.OutcomeSucceeded, Message: "\x1b[2J"})
	clitest.MustLock(t, c, "forget", hourly)

	const (
		failed  = `a/failed +failed +1h +- +- +\S+ ago +\S+ +failed, exit code 3: "disk full"\n`
		running = `forget +running +1h +\S+ ago +the-test.* for \S+ +\S+ ago +\S+ +succeeded: "[^\x1b]+"\n`
	)
	checkOutput(t, endpoint, "jobs", 0, `^NAME.*\n`+failed+running+`$`)
	checkOutput(t, endpoint, "jobs a/ --stale", 0, `^NAME.*\n`+failed+`$`)
	checkOutput(t, endpoint, "jobs -- forget", 0, `^NAME.*\n`+running+`$`)
	checkOutput(t, endpoint, "jobs a/ -o json", 0, `"status": "failed",\s+"failing": true,\s+"interval_ms": 3600000`)
	checkOutput(t, endpoint, "jobs --failing", 0, `^NAME.*\n`+failed+`$`)
	checkOutput(t, endpoint, "jobs --failing -o json", 0, `"total": 2,\s+"total_failing": 1,[^}]+"a/failed"`)
	checkOutput(t, endpoint, "jobs --failing f", 0, `^lockd: no job needs attention \(1 checked\)`)
	checkOutput(t, endpoint, "jobs list", 0, `no job's name starts with "list"`)
	checkOutput(t, endpoint, "jobs rm a/failed", exit.Usage, `lockd jobs forget NAME`)
	checkOutput(t, endpoint, "jobs a/failed forget", exit.Usage, `lockd jobs forget NAME`)
	checkOutput(t, endpoint, "jobs forget", exit.Usage, `missing NAME`)
	checkOutput(t, endpoint, "jobs forget a/ordinary a/failed", exit.Failure,
		`forgot job "a/failed"\n.*no such job: "a/ordinary"`)
	checkOutput(t, endpoint, "jobs forget forget -o json", 0, `"forgotten": \[\s+"forget"`)
	checkOutput(t, endpoint, "jobs", 0, `^lockd: no jobs`)
}

func TestJobsAndWhyShowSchedule(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	finishJob(t, clitest.MustLock(t, c, "yearly", client.Every("0 0\t1 1 * UTC")), succeededRun)
	checkOutput(t, endpoint, "jobs", 0, `LAST SUCCESS +HOLDER.*\nyearly +succeeded +0 0[^\t]+1 1 \* UTC +\S+ ago +- `)
	checkOutput(t, endpoint, "why yearly", 0,
		`job status: succeeded\n  schedule +0 0[^\t]+1 1 \* UTC\n  last run .*\n  success .*\n$`)

	// The request is repeated if it falls on the end of a period.
	clitest.WaitFor(t, "a run has succeeded", func() bool {
		work := func(context.Context, *client.Lock) error { return nil }
		return c.WithLock(t.Context(), "stopped", work, client.Every("2s")) == nil
	})
	clitest.WaitFor(t, "the job has missed a period", func() bool {
		table, err := c.Job(t.Context(), "stopped")
		return err == nil && table.Jobs[0].Status == client.JobMissed
	})
	checkOutput(t, endpoint, "jobs --failing", 0, `LAST MISSED.*\nstopped +missed +2s +\S+ ago +\S+ ago +- .*\n$`)
	checkOutput(t, endpoint, "jobs stopped -o json", 0, `(?s)"failing": true,\s+"schedule": "2s".*"missed": "20`)
	checkOutput(t, endpoint, "why stopped", 0,
		`(?s)job status: missed\n  schedule +2s\n.*  missed +the period until .*jobs forget stopped\n`)
}

func TestFullJobTableWarns(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node := clitest.StartCluster(t, 1).Addresses(0)
	c := clitest.NewClient(t, node.Client)
	const batchSize = 50
	for n := 0; n < client.MaxJobs; n += batchSize {
		names := make([]string, batchSize)
		for i := range names {
			names[i] = fmt.Sprint(n + i)
		}
		if _, err := c.LockAll(t.Context(), names, client.ExpectEvery(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	checkOutput(t, node.Client, "jobs 999", 0, `warning: the job table is full.*lockd jobs forget`)
	stdout, _, _ := runAgainst(t, node.Client, "doctor", "--http", node.HTTP, "-o", "json")
	if !strings.Contains(stdout, "the job table is full") {
		t.Errorf("lockd doctor does not report the full table:\n%s", stdout)
	}
}

func TestWhyReportsFailingJob(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	often, hourly := client.ExpectEvery(time.Second), client.ExpectEvery(time.Hour)
	finishJob(t, clitest.MustLock(t, c, "late", often), succeededRun)
	hung := clitest.MustLock(t, c, "hung", often)
	finishJob(t, clitest.MustLock(t, c, "failed", hourly), failedRun)
	finishJob(t, clitest.MustLock(t, c, "healthy", hourly), succeededRun)
	clitest.WaitFor(t, "the job is hung", func() bool {
		table, err := c.Jobs(t.Context(), "hung")
		return err == nil && table.Jobs[0].Status == client.JobHung
	})
	const past = ` +\d+-\d+-\d+ \S+ \(\S+ ago\)\n`
	checkOutput(t, endpoint, "why late", 0, `^"late" is free.*\n\njob status: overdue\n.*\n  success`+past+`  due`+past)
	checkOutput(t, endpoint, "why late", 0, `scheduler.*\n  lockd .*jobs forget late\n`)
	checkOutput(t, endpoint, "why hung", 0,
		fmt.Sprintf(`(?s)job status: hung\n  success +none\n.*may be hung.*lockd break hung --token %d`, hung.Token()))
	checkOutput(t, endpoint, "why failed --stale", 0,
		`job status: failed\n  last run +failed, exit code 3: "disk full" \(\S+ ago.*\)\n  success +none\n\n`)
	_, stderr, _ := clitest.Run(t, endpoint, "lock", "limited", "--at-most", "1ms")
	if !strings.Contains(stderr, "time limit") {
		t.Errorf("the hold did not end at its time limit:\n%s", stderr)
	}
	checkOutput(t, endpoint, "why limited", 0, `previous run was interrupted: "time limit of 1ms exceeded"`)
	checkOutput(t, endpoint, "why healthy", 0, `granted now\n$`)
	checkOutput(t, endpoint, "why fail", 0, `granted now\n$`)
	checkOutput(t, endpoint, "why late -o json", 0, `(?s)"obstacle": "none".*"job": \{.*"status": "overdue"`)
	checkOutput(t, endpoint, "why fail -o json", 0, `"unusually_long": false\n\}`)
}
