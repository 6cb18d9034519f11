package browser_test

import (
	"net/url"
	"slices"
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
	page := openTab(t, c.Addresses(0).HTTP, 1200)
	broken := make(chan *client.BrokenError, 1)
	holder := connect(t, c.Endpoints(), "holder")
	held, err := holder.Lock(t.Context(), "jobs/nightly", client.OnBreak(func(e *client.BrokenError) { broken <- e }))
	if err != nil {
		t.Fatal(err)
	}

	page.waitForText("h1", "Cluster is healthy")
	page.focusSearch()
	page.press("jobs/ni")
	page.waitForText("h1", "jobs/ni")
	page.waitForText("tbody a", "jobs/nightly")
	page.click("tbody a")
	page.waitForText("#holders ~ table", "holder")
	page.waitFor(`!document.getElementById('queue')`)

	granted := make(chan error, 1)
	waiter := connect(t, c.Endpoints(), "waiter")
	go func() {
		_, err := waiter.Lock(t.Context(), "jobs/nightly")
		granted <- err
	}()
	page.waitForText("#queue ~ table", "waiter")

	page.click("td button")
	page.press("stuck since 02:00" + kb.Enter)
	if e := <-broken; e.Reason != "stuck since 02:00" {
		t.Errorf("got break notification %q, want the reason from the dialog", e)
	}
	page.waitForText("#notice", "was asked to stop")
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-granted; err != nil {
		t.Fatal(err)
	}
	page.waitForText("#holders ~ table", "waiter")
	page.waitForText("#history ~ table", "holder")
	page.waitFor(`/^Waiting: (?!none)/.test(document.querySelector('.chart.waiting svg')?.getAttribute('aria-label'))`)
}

// TestBreakLease checks that the UI can end a lease immediately. A lease holder cannot be notified,
// so there is no grace period.
func TestBreakLease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	if _, err := connect(t, c.Endpoints(), "holder").AcquireLease(t.Context(), "a", time.Hour); err != nil {
		t.Fatal(err)
	}
	page := openTab(t, c.Addresses(0).HTTP, 1200)
	page.navigate("/lock/a", "a")
	page.click("td button")
	page.waitForText("dialog", "which expires in 59m")
	page.press("host is down" + kb.Tab + "now" + kb.Tab + kb.Tab + kb.Enter)
	page.waitForText("#notice", "loses the lock now")
	page.waitForText(".lead", "The lock is free")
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
	page := openTab(t, c.Addresses(0).HTTP, 390)
	page.navigate("/", "Overview")
	for _, rendered := range names {
		page.waitForText("#contended ~ table", rendered)
	}
	page.navigate("/locks?for=1ms", "Locks")
	for _, rendered := range names {
		page.waitForText("main table", rendered)
	}
	page.navigate("/sessions", "Sessions")
	for _, rendered := range names {
		page.waitForText("main table", rendered[:min(len(rendered), 200)])
	}
	for name, rendered := range names {
		eval[string](page, `location.hash = `+jsString("/lock/"+url.PathEscape(name)))
		page.waitFor(`document.querySelector('h1')?.textContent === ` + jsString(rendered))
		page.waitForText("#holders ~ table", rendered[:min(len(rendered), 200)])
		if overflows := eval[bool](page, `document.documentElement.scrollWidth > innerWidth`); overflows {
			t.Errorf("name %.20q causes horizontal scrolling on a phone screen", name)
		}
	}
	if n := eval[int](page, `document.querySelectorAll('script, img, [onerror]').length`); n != 1 {
		t.Errorf("got %d scripts and images, want only the UI's own script", n)
	}
}

// TestNodeIsDown checks that a loaded view stays visible with a timestamp when the node stops, and
// that other views show an error.
func TestNodeIsDown(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	page := openTab(t, c.Addresses(0).HTTP, 1200)
	page.waitForText("h1", "Cluster is healthy")
	c.Stop(0)
	page.waitForText("#stale", "The node is not responding")
	page.waitForText("#stale", "Last updated at")
	page.waitForText("h1", "Cluster is healthy")
	eval[string](page, `location.hash = "/locks"`)
	page.waitForText("h1", "Unable to load this page")
	if warning := eval[string](page, `document.getElementById('stale').textContent`); warning != "" {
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
	holdMany(t, connect(t, c.Endpoints(), "holder"), lockCount)
	page := openTab(t, c.Addresses(0).HTTP, 1200)
	page.navigate("/locks", "Locks")
	page.waitForText("tbody", "many/")
	page.click("tbody a")
	page.waitForText("tbody", "000099")
	page.click("a[rel=next]")
	page.waitForText("tbody", "000199")
	page.focusSearch()
	page.press("many/0019")
	page.waitForText("h1", "many/0019")
	page.waitForText("tbody", "many/001999")
	if rows := eval[int](page, `document.querySelectorAll('tbody th').length`); rows != 100 {
		t.Errorf("got %d rows, want 100", rows)
	}
	// The overview requests 500 locks, and the list requests 100. Each lock includes its holder.
	const maxLimit, maxBytesPerLock = 500, 800
	type listRequest struct{ Limit, Bytes int }
	requests := eval[[]listRequest](page, `performance.getEntriesByType('resource')
		.filter((r) => r.name.includes('/v1/locks?'))
		.map((r) => ({ Limit: Number(new URL(r.name).searchParams.get('limit')), Bytes: r.transferSize }))`)
	isTooLarge := func(r listRequest) bool { return r.Limit > maxLimit || r.Bytes > r.Limit*maxBytesPerLock }
	if len(requests) == 0 || slices.ContainsFunc(requests, isTooLarge) {
		t.Errorf("with %d locks: got requests %+v, want at most %d locks of %d bytes in each",
			lockCount, requests, maxLimit, maxBytesPerLock)
	}
}
