package browser_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestSignIn checks that the UI prompts for a credential if there are access rules, and shows the
// Break button only for locks that the user may break.
func TestSignIn(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	hash := func(credential string) access.Hash { return access.HashOf([]byte(credential)) }
	text := fmt.Sprintf(
		"identities:\n  oncall: { credentials: ['%v'], may: [{ see: '' }, { break: jobs/ }] }\n"+
			"  team: { credentials: ['%v'], may: [{ hold: '' }] }\n",
		hash("on call"),
		hash("team"),
	)
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.AccessFile = rules })
	team, err := client.New(client.Config{Endpoints: c.Endpoints(), Credential: []byte("team")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = team.Close(t.Context()) })
	for _, name := range []string{"jobs/nightly", "deploy"} {
		if _, err := team.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}

	page := openTab(t, c.Addresses(0).HTTP, 1200)
	page.waitForText("h1", "Sign in")
	page.press("wrong" + kb.Enter)
	page.waitForText("form .error", "credential")
	page.waitFor(`document.activeElement.id === 'credential' && document.activeElement.value === ''`)
	page.press("on call" + kb.Enter)
	page.waitForText("h1", "Cluster is healthy")
	page.waitForText("#user", "Signed in as oncall")
	page.waitForText("p.lead", "Node health requires the admin permission.")
	page.waitForText("section[aria-labelledby=nodes] tbody", "leader")
	page.navigate("/lock/jobs%2Fnightly", "jobs/nightly")
	page.waitFor(`document.querySelector('td button')`)
	page.navigate("/lock/deploy", "deploy")
	if eval[bool](page, `document.querySelector('td button') !== null`) {
		t.Error("the UI shows a Break button without the break permission")
	}
	page.click("#sign-out")
	page.waitForText("h1", "Sign in")
}

// TestAccessibility checks that every control has an accessible name and is reachable with the Tab
// key.
func TestAccessibility(t *testing.T) {
	t.Parallel()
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
		tree, err := chromedp.Call(page.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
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
