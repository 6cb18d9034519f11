package httpapi_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// daily is the schedule of the tests. A bubble starts at midnight, on Saturday, January 1, 2000.
const daily = `"every":"0 0 * * * UTC"`

// run requests a run of the job "a", and returns the URL of its lease. It expects the problem with
// the given code and exit code, or a grant if want is "".
func (n *testNode) run(fields, want string) (url string) {
	n.t.Helper()
	var response struct {
		URL, Code, Detail string
		ExitCode          int `json:"exit_code"`
	}
	got := ""
	if status := n.doJSON("POST", "/v1/locks/a", "{"+fields+"}", &response); status != 200 {
		got = fmt.Sprint(status, " ", response.Code, " ", response.ExitCode)
	}
	if got != want {
		n.t.Fatalf("%s: got %q (%s), want %q", fields, got, response.Detail, want)
	}
	return response.URL
}

// report releases a lease with an exit code.
func (n *testNode) report(url string, exitCode, wantStatus int) {
	n.t.Helper()
	if status := n.doJSON("DELETE", fmt.Sprint(url, "?exit_code=", exitCode), "", nil); status != wantStatus {
		n.t.Fatalf("release with exit code %d: got status %d, want %d", exitCode, status, wantStatus)
	}
}

func startedAt(t time.Time) string { return fmt.Sprintf(`,"started_at":%d`, t.Unix()) }

func TestPeriodSucceedsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		url := n.run(daily+","+idField, "")
		if again := n.run(daily+","+idField, ""); again != url {
			t.Errorf("the retry got the lease %s, want %s", again, url)
		}
		n.run(daily, "409 run-unfinished 75")
		n.run(daily+`,"wait":"5s"`, "409 run-unfinished 75")
		n.report(url, 3, 204)
		n.run(daily+`,"attempts":1`, "409 run-failed 75")
		n.report(n.run(daily+`,"attempts":2,"wait":"1m"`, ""), 0, 204)
		n.run(daily, "409 skipped 0")
		n.run(daily+`,"wait":"1m",`+idField, "409 skipped 0")
		n.doJSON("POST", "/v1/jobs:forget", `{"name":"a"}`, nil)
		n.run(daily, "")
	})
}

func TestLockMarksStandbys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.run(daily, "")
		var waiters sync.WaitGroup
		defer waiters.Wait()
		for _, body := range []string{"{" + daily + `,"wait":"5s"}`, `{"wait":"5s"}`} {
			waiters.Go(func() { n.doJSON("POST", "/v1/locks/a", body, nil) })
			time.Sleep(time.Second)
		}
		var lock apitypes.Lock
		n.doJSON("GET", "/v1/locks/a", "", &lock)
		if w := lock.Waiters; len(w) != 2 || !w[0].Standby || w[1].Standby {
			t.Errorf("got the waiters %+v, want a standby and an ordinary waiter", w)
		}
	})
}

func TestMissedRunStatesItsCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.run(daily+startedAt(time.Now().Add(-time.Hour)), "409 period-over 75")
		n.run(daily+`,"started_at":"2000-01-02T02:00:00+01:00"`, "409 clock-ahead 75")
		n.run("", "")
		n.run(daily, "409 run-blocked 75")
	})
}

func TestFastHostSelectsComingPeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.report(n.run(`"every":"1m"`, ""), 0, 204)
		next := time.Now().Truncate(time.Minute).Add(time.Minute)
		time.Sleep(time.Until(next) - 5*time.Second)
		n.run(`"every":"1m"`, "409 skipped 0")
		n.run(`"every":"1m"`+startedAt(next), "")
	})
}

func TestReleaseReportsWhetherSuccessIsRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		expired := n.run(daily+`,"ttl":"1s"`, "")
		time.Sleep(20 * time.Second)
		n.report(expired, 0, 410)
		url := n.run(daily, "")
		n.report(url, 0, 204)
		n.report(url, 0, 204)
		n.report(url, 1, 410)
		n.report(expired, 0, 410)

		ordinary := n.run("", "")
		n.report(ordinary, 0, 204)
		n.report(ordinary, 0, 410)
	})
}

func TestJobListFollowsSchedule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		const everyMinute = `"every":"* * * * *"`
		start := time.Now().Truncate(time.Minute)
		wantAt := func(elapsed time.Duration, want string) {
			t.Helper()
			time.Sleep(time.Until(start.Add(elapsed)))
			var table apitypes.JobTable
			n.doJSON("GET", "/v1/jobs?name=a", "", &table)
			job := table.Jobs[0]
			missed, _ := time.Parse(time.RFC3339, job.Missed)
			if got := fmt.Sprint(job.Status, " ", job.Failing, " ", missed.Minute(), " ", job.Schedule); got != want {
				t.Errorf("after %v: got %q, want %q", elapsed, got, want)
			}
		}
		n.report(n.run(everyMinute, ""), 0, 204)
		wantAt(80*time.Second, "succeeded false 0 * * * * *")
		wantAt(100*time.Second, "overdue true 0 * * * * *")
		wantAt(125*time.Second, "missed true 2 * * * * *")
		n.report(n.run(everyMinute, ""), 0, 204)
		wantAt(130*time.Second, "succeeded false 2 * * * * *")
	})
}

func TestInvalidRunIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for fields, want := range map[string]string{
			`"every":""`:                          "every is empty",
			`"every":"0 3 * * *"`:                 "time zone is missing",
			`"every":"24h"`:                       "at most 1h",
			`"attempts":1`:                        "require every",
			`"started_at":1`:                      "require every",
			daily + `,"attempts":0`:               "not between 1 and 1000",
			daily + `,"shared":true`:              "one exclusive lock",
			daily + `,"expect_every":"1h"`:        "mutually exclusive",
			daily + `,"started_at":1800000000000`: "Unix time in seconds",
			daily + `,"started_at":"NaN"`:         "Unix time in seconds",
			daily + `,"started_at":""`:            "Unix time in seconds",
		} {
			var p struct{ Detail string }
			status := n.doJSON("POST", "/v1/locks/a", "{"+fields+"}", &p)
			if status != 400 || !strings.Contains(p.Detail, want) {
				t.Errorf("%s: got %d %q, want 400 with %q", fields, status, p.Detail, want)
			}
		}
	})
}
