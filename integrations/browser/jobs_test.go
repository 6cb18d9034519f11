package browser_test

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// finish releases a lock with a result.
func finish(t *testing.T, held *client.Lock, result client.Result) {
	t.Helper()
	if err := held.SetResult(result); err != nil {
		t.Fatal(err)
	}
	mustUnlock(t, held)
}

// TestFailedJobs follows failed and killed jobs through the overview, the list and the history.
func TestFailedJobs(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	worker := connect(t, c.Endpoints(), "worker")
	failure := client.Result{Outcome: client.OutcomeFailed, ExitCode: 3, Message: "disk full"}
	hourly := client.ExpectEvery(time.Hour)
	finish(t, mustLock(t, worker, "ordinary"), failure)
	finish(t, mustLock(t, worker, "recovered", hourly), failure)
	finish(t, mustLock(t, worker, "failed", hourly), failure)
	holdWithFaults(t, c, "killed", 5*time.Second, hourly).kill()
	mustLock(t, worker, "killed", hourly) // waits until the session has expired
	finish(t, mustLock(t, worker, "recovered", hourly), client.Result{Outcome: client.OutcomeSucceeded})
	leader, err := worker.Campaign(t.Context(), "election", nil)
	if err != nil {
		t.Fatal(err)
	}
	finish(t, leader.Lock, client.Result{Outcome: client.OutcomeInterrupted})

	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("h1.warning", "2 jobs need attention")
	page.waitForList("#jobs ~ table tbody th", "failed, killed")
	page.waitForText("[data-key='job killed']", "it stopped without a result; now running for")
	page.waitForText("[data-key='job killed'] + tr", "Last run by: victim")
	page.waitForText("[data-key='job failed']", "failed exit code 3, “disk full”")
	page.waitForList("#longest-waits ~ table [data-label='Blocked by']", "victim")

	page.navigate("/locks", "Locks")
	page.waitForList("tbody th", "failed, killed")
	page.waitForText("[data-key='lock failed']", "failed exit code 3")

	page.navigate("/jobs", "Jobs")
	page.waitForList("tbody .badge", "failed, interrupted, succeeded")
	page.navigate("/lock/killed", "killed")
	page.waitForList("#job ~ table .badge", "interrupted")
	page.waitForText("#history ~ table", "interrupted expired, holder disconnected")
	page.waitForText("#history ~ table [data-label=Work]", "≤")

	page.navigate("/history", "History")
	page.waitForList("#holds ~ table [data-label='Blocked by'] .client", "victim")
	// The name or ID of a control hides the form's member of that name, such as contains.
	const shadowing = `[...document.querySelectorAll('form input')].flatMap((e) => [e.id, e.name])
		.filter((name) => name in HTMLFormElement.prototype).join()`
	if names := eval[string](page, shadowing); names != "" {
		t.Errorf("the inputs %q hide members of their form", names)
	}
	page.click(".filters a[href*='outcome=failed&']")
	page.waitForList("#holds ~ table tbody th", "failed, recovered, ordinary")
	page.navigate("/history?latest=true", "History")
	page.waitForText("#holds ~ table .badge", "leader stopped")
}

// TestJobStatusComesFromNode checks that the UI derives no status from the history or the last run.
func TestJobStatusComesFromNode(t *testing.T) {
	t.Parallel()
	api := startHistoryAPI(t, []object{pastHold("a", 9, 9, nil), pastHold("a", 8, 8, nil), pastHold("a", 7, 7, nil)})
	api.edit("/v1/jobs", func(table object) {
		table["total_failing"] = 2
		table["jobs"] = []object{
			{
				"name": "a", "status": "unmonitored", "failing": false,
				"last_run": object{"outcome": "failed", "host": "h"},
			},
			{
				"name": "b", "status": "overdue", "failing": true, "interval_ms": 60_000,
				"last_run": object{"outcome": "succeeded", "host": "h"},
			},
			{
				"name": "c", "status": "missed", "failing": true, "schedule": "<b>@daily</b>",
				"missed": testStart.Add(-time.Hour),
			},
		}
	})
	page := openTab(t, api.address, 1280)
	page.waitForText("#jobs ~ .issues", "The job table is full")
	page.click("#jobs ~ .note a[href='#/jobs']")
	page.waitForList("tbody :is(th, .badge, [data-label=Every])",
		"b, overdue, 1m, c, missed, <b>@daily</b>, a, unmonitored, not set")
	page.waitForText("[data-key='job c']", "the period ended at")
	page.waitForText("[data-key='job c'] [data-label='Last missed']", "ago")
}

func TestEndedStandbyIsNotAProblem(t *testing.T) {
	t.Parallel()
	api := startHistoryAPI(t, nil)
	for _, pattern := range []string{"/v1/history", "/v1/locks/{name}/history"} {
		api.edit(pattern, func(history object) {
			history["holds"], history["summaries"], history["wait_summaries"] = []any{}, []any{}, []any{}
			history["failed_waits"] = []object{pastHold("a", 9, 5, object{"outcome": "period over", "standby": true})}
		})
	}
	page := openTab(t, api.address, 1280)
	page.waitForText("#longest-waits ~ .empty", "None")
	page.navigate("/lock/a", "a")
	page.waitForText("rect.standby", "worker: period over")
	page.waitForList("#failed-waits, #standbys", "Standbys that did not run")
}

func TestFinishedJobIsNotStuck(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	held, err := connect(t, c.Endpoints(), "worker").Lock(t.Context(), "mail", client.AtLeast(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	finish(t, held, client.Result{Outcome: client.OutcomeSucceeded})
	enqueue(t, c, "mail")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("#attention ~ .empty", "None found")
	page.navigate("/locks", "Locks")
	page.waitForText("[data-key='lock mail']", "finished: succeeded free in 59m")
	page.navigate("/lock/mail", "mail")
	page.waitForText(".lead", "has finished (succeeded). The lock becomes free in 59m")
	page.waitForList("[data-key=findings]", "")
	page.waitForText("#history ~ table", "succeeded free at")
	page.click("#holders ~ table td button")
	page.waitForText("dialog", "the job can run again")
	page.press("rerun" + kb.Enter)
	page.waitForText(".lead", "Held by waiter")
}

func TestStandbysAreNotContention(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	if _, err := connect(t, c.Endpoints(), "leader").Campaign(t.Context(), "election", nil); err != nil {
		t.Fatal(err)
	}
	standby := connect(t, c.Endpoints(), "standby")
	go func() { _, _ = standby.Campaign(t.Context(), "election", nil) }() // blocks until the test ends
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForList(".stats div", "Locks1, Holds1, Waiting now0, Standbys1, Sessions2")
	page.waitForText("#contended ~ .empty", "No requests have had to wait")
	page.navigate("/locks", "Locks")
	page.waitForList("[data-label=Waiting]", "1 standby")
	page.navigate("/sessions", "Sessions")
	page.waitForList("[data-label='Waits for'] a", "election")

	enqueue(t, c, "election")
	page.navigate("/lock/election", "election")
	page.waitForText(".lead", "with 1 waiter and 1 standby")
	page.waitForText("rect.standby", "standby: on standby")
	page.navigate("/locks", "Locks")
	page.waitForList("[data-label=Waiting]", "1 and 1 standby")
}

// TestMissingFiguresAreMarked checks unknown waits, and a wait that no listed hold explains.
func TestMissingFiguresAreMarked(t *testing.T) {
	t.Parallel()
	summary := object{
		"name": "a", "from": testStart.Add(-29 * time.Minute), "to": testStart.Add(-20 * time.Minute), "count": 99,
		"held_ms": 1000, "longest_ms": 100, "waited_ms": 0, "longest_wait_ms": 0, "waited_unknown": true,
	}
	api := startHistoryAPI(t, []object{
		pastHold("a", 30, 29, object{"waited_unknown": true}),
		pastHold("a", 20, 19, object{"waited_ms": 10 * 60_000}),
	}, summary)
	page := openTab(t, api.address, 1280)
	page.navigate("/history", "History")
	page.waitForList("[data-label=Waited]", "10m, unknown")
	page.waitForList("[data-label='Blocked by']", "summarized holds, ")
	page.waitForList("[data-label='Total wait'], [data-label='Longest wait']", "unknown, unknown")
	page.waitForText("#coverage", "Some waits are unknown")
	page.waitFor(`!document.getElementById('coverage').textContent.includes('Complete')`)
}
