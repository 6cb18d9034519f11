package browser_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// A uiPage is a page of the web UI, with a text that it shows for the state that populate creates.
type uiPage struct{ route, title, text string }

// populate creates a lock, a failed job and a pool under a prefix. It returns every page of the UI.
func populate(t *testing.T, c *client.Client, prefix string) []uiPage {
	t.Helper()
	job := mustLock(t, c, prefix+"job", client.ExpectEvery(time.Hour))
	finish(t, job, client.Result{Outcome: client.OutcomeFailed, Message: "disk full"})
	mustSetPool(t, c, prefix+"pool", client.PoolConfig{Items: []string{"gpu0"}})
	mustLock(t, c, prefix+"lock")
	info, err := c.Get(t.Context(), prefix+"lock")
	check.OK(t, err)
	session := info.Holders[0].Session.String()
	return []uiPage{
		{"/", "Overview", "disk full"},
		{"/locks", "Locks", prefix + "lock"},
		{"/lock/" + prefix + "lock", prefix + "lock", "Held by"},
		{"/pools", "Pools", prefix + "pool"},
		{"/pool/" + prefix + "pool", "Pool " + prefix + "pool", "gpu0"},
		{"/jobs", "Jobs", "disk full"},
		{"/sessions", "Sessions", prefix + "lock"},
		{"/session/" + session, "Session " + session, prefix + "lock"},
		{"/history", "History", "disk full"},
	}
}

// show navigates to a page, and waits for its data.
func (page *tab) show(p uiPage) {
	page.t.Helper()
	page.navigate(p.route, p.title)
	page.waitForText("main", p.text)
}

// waitUntilCurrent blocks until a page shows its data without a warning.
func (page *tab) waitUntilCurrent(p uiPage) {
	page.t.Helper()
	page.waitFor(`!document.querySelector('#stale:not(:empty), .outdated') && document.title === ` +
		jsString(p.title+" · lockd"))
	page.waitForText("main", p.text)
}

// blackHole is a TCP proxy that can stop forwarding without closing its connections. Connections
// that were used during the silence never recover, as if a firewall had lost their state.
type blackHole struct {
	address string

	mu       sync.Mutex // guards isSilent
	isSilent bool
}

func startBlackHole(t *testing.T, target string) *blackHole {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check.OK(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	b := &blackHole{address: listener.Addr().String()}
	go func() {
		for {
			browser, err := listener.Accept()
			if err != nil {
				return
			}
			go b.serve(t, browser, target)
		}
	}()
	return b
}

func (b *blackHole) serve(t *testing.T, browser net.Conn, target string) {
	defer func() { _ = browser.Close() }()
	node, err := new(net.Dialer).DialContext(t.Context(), "tcp", target)
	if err != nil {
		return // the test has ended
	}
	defer func() { _ = node.Close() }()
	go func() { _, _ = io.Copy(silenceableWriter{browser, b}, node) }()
	_, _ = io.Copy(silenceableWriter{node, b}, browser)
	_, _ = io.Copy(io.Discard, browser)
}

func (b *blackHole) setSilent(isSilent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isSilent = isSilent
}

// silenceableWriter fails while its blackHole is silent.
type silenceableWriter struct {
	io.Writer
	hole *blackHole
}

func (w silenceableWriter) Write(p []byte) (int, error) {
	w.hole.mu.Lock()
	isSilent := w.hole.isSilent
	w.hole.mu.Unlock()
	if isSilent {
		return 0, errors.New("silent")
	}
	return w.Writer.Write(p)
}

func TestSilentNodeOnEveryPage(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	for _, p := range populate(t, connect(t, c.Endpoints(), "worker"), "a-") {
		t.Run(p.title[:4], func(t *testing.T) {
			t.Parallel()
			hole := startBlackHole(t, c.Addresses(0).HTTP)
			page := openTab(t, hole.address, 1280)
			page.show(p)
			hole.setSilent(true)
			page.waitForText("#stale", "The node is not responding")
			page.waitForText("#stale", "This page is not current. Last updated at")
			page.waitForText(".outdated h1", "As of")
			page.waitForText(".outdated", p.text)
			page.waitFor(`document.title.startsWith('Not current')`)
			if eval[bool](page, `new Promise((done) => {
				new MutationObserver(() => document.querySelector('main.outdated') || done(true))
					.observe(document, { subtree: true, attributes: true });
				setTimeout(done, 4000, false); // includes the next heartbeat
			})`) {
				t.Error("the warning disappeared while the node was silent")
			}
			hole.setSilent(false)
			page.waitUntilCurrent(p)
		})
	}
}

// TestNavigationWhileNodeIsSilent checks that the previous page does not remain under the new URL.
func TestNavigationWhileNodeIsSilent(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	hole := startBlackHole(t, c.Addresses(0).HTTP)
	page := openTab(t, hole.address, 1280)
	page.waitForText("h1", "Cluster is healthy")
	hole.setSilent(true)
	eval[string](page, `location.hash = "/jobs"`)
	page.waitForList("main > *", "Jobs, Loading…")
	page.waitForList("h1, .error", "Unable to load this page, The node is not responding.")
	hole.setSilent(false)
	page.waitUntilCurrent(uiPage{title: "Jobs", text: "No jobs are monitored"})
}

// TestLostQuorumOnEveryPage checks that each page shows the node's own copy of the state and names
// the missing nodes, until the cluster has a leader again.
func TestLostQuorumOnEveryPage(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3)
	// The session must outlast the outages.
	worker := testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints(), TTL: 5 * time.Minute})
	pages := populate(t, worker, "a-")
	page := openTab(t, c.Addresses(0).HTTP, 1280)
	warning := fmt.Sprintf("The cluster has no leader. %s and %s are unreachable", c.Name(1), c.Name(2))
	for _, p := range pages {
		page.show(p)
		c.Stop(1)
		c.Stop(2)
		page.waitForText("#stale", warning)
		page.waitForText("main", p.text)
		if p.route == "/" {
			page.waitForText("h1.critical", "Cluster is unhealthy")
			page.waitForList("#nodes ~ table [data-label=State]", "reachable, unreachable, unreachable")
			page.waitForText("#attention ~ .empty", "Unknown")
			for _, other := range append(pages[1:], p) {
				page.show(other)
				page.waitForText("#stale", warning)
			}
		}
		c.Run(1)
		c.Run(2)
		c.WaitReady()
		page.waitUntilCurrent(p)
		page.waitFor(`!document.querySelector('main').textContent.includes('No response from')`)
	}
}

// TestSlowNodeRemainsUsable delays every heartbeat by more than its usual timeout.
func TestSlowNodeRemainsUsable(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	page := openTab(t, api.address, 1280)
	page.navigate("/pools", "Pools")
	api.delay("/v1/me", 4*time.Second)
	api.delay("/v1/pools", 4*time.Second)
	api.edit("/v1/pools", func(list object) { first(list["pools"])["name"] = "late" })
	page.waitForText("#stale", "not responding")
	page.waitUntilCurrent(uiPage{title: "Pools", text: "late"})
}

// TestSuspendRenewsCachedResults checks a jump of the clock, as when a laptop wakes up. The rows must
// remain until the new ones have arrived.
func TestSuspendRenewsCachedResults(t *testing.T) {
	t.Parallel()
	api := startMockAPI(t, "sample")
	api.edit("/v1/history", func(history object) { history["silent"] = []any{} })
	page := openTab(t, api.address, 1280)
	page.navigate("/history", "History")
	page.waitForText("#holds", "the newest 1 hold") // a full page is reused for a minute
	api.delay("/v1/history", time.Second)
	api.edit("/v1/history", func(history object) { first(history["holds"])["name"] = "new" })
	eval[bool](page, `{
		const now = Date.now;
		Date.now = () => now() + 3_600_000;
		window.shownTable = document.querySelector('table');
	} true`)
	page.waitFor(`shownTable.isConnected && shownTable.querySelector('tbody th').textContent === 'new'`)
}
