package browser_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func connect(t *testing.T, endpoints []string, identity string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: endpoints, Identity: identity})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c
}

// TestBreak finds a lock with the keyboard, waits for another client to appear in its queue, and
// breaks the hold. The holder must receive the reason.
func TestBreak(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	p := openTab(t, c.Addresses(0).HTTP, 1200)
	broken := make(chan *client.BrokenError, 1)
	held, err := connect(t, c.Endpoints(),
		"holder").Lock(t.Context(), "jobs/nightly", client.OnBreak(func(e *client.BrokenError) { broken <- e }))
	if err != nil {
		t.Fatal(err)
	}

	p.waitForText("h1", "Cluster is healthy")
	p.pressShortcut("/")
	p.press("jobs/ni")
	p.waitForText("h1", "jobs/ni")
	p.waitForText("tbody a", "jobs/nightly")
	p.click("tbody a")
	p.waitForText("#holders ~ table", "holder")
	p.waitFor(`!document.getElementById('queue')`)

	granted := make(chan error, 1)
	waiter := connect(t, c.Endpoints(), "waiter")
	go func() {
		_, err := waiter.Lock(t.Context(), "jobs/nightly")
		granted <- err
	}()
	p.waitForText("#queue ~ table", "waiter")

	p.click("td button")
	p.press("stuck since 02:00" + kb.Enter)
	if e := <-broken; e.Reason != "stuck since 02:00" {
		t.Errorf("got break notification %q, want the reason from the dialog", e)
	}
	p.waitForText("#notice", "was asked to stop")
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-granted; err != nil {
		t.Fatal(err)
	}
	p.waitForText("#holders ~ table", "waiter")
	p.waitForText("#history ~ table", "holder")
	p.waitFor(`/^Waiting: (?!none)/.test(document.querySelector('.chart.waiting svg')?.getAttribute('aria-label'))`)
}

// TestBreakLease checks that the UI can end a lease immediately. A lease holder cannot be notified,
// so there is no grace period.
func TestBreakLease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	if _, err := connect(t, c.Endpoints(), "holder").AcquireLease(t.Context(), "a", time.Hour); err != nil {
		t.Fatal(err)
	}
	p := openTab(t, c.Addresses(0).HTTP, 1200)
	p.navigate("/lock/a", "a")
	p.click("td button")
	p.waitForText("dialog", "which expires in 59m")
	p.press("host is down" + kb.Tab + "now" + kb.Tab + kb.Tab + kb.Enter)
	p.waitForText("#notice", "loses the lock now")
	p.waitForText(".lead", "The lock is free")
}

// TestNamesAreEscaped checks that no view interprets lock names or identities as HTML.
func TestNamesAreEscaped(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	names := map[string]string{ // name to rendered text; "" if they are equal
		`<script>document.title="x"</script>`:    "",
		`"'><img src=x onerror=alert(1)>&lt;`:    "",
		"\u202etxt.exe\u2066 \u05e9\u05dc\u05d5": "U+202Etxt.exeU+2066 \u05e9\u05dc\u05d5",
		strings.Repeat("n", 512):                 "",
	}
	for name, rendered := range names {
		if rendered == "" {
			names[name] = name
		}
		holder, waiter := connect(t, c.Endpoints(), name[:min(len(name), 200)]), connect(t, c.Endpoints(), "waiter")
		if _, err := holder.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = waiter.Lock(t.Context(), name) }() // blocks until the test ends
	}
	p := openTab(t, c.Addresses(0).HTTP, 390)
	p.navigate("/", "Overview")
	for _, rendered := range names {
		p.waitForText("#contended ~ table", rendered)
	}
	p.navigate("/locks?for=1ms", "Locks")
	for _, rendered := range names {
		p.waitForText("main table", rendered)
	}
	p.navigate("/sessions", "Sessions")
	for _, rendered := range names {
		p.waitForText("main table", rendered[:min(len(rendered), 200)])
	}
	for name, rendered := range names {
		eval[string](p, `location.hash = `+jsString("/lock/"+url.PathEscape(name)))
		p.waitFor(`document.querySelector('h1')?.textContent === ` + jsString(rendered))
		p.waitForText("#holders ~ table", rendered[:min(len(rendered), 200)])
		if overflows := eval[bool](p, `document.documentElement.scrollWidth > innerWidth`); overflows {
			t.Errorf("name %.20q causes horizontal scrolling on a phone screen", name)
		}
	}
	if n := eval[int](p, `document.querySelectorAll('script, img, [onerror]').length`); n != 1 {
		t.Errorf("got %d scripts and images, want only the UI's own script", n)
	}
}

// TestNodeIsDown checks that a loaded view stays visible with a timestamp when the node stops, and
// that other views show an error.
func TestNodeIsDown(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	p := openTab(t, c.Addresses(0).HTTP, 1200)
	p.waitForText("h1", "Cluster is healthy")
	c.Stop(0)
	p.waitForText("#stale", "The node is not responding")
	p.waitForText("#stale", "Last updated at")
	p.waitForText("h1", "Cluster is healthy")
	eval[string](p, `location.hash = "/locks"`)
	p.waitForText("h1", "Unable to load this page")
	if warning := eval[string](p, `document.getElementById('stale').textContent`); warning != "" {
		t.Errorf("got stale-data warning %q on the error page, want none", warning)
	}
}

// TestManyLocks checks that the UI fetches only the locks on the current page.
func TestManyLocks(t *testing.T) {
	t.Parallel()
	lockCount := 100_000
	if testing.Short() {
		lockCount = 2000
	}
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	const batchSize = 50
	for n := 0; n < lockCount; n += batchSize {
		names := make([]string, batchSize)
		for i := range names {
			names[i] = fmt.Sprintf("many/%06d", n+i)
		}
		if _, err := holder.LockAll(t.Context(), names); err != nil {
			t.Fatal(err)
		}
	}
	p := openTab(t, c.Addresses(0).HTTP, 1200)
	p.navigate("/locks", "Locks")
	p.waitForText("tbody", "many/")
	p.click("tbody a")
	p.waitForText("tbody", "000099")
	p.click("a[rel=next]")
	p.waitForText("tbody", "000199")
	p.pressShortcut("/")
	p.press("many/0019")
	p.waitForText("h1", "many/0019")
	p.waitForText("tbody", "many/001999")
	type totals struct{ Requests, Bytes, Rows int }
	got := eval[totals](p, `performance.getEntriesByType('resource').filter((r) => r.name.includes('/v1/locks')).reduce(
		(s, r) => ({ Requests: s.Requests + 1, Bytes: s.Bytes + r.transferSize, Rows: s.Rows }),
		{ Requests: 0, Bytes: 0, Rows: document.querySelectorAll('tbody tr').length })`)
	if got.Requests == 0 || got.Bytes > 40_000*got.Requests || got.Rows != 100 {
		t.Errorf("with %d locks: got %+v, want 100 rows and at most 40 kB per request", lockCount, got)
	}
}
