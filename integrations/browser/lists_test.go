package browser_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// holdMany acquires the locks many/000000 and so on, in holds of 50 locks.
func holdMany(t *testing.T, c *client.Client, count int) (holds []*client.Lock) {
	t.Helper()
	const batchSize = 50
	for n := 0; n < count; n += batchSize {
		names := make([]string, batchSize)
		for i := range names {
			names[i] = fmt.Sprintf("many/%06d", n+i)
		}
		held, err := c.LockAll(t.Context(), names)
		check.OK(t, err)
		holds = append(holds, held)
	}
	return holds
}

// waitForRows blocks until the table of a section has the given number of visible rows.
func (page *tab) waitForRows(section string, want int) {
	page.t.Helper()
	page.waitFor(fmt.Sprintf(`document.querySelectorAll('%s ~ table tbody tr:not([hidden]) th').length === %d`,
		section, want))
}

func TestShortenedListOffersTheRest(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	for i := range 12 {
		_, err := holder.AcquireLease(t.Context(), fmt.Sprint("lease", i), time.Second)
		check.OK(t, err)
	}
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("#lost ~ table tfoot", "Showing 10 of 12")
	page.waitForRows("#lost", 10)
	page.click("#lost ~ table tfoot button")
	page.waitForRows("#lost", 12)

	_, err := holder.AcquireLease(t.Context(), "later", time.Second)
	check.OK(t, err)
	page.waitForRows("#lost", 13)
}

// TestOverviewOfManyLocks checks that problems are found beyond the locks that the overview lists.
func TestOverviewOfManyLocks(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	holdMany(t, holder, 1050)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("#attention ~ .empty", "None among the locks that were checked")
	page.waitForText("#longest-waits ~ .empty", "Not computed for more than 1,000 locks")

	mustLock(t, holder, "z/queue")
	for range 5 {
		enqueue(t, c, "z/queue")
	}
	holdWithFaults(t, c, "z/killed", time.Minute).kill()
	page.waitForList("#attention ~ table :is(th a, .badge)", "z/killed, Holder is disconnected, z/queue, Long queue")
	page.waitForText("h1.warning", "at least 2 holders need attention")
	page.navigate("/lock/z%2Fqueue", "z/queue")
	page.waitForText("[data-key=findings]", "5 requests have waited")
}

func TestStandbysOfJobAreNotALongQueue(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	page := openTab(t, api.address, 1280)
	for _, isStandby := range []bool{false, true} {
		api.edit("/v1/locks/{name}", func(lock object) {
			clear(lock)
			request := object{"identity": "a", "mode": "exclusive", "names": []any{}, "held_ms": 60_000}
			waiter := object{"identity": "b", "mode": "exclusive", "names": []any{}, "waited_ms": 60_000}
			waiter["standby"] = isStandby
			lock["name"], lock["held"], lock["waiting"], lock["why"] = "a", 1, 5, object{"obstacle": "held"}
			lock["holders"], lock["waiters"] = []object{request}, slices.Repeat([]object{waiter}, 5)
		})
		page.navigate("/lock/a", "a")
		page.waitForList("#queue small, [data-key=findings] strong",
			map[bool]string{false: "Long queue, 5 waiters", true: "5 standbys"}[isStandby])
	}
}

func TestSearchFindsHistoryOfQuietLock(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	mustUnlock(t, mustLock(t, holder, "reports/Quiet"))
	for _, held := range holdMany(t, holder, 1100) {
		mustUnlock(t, held)
	}
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/history", "History")
	page.waitForText("#holds", "the newest")
	page.navigate("/locks?find=quiet", "Search: quiet")
	page.click(".note a[href^='#/history']")
	page.waitForList("#holds ~ table tbody th", "reports/Quiet")
}

func TestSearchKeepsItsMode(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	mustLock(t, connect(t, c.Endpoints(), "Alice"), "a")
	mustLock(t, connect(t, c.Endpoints(), "Alfred"), "b")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/jobs", "Jobs")
	page.navigate("/locks?find=aL&by=holder", "Search: aL")
	page.waitForList("tbody th", "a, b")
	page.focusSearch()
	page.press(kb.Backspace)
	page.waitFor(`location.hash === '#/locks?by=holder'`)
	page.press("alf")
	page.waitForList("tbody th, .filters [aria-current]", "by holder, b")
	eval[bool](page, `history.back(), true`)
	page.waitFor(`document.title.startsWith('Jobs') && document.getElementById('search-input').value === ''`)
}

func TestControlsMatchURL(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/history", "History")
	page.click("#substring")
	page.press("not submitted")
	page.click(".filters a[href*='ended=expired&']")
	page.waitForList(".filters [aria-current]", "all holds, any, expired, 24h")
	page.waitFor(`document.getElementById('substring').value === ''`)

	page.navigate("/history?ended=closed,expired&since=2h", "History")
	page.waitForList(".filters [aria-current]", "all holds, any, closed,expired, 2h")
	page.navigate("/locks?for=5m", "Locks")
	page.waitForList("[aria-current]", "Locks, 5m")
	page.navigate("/jobs?failing=true", "Jobs")
	page.waitForList("header [aria-current]", "Jobs")
	page.navigate("/job", "Page not found")
}

// TestFailingJobsAreOnFirstPage has more jobs than fit on a page, and the failing ones sort last.
func TestFailingJobsAreOnFirstPage(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	worker := connect(t, c.Endpoints(), "worker")
	for i := range 222 {
		result := client.Result{Outcome: client.OutcomeSucceeded}
		if i > 200 {
			result = client.Result{Outcome: client.OutcomeFailed, Message: "disk full"}
		}
		finish(t, mustLock(t, worker, fmt.Sprintf("job%03d", i), client.Every("0 0 29 2 * UTC")), result)
	}
	host, err := os.Hostname()
	check.OK(t, err)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("h1.warning", "21 jobs need attention")
	page.waitForText("#jobs ~ .note", "Showing 10 of 21")
	page.click("#jobs ~ .note a")
	page.waitForList(".filters a", "All (222), Need attention (21)")
	page.waitFor(`document.querySelectorAll('tbody th').length === 21`)

	page.click(".filters a")
	page.waitForRows("#failing", 10)
	page.waitForList("[data-key='job job201'] :is([data-label=Status], [data-label=Host], [data-label=Every])",
		"failed “disk full”, "+host+" worker, 0 0 29 2 * UTC")
	page.click("a[rel=next]")
	page.waitFor(`document.querySelectorAll('tbody th').length === 22`)
	page.click("#filter-text")
	page.press("JOB22" + kb.Enter)
	page.waitForList(".filters a, tbody th", "All (2), Need attention (2), job220, job221")
	page.waitFor(`location.hash === '#/jobs?filter=JOB22'`)
}

func TestBreakNamesAllLocksOfHold(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	held, err := holder.LockAll(t.Context(), []string{"a", "b", "c"})
	check.OK(t, err)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/lock/b", "b")
	page.waitForList("#holders ~ table [data-label='Together with']", "a, c")
	page.click("td button")
	page.waitForList("dialog :is(h2, li)", "Break the hold on 3 locks?, a, b, c")
	page.press("stuck" + kb.Enter)
	page.waitForText("#notice", "It loses 3 locks")
	mustUnlock(t, held)
	page.waitForText("#notice", "The hold has now ended")
	page.waitForText("#history ~ table [data-label=Outcome]", "“stuck”")

	held = mustLock(t, holder, "b")
	page.click("#holders ~ table td button")
	page.waitForText("dialog", "has held this lock")
	mustUnlock(t, held)
	page.waitForText("dialog:has(.danger:disabled)", "This hold has ended")
}
