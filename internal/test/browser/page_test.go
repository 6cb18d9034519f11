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

// TestBreak finds a lock by the keyboard, sees another client come into its queue, and breaks the hold, with a reason that the holder is told.
func TestBreak(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	p := open(t, c.Addresses(0).HTTP, 1200)
	broken := make(chan *client.BrokenError, 1)
	held, err := connect(t, c.Endpoints(), "holder").Lock(t.Context(), "jobs/nightly", client.OnBreak(func(e *client.BrokenError) { broken <- e }))
	if err != nil {
		t.Fatal(err)
	}

	p.awaitText("h1", "All is well")
	p.shortcut("/")
	p.press("jobs/ni")
	p.awaitText("h1", "jobs/ni")
	p.awaitText("tbody a", "jobs/nightly")
	p.click("tbody a")
	p.awaitText("#holders ~ table", "holder")
	p.await(`!document.getElementById('queue')`)

	granted := make(chan error, 1)
	next := connect(t, c.Endpoints(), "next one")
	go func() {
		_, err := next.Lock(t.Context(), "jobs/nightly")
		granted <- err
	}()
	p.awaitText("#queue ~ table", "next one")

	p.click("td button")
	p.press("hangs since 02:00" + kb.Enter)
	if e := <-broken; e.Reason != "hangs since 02:00" {
		t.Errorf("the holder is told %q", e)
	}
	p.awaitText("#notice", "is told to stop")
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-granted; err != nil {
		t.Fatal(err)
	}
	p.awaitText("#holders ~ table", "next one")
	p.awaitText("#past ~ table", "holder")
	p.await(`/^Waiting: (?!nobody)/.test(document.querySelector('.plot.waiting svg')?.getAttribute('aria-label'))`)
}

// TestBreakLease: whoever holds a lock by a lease is not told to stop, so the page offers to take it now.
func TestBreakLease(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	if _, err := connect(t, c.Endpoints(), "holder").AcquireLease(t.Context(), "a", time.Hour); err != nil {
		t.Fatal(err)
	}
	p := open(t, c.Addresses(0).HTTP, 1200)
	p.goTo("/lock/a", "a")
	p.click("td button")
	p.awaitText("dialog", "which ends in 59m")
	p.press("its machine is gone" + kb.Tab + "now" + kb.Tab + kb.Tab + kb.Enter)
	p.awaitText("#notice", "loses the lock now")
	p.awaitText(".lead", "It is free")
}

// TestNamesStayText: no name becomes a part of the page, in any view.
func TestNamesStayText(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	names := map[string]string{ // as they are shown
		`<script>document.title="x"</script>`:    "",
		`"'><img src=x onerror=alert(1)>&lt;`:    "",
		"\u202etxt.exe\u2066 \u05e9\u05dc\u05d5": "U+202Etxt.exeU+2066 \u05e9\u05dc\u05d5",
		strings.Repeat("n", 512):                 "",
	}
	for name, shown := range names {
		if shown == "" {
			names[name] = name
		}
		holder, waiter := connect(t, c.Endpoints(), name[:min(len(name), 200)]), connect(t, c.Endpoints(), "waiter")
		if _, err := holder.Lock(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = waiter.Lock(t.Context(), name) }() // until the test ends
	}
	p := open(t, c.Addresses(0).HTTP, 390)
	p.goTo("/", "Overview")
	for _, shown := range names {
		p.awaitText("#contended ~ table", shown)
	}
	p.goTo("/locks?for=1ms", "Locks")
	for _, shown := range names {
		p.awaitText("main table", shown)
	}
	p.goTo("/sessions", "Sessions")
	for _, shown := range names {
		p.awaitText("main table", shown[:min(len(shown), 200)])
	}
	for name, shown := range names {
		eval[string](p, `location.hash = `+quoted("/lock/"+url.PathEscape(name)))
		p.await(`document.querySelector('h1')?.textContent === ` + quoted(shown))
		p.awaitText("#holders ~ table", shown[:min(len(shown), 200)])
		if wide := eval[bool](p, `document.documentElement.scrollWidth > innerWidth`); wide {
			t.Errorf("%.20q makes the page wider than a phone", name)
		}
	}
	if n := eval[int](p, `document.querySelectorAll('script, img, [onerror]').length`); n != 1 {
		t.Errorf("the page has %d scripts and images, want its own script", n)
	}
}

// TestNodeIsDown: what was read before stays, with its time; what was not cannot be shown.
func TestNodeIsDown(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 1)
	p := open(t, c.Addresses(0).HTTP, 1200)
	p.awaitText("h1", "All is well")
	c.Stop(0)
	p.awaitText("#state", "The node does not answer")
	p.awaitText("#state", "This is from")
	p.awaitText("h1", "All is well")
	eval[string](p, `location.hash = "/locks"`)
	p.awaitText("h1", "This cannot be shown")
	if said := eval[string](p, `document.getElementById('state').textContent`); said != "" {
		t.Errorf("above that it says %q", said)
	}
}

// TestManyLocks: the page asks for as many locks as it shows.
func TestManyLocks(t *testing.T) {
	t.Parallel()
	many := 100_000
	if testing.Short() {
		many = 2000
	}
	c := testcluster.Start(t, 1)
	holder := connect(t, c.Endpoints(), "holder")
	const together = 50
	for n := 0; n < many; n += together {
		names := make([]string, together)
		for i := range names {
			names[i] = fmt.Sprintf("many/%06d", n+i)
		}
		if _, err := holder.LockAll(t.Context(), names); err != nil {
			t.Fatal(err)
		}
	}
	p := open(t, c.Addresses(0).HTTP, 1200)
	p.goTo("/locks", "Locks")
	p.awaitText("tbody", "many/")
	p.click("tbody a")
	p.awaitText("tbody", "000099")
	p.click("a[rel=next]")
	p.awaitText("tbody", "000199")
	p.shortcut("/")
	p.press("many/0019")
	p.awaitText("h1", "many/0019")
	p.awaitText("tbody", "many/001999")
	type sums struct{ Requests, Bytes, Rows int }
	got := eval[sums](p, `performance.getEntriesByType('resource').filter((r) => r.name.includes('/v1/locks')).reduce(
		(s, r) => ({ Requests: s.Requests + 1, Bytes: s.Bytes + r.transferSize, Rows: s.Rows }), { Requests: 0, Bytes: 0, Rows: document.querySelectorAll('tbody tr').length })`)
	if got.Requests == 0 || got.Bytes > 40_000*got.Requests || got.Rows != 100 {
		t.Errorf("of %d locks: %+v", many, got)
	}
}
