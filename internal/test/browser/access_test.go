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

// TestSignIn: where there are rules, the page asks who one is, and offers to break only the locks that one may break.
func TestSignIn(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	hash := func(credential string) access.Hash { return access.HashOf([]byte(credential)) }
	text := fmt.Sprintf("identities:\n  oncall: { credentials: ['%v'], may: [{ see: '' }, { break: jobs/ }] }\n  team: { credentials: ['%v'], may: [{ hold: '' }] }\n",
		hash("on call"), hash("team"))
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

	p := open(t, c.Addresses(0).HTTP, 1200)
	p.awaitText("h1", "Who are you?")
	p.press("wrong" + kb.Enter)
	p.awaitText("form .refused", "credential")
	p.await(`document.activeElement.id === 'credential' && document.activeElement.value === ''`)
	p.press("on call" + kb.Enter)
	p.awaitText("h1", "All is well")
	p.awaitText("p.lead", "Node health needs the admin right.")
	p.awaitText("section[aria-labelledby=nodes] tbody", "leader")
	p.goTo("/lock/jobs%2Fnightly", "jobs/nightly")
	p.await(`document.querySelector('td button')`)
	p.goTo("/lock/deploy", "deploy")
	if eval[bool](p, `document.querySelector('td button') !== null`) {
		t.Error("the page offers to break a lock that one may not break")
	}
	p.click("#leave")
	p.awaitText("h1", "Who are you?")
}

// TestControls: a screen reader can name everything that one can do, and the tab key leads to all of it.
func TestControls(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	for _, name := range []string{"jobs/nightly", "/etc//"} {
		if _, err := connect(t, c.Endpoints(), "holder").Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	p := open(t, c.Addresses(0).HTTP, 1200)
	controls := []string{"button", "link", "textbox", "searchbox", "combobox", "DisclosureTriangle", "dialog"}
	named := func(view string) {
		t.Helper()
		tree, err := chromedp.Call(p.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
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
				t.Errorf("%s: a %s has no name", view, n.Role.Value)
			}
		}
		if found < 5 {
			t.Errorf("%s: %d controls", view, found)
		}
	}
	// Each step changes the title, by which goTo knows that the view is there.
	for _, view := range [][2]string{{"/locks", "Locks"}, {"/", "Overview"}, {"/sessions", "Sessions"}, {"/locks?in=/etc//", "Locks in /etc//"}, {"/lock/jobs%2Fnightly", "jobs/nightly"}} {
		p.goTo(view[0], view[1])
		named(view[1])
		all := eval[int](p, `document.activeElement.blur(), [...document.querySelectorAll('a[href], button, input, select, summary')].filter((e) => e.checkVisibility()).length`)
		reached := `(window.reached ??= new Set()).add(document.activeElement).size`
		eval[int](p, `(window.reached = new Set()).size`)
		for range all + 1 { // once it leads out of the page
			p.press(kb.Tab)
			eval[int](p, reached)
		}
		if n := eval[int](p, `reached.delete(document.body), reached.size`); n != all {
			t.Errorf("%s: the tab key leads to %d of %d controls", view[1], n, all)
		}
	}
	p.click("td button")
	p.await(`document.activeElement.id === 'reason'`)
	named("the dialogue")
	p.press(kb.Escape)
	p.await(`!document.querySelector('dialog') && document.activeElement.matches('td button')`)
}
