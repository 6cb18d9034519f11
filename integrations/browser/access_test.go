package browser_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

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
	page.waitFor(`document.activeElement.id === 'credential'`) // typing replaces the wrong credential
	page.press("on call" + kb.Enter)
	page.waitForText("h1", "Cluster has a leader")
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
