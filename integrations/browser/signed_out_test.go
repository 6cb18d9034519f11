package browser_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// nonLatinCredential cannot be put into an HTTP header without encoding.
const nonLatinCredential = "ключ"

// startWithPublicLocks starts a node on which anonymous users may see only the prefix "public/". It
// returns the pages of a state that is hidden from them.
func startWithPublicLocks(t *testing.T) (*testcluster.Cluster, []uiPage) {
	t.Helper()
	rules := filepath.Join(t.TempDir(), "access.yaml")
	text := fmt.Sprintf("identities: { ops: { credentials: ['%v'], may: [{ hold: '', break: '' }] } }\n"+
		"anonymous: { may: [{ see: public/ }] }\n", access.HashOf([]byte(nonLatinCredential)))
	check.OK(t, os.WriteFile(rules, []byte(text), 0o600))
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.AccessFile = rules })
	ops := testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints(), Credential: []byte(nonLatinCredential)})
	return c, populate(t, ops, "a-")
}

// submitCredential pastes a credential into the sign-in form.
func (page *tab) submitCredential(credential string) {
	page.t.Helper()
	page.waitFor(`document.activeElement.id === 'credential'`)
	eval[string](page, `document.activeElement.value = `+jsString(credential))
	page.press(kb.Enter)
}

// TestSignedOutOnEveryPage checks that no page presents hidden data as absent, and that each leads
// through the sign-in form back to itself.
func TestSignedOutOnEveryPage(t *testing.T) {
	t.Parallel()
	c, pages := startWithPublicLocks(t)
	lists := map[string]string{ // what each list asks the user to sign in for
		"/": "jobs", "/locks": "locks", "/pools": "pools", "/jobs": "jobs", "/history": "past holds",
	}
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	for _, p := range pages {
		eval[string](page, `location.hash = `+jsString(p.route))
		if noun, isList := lists[p.route]; isList {
			page.navigate(p.route, p.title)
			page.waitForText("#scope", "not signed in, so this page shows only names that start with public/")
			page.waitForText("main", "Sign in to see "+noun)
			page.waitFor(`[...document.querySelectorAll('.empty')].every((e) => e.textContent.startsWith('Sign in'))`)
			page.click("#sign-in")
		}
		page.submitCredential(nonLatinCredential)
		page.waitUntilCurrent(p)
		page.waitForList("#user, #scope", "Signed in as ops, ")
		page.click("#sign-out")
		page.waitForText("#user", "Not signed in")
		page.navigate("/locks?in=public/", "Locks in public/")
		page.waitForText("#scope:empty ~ main .empty", "No locks match")
	}
}

func TestInvalidCredentials(t *testing.T) {
	t.Parallel()
	c, _ := startWithPublicLocks(t)
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	page.waitForText("h1", "Cluster has a leader")
	page.click("#scope button")
	for credential, want := range map[string]string{
		"“lockd-abc”":                "rejected: unknown credential. It contains the character ““”",
		"lockd-\u200babc":            "It contains the character “‹U+200B›”",
		"lockd-\x01":                 "The credential is not valid",
		"  ":                         "The credential is empty",
		strings.Repeat("x", 100_000): "The credential is too long",
	} {
		page.submitCredential(credential)
		page.waitForText(".sign-in .error", want)
	}
	page.click(".sign-in .secondary")
	page.waitForList("#user, h1", "Not signed in, Cluster has a leader")
}
