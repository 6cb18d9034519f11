package browser_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nginx"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// proxyHost is a name that the browser resolves to 127.0.0.1. Unlike with a loopback address, it
// sends no Sec-Fetch headers to this name over plain HTTP.
const proxyHost = "locks.test"

// proxySetup is a configuration of nginx in front of one node. NODE stands for the node's address.
type proxySetup struct {
	server       string // directives in the server block
	path         string // under which the node is published
	useTLS       bool
	setPublicURL bool
}

// open starts a node and nginx, and opens the web UI. The credential "oncall" has all lock
// permissions.
func (s proxySetup) open(t *testing.T) (*tab, *testcluster.Cluster) {
	p := nginx.New(t)
	address := proxyHost + ":" + p.Port
	base := map[bool]string{false: "http://", true: "https://"}[s.useTLS] + address + s.path
	rules := p.WriteFile("access.yaml", fmt.Appendf(nil,
		"identities: { oncall: { credentials: ['%v'], may: [{ hold: '' }, { watch: '' }, { break: '' }] } }",
		access.HashOf([]byte("oncall"))))
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.AccessFile, c.NoLoopbackTrust = rules, true
		if s.setPublicURL {
			c.HTTPPublicURLs = []string{base}
		}
	})
	p.Start(strings.ReplaceAll(p.Server(s.useTLS, s.server), "NODE", c.Addresses(0).HTTP))
	page := newTab(t, address)
	page.resize(1200)
	page.open(base)
	return page, c
}

func (page *tab) signIn() {
	page.t.Helper()
	page.waitForText("h1", "Sign in")
	page.press("oncall" + kb.Enter)
	page.waitForText("h1", "Cluster has a leader")
}

// breakLease opens the page of a free lock, waits for a new holder, and submits the break dialog.
func (page *tab) breakLease(c *testcluster.Cluster, name string) {
	t := page.t
	t.Helper()
	page.navigate("/lock/"+url.PathEscape(name), name)
	holder, err := client.New(client.Config{Endpoints: c.Endpoints(), Identity: "job", Credential: []byte("oncall")})
	check.OK(t, err)
	t.Cleanup(func() { _ = holder.Close(t.Context()) })
	_, err = holder.AcquireLease(t.Context(), name, time.Hour)
	check.OK(t, err)
	page.waitForText("#holders ~ table", "job")
	page.click("td button")
	page.waitForText("dialog", "which expires in 59m")
	page.press("host is down" + kb.Tab + "now" + kb.Tab + kb.Tab + kb.Enter)
}

const (
	bareProxy    = "location / { proxy_pass http://NODE; }"
	forwardsHost = "proxy_set_header Host $host;"
	fragileName  = "/jobs//a/../b" // changes if a proxy normalizes the path
)

func TestBreakBehindProxyThatForwardsPath(t *testing.T) {
	t.Parallel()
	page, c := proxySetup{server: forwardsHost + bareProxy, path: "/lockd", setPublicURL: true}.open(t)
	page.signIn()
	page.breakLease(c, fragileName)
	page.waitForText("#notice", "loses the lock now")
}

func TestBreakBehindTLSProxyThatRemovesPath(t *testing.T) {
	t.Parallel()
	page, c := proxySetup{
		server: "gzip on; gzip_types *;" + forwardsHost + "location /lockd/ { proxy_pass http://NODE/; }" +
			"location /other/ { proxy_pass http://NODE/; }",
		path: "/lockd", useTLS: true,
	}.open(t)
	page.signIn()
	page.breakLease(c, fragileName)
	page.waitForText("#notice", "loses the lock now")
	page.waitForText("#history ~ table", "job")

	// The credential must not be sent to another cluster under the same origin.
	page.open(eval[string](page, `location.origin`) + "/other/")
	page.waitForText("h1", "Sign in")
}

func TestProxyErrorsNameTheSetting(t *testing.T) {
	t.Parallel()
	page, _ := proxySetup{server: forwardsHost + bareProxy}.open(t)
	page.waitForText("body", "--http-public-url")

	page, c := proxySetup{server: bareProxy}.open(t)
	page.signIn()
	page.breakLease(c, "a")
	page.waitForText("dialog", "--http-public-url")
	page.press(kb.Escape)
	c.Stop(0)
	page.waitForText("#stale", "The proxy cannot reach the node")
}

// TestOtherSiteCannotAcquire submits a form from another origin to a node that trusts loopback.
func TestOtherSiteCannotAcquire(t *testing.T) {
	t.Parallel()
	c, p := testcluster.Start(t, 1), nginx.New(t)
	p.Start(strings.ReplaceAll(p.Server(false, bareProxy), "NODE", c.Addresses(0).HTTP))
	target := proxyHost + ":" + p.Port
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `<!doctype html><form method="post" action="http://%s/v1/locks/a?ttl=1h">`+
			`<button>Send</button></form>`, target)
	}))
	defer site.Close()
	page := newTab(t, target, strings.TrimPrefix(site.URL, "http://"))
	page.open(site.URL)
	page.click("button")
	page.waitForText("pre", "cross-origin requests are not allowed")
}
