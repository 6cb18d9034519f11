package browser_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lockd/lockd/internal/test/testcluster"
)

// TestAccessibility checks that every control has an accessible name and is reachable with the Tab
// key.
func TestAccessibility(t *testing.T) {
	t.Parallel()
	skipUnlessChromium(t, "WebDriver BiDi cannot read the accessibility tree")
	c := testcluster.Start(t, 1)
	for _, name := range []string{"jobs/nightly", "/etc//"} {
		if _, err := connect(t, c.Endpoints(), "holder").Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	page := openTab(t, c.Addresses(0).HTTP, 1200)
	controls := []string{"button", "link", "textbox", "searchbox", "combobox", "DisclosureTriangle", "dialog"}
	checkNames := func(view string) {
		t.Helper()
		tree, err := chromedp.Call(page.chromiumContext(), accessibility.GetFullAXTree,
			accessibility.GetFullAXTreeParams{})
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for _, n := range tree.Nodes {
			if n.Ignored || n.Role == nil || !slices.Contains(controls, strings.Trim(string(n.Role.Value), `"`)) {
				continue
			}
			found++
			if n.Name == nil || strings.Trim(string(n.Name.Value), `" `) == "" {
				t.Errorf("%s: a %s has no accessible name", view, n.Role.Value)
			}
		}
		if found < 5 {
			t.Errorf("%s: got %d controls, want at least 5", view, found)
		}
	}
	// Consecutive views must have different titles, because navigate waits for the title.
	for _, view := range [][2]string{
		{"/locks", "Locks"},
		{"/", "Overview"},
		{"/sessions", "Sessions"},
		{"/history", "History"},
		{"/locks?in=/etc//", "Locks in /etc//"},
		{"/lock/jobs%2Fnightly", "jobs/nightly"},
	} {
		page.navigate(view[0], view[1])
		checkNames(view[1])
		total := eval[int](
			page,
			`document.activeElement.blur(), [...document.querySelectorAll('a[href], button, input, select, summary')]
				.filter((e) => e.checkVisibility()).length`,
		)
		recordFocus := `(window.reached ??= new Set()).add(document.activeElement).size`
		eval[int](page, `(window.reached = new Set()).size`)
		for range total + 1 { // one extra press moves the focus out of the page
			page.press(kb.Tab)
			eval[int](page, recordFocus)
		}
		if n := eval[int](page, `reached.delete(document.body), reached.size`); n != total {
			t.Errorf("%s: the Tab key reaches %d of %d controls", view[1], n, total)
		}
	}
	page.click("td button")
	page.waitFor(`document.activeElement.id === 'reason'`)
	checkNames("break dialog")
	page.press(kb.Escape)
	page.waitFor(`!document.querySelector('dialog') && document.activeElement.matches('td button')`)
}
