package browser_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/lockd/lockd/internal/test/testcluster"
)

// TestTableStateSurvivesReloads sorts a table and expands a row with the keyboard, and then adds a
// row.
func TestTableStateSurvivesReloads(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	mustLock(t, holder, "job2")
	mustLock(t, holder, "job10")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.navigate("/locks", "Locks")
	page.waitForList("tbody th", "job10, job2")
	eval[bool](page, `document.querySelector('button.sort').focus(), true`)
	page.press(kb.Enter)
	page.waitForList("tbody th", "job2, job10")
	page.press(kb.Enter)
	page.waitForText("[aria-sort=descending]", "Name")
	page.waitForList("tr.details:not([hidden])", "")
	eval[bool](page, `document.querySelector("[data-key='lock job2'] .toggle").focus(), true`)
	page.press(kb.Enter)

	mustLock(t, holder, "job3")
	page.waitForList("tbody th", "job10, job3, job2")
	page.waitForList("tbody th:has([aria-expanded=true])", "job2")
	page.waitForText("[data-key='lock job2'] + tr:not([hidden])", "last keepalive")
	page.waitFor(`document.activeElement.ariaLabel === 'Details of job2'`)
}

// TestDurationsSortByValue also checks that an unknown value comes last in both directions.
func TestDurationsSortByValue(t *testing.T) {
	t.Parallel()
	api := startHistoryAPI(t, []object{
		pastHold("a", 2, 1, object{"waited_unknown": true}),
		pastHold("b", 3, 2, object{"waited_ms": 900}),
		pastHold("c", 4, 3, object{"waited_ms": 120_000}),
		pastHold("d", 5, 4, object{"waited_ms": 30_000}),
	})
	page := openTab(t, api.address, 1280)
	page.navigate("/history", "History")
	for _, want := range []string{"2m, 30s, 900ms, unknown", "900ms, 30s, 2m, unknown", "unknown, 900ms, 2m, 30s"} {
		page.click("thead th:nth-child(6) button")
		page.waitForList("[data-label=Waited]", want)
	}
}

func TestRowsTakeOneLine(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("long text ", 25)
	api := startHistoryAPI(t, []object{
		pastHold("a", 2, 1, nil),
		pastHold(long, 3, 2, object{"identity": long, "outcome": "failed"}),
	})
	for _, width := range []int64{390, 1280} {
		t.Run(fmt.Sprint(width), func(t *testing.T) {
			t.Parallel()
			page := openTab(t, api.address, width)
			page.navigate("/history", "History")
			page.waitForRows("#holds", 2)
			heights := eval[[]int](page, `[...document.querySelectorAll('tbody tr:not([hidden])')]
				.map((e) => e.offsetHeight)`)
			if len(heights) != 2 || max(heights[0], heights[1]) > 40 {
				t.Errorf("got rows of %d pixels, want 2 rows of at most 40", heights)
			}
			if eval[bool](page, `document.documentElement.scrollWidth > innerWidth`) {
				t.Error("the page scrolls horizontally")
			}
		})
	}
}
