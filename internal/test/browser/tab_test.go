package browser_test

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Limits of a test, and of what it waits for.
const (
	testMost = 2 * time.Minute
	waitMost = 30 * time.Second
)

// tab shows the page of a node. It fails the test when a script of the page does, when the page breaks its own policy, and when it asks anybody but the node.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// browser opens a tab in the browser of all tests, with a profile of its own. It is nil if there is none.
var browser func() (context.Context, context.CancelFunc)

func TestMain(m *testing.M) {
	if path := chromium(); path != "" {
		files, err := os.MkdirTemp("", "browser") // Chromium leaves some behind
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(files) }()
		options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.Env("TMPDIR="+files), chromedp.Flag("disable-quic", true),
			chromedp.Flag("disable-component-update", true), chromedp.WSURLReadTimeout(testMost))
		if os.Geteuid() == 0 {
			options = append(options, chromedp.NoSandbox) // it does not start otherwise
		}
		allocator, end := chromedp.NewExecAllocator(context.Background(), options...)
		defer end()
		started, end := chromedp.NewContext(allocator)
		defer end()
		if err := chromedp.Do(started); err != nil {
			panic(fmt.Sprintf("start %s: %v", path, err))
		}
		browser = func() (context.Context, context.CancelFunc) {
			return chromedp.NewContext(started, chromedp.WithNewBrowserContext())
		}
	}
	m.Run()
}

// chromium returns the path of the browser, empty if there is none.
func chromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// open opens the page of the node at an address, in a profile of its own, as wide as a screen or a phone.
func open(t *testing.T, address string, width int64) *tab {
	t.Helper()
	if browser == nil {
		t.Skip("there is no Chromium on the PATH: install Debian's package chromium")
	}
	ctx, end := browser()
	t.Cleanup(end)
	ctx, end = context.WithTimeout(ctx, testMost)
	t.Cleanup(end)
	p := &tab{t, ctx}
	if err := chromedp.Listen(ctx, func(e any) { p.judge(e, address) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := chromedp.Cancel(ctx); err != nil {
			t.Errorf("close the page: %v", err)
		}
	})
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	p.do(chromedp.EmulateViewport(width, 900), chromedp.Navigate("http://"+address+"/"))
	return p
}

func (p *tab) judge(event any, address string) {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		p.t.Errorf("a script has failed: %v", e.ExceptionDetails)
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork { // a refusal is an error to the network
			p.t.Errorf("the browser says: %s", e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		if to, err := url.Parse(e.Request.URL); err != nil || to.Host != address && to.Scheme != "data" {
			p.t.Errorf("the page asks %s", e.Request.URL)
		}
	}
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	if err := chromedp.Do(p.ctx, steps...); err != nil {
		p.t.Fatal(err)
	}
}

func (p *tab) click(selector string) {
	p.t.Helper()
	p.do(chromedp.Click(chromedp.CSS(selector)))
}

// press types a text, or keys of package kb.
func (p *tab) press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// shortcut presses a key that the page is to take before it writes anything: chromedp.KeyEvent would write it all the same.
func (p *tab) shortcut(key string) {
	p.t.Helper()
	for _, kind := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp} {
		if _, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: kind, Key: key, Text: key}); err != nil {
			p.t.Fatal(err)
		}
	}
}

// eval returns the value of an expression.
func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	value, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// await returns once a condition holds. It looks again whenever something on the page has changed.
func (p *tab) await(condition string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitMost)
	defer cancel()
	_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](fmt.Sprintf(`new Promise((done) => {
		const look = () => { if (%s) { changes.disconnect(); done(true); } };
		const changes = new MutationObserver(look);
		changes.observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
		look();
	})`, condition), chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%v: it never came to %s; the page shows:\n%s", err, condition, eval[string](p, `document.body.innerText`))
	}
}

// awaitText returns once an element shows a text.
func (p *tab) awaitText(selector, text string) {
	p.t.Helper()
	p.await(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%s)`, selector, quoted(text)))
}

// goTo goes to the address of a view, and returns when it is shown under its title.
func (p *tab) goTo(address, title string) {
	p.t.Helper()
	eval[string](p, `location.hash = `+quoted(address))
	p.await(`document.title === ` + quoted(title+" · lockd"))
}

// quoted is a text in a script.
func quoted(text string) string {
	return `decodeURIComponent("` + strings.ReplaceAll(url.QueryEscape(text), "+", "%20") + `")`
}
