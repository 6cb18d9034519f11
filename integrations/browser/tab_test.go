package browser_test

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Timeouts for a whole test and for a single wait.
const (
	testTimeout = 2 * time.Minute
	waitTimeout = 30 * time.Second
)

// tab is a browser tab that shows a node's web UI. It fails the test on a script exception, a
// console error such as a Content Security Policy violation, or a request to another host.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// newTabContext opens a tab with its own profile in the shared browser. It is nil if Chromium is
// not installed.
var newTabContext func() (context.Context, context.CancelFunc)

func TestMain(m *testing.M) {
	if path := findChromium(); path != "" {
		tempDir, err := os.MkdirTemp("", "browser") // Chromium leaves temporary files behind
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(tempDir) }()
		options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
			chromedp.Env("TMPDIR="+tempDir), chromedp.Flag("disable-quic", true),
			chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"), chromedp.Flag("no-proxy-server", true),
			chromedp.Flag("disable-component-update", true), chromedp.WSURLReadTimeout(testTimeout))
		if os.Geteuid() == 0 {
			// Chromium's sandbox does not work as root.
			options = append(options, chromedp.NoSandbox)
		}
		allocator, cancel := chromedp.NewExecAllocator(context.Background(), options...)
		defer cancel()
		browserCtx, cancel := chromedp.NewContext(allocator)
		defer cancel()
		if err := chromedp.Do(browserCtx); err != nil {
			panic(fmt.Sprintf("start %s: %v", path, err))
		}
		newTabContext = func() (context.Context, context.CancelFunc) {
			return chromedp.NewContext(browserCtx, chromedp.WithNewBrowserContext())
		}
	}
	m.Run()
}

// findChromium returns the path of the browser, or "" if it is not installed.
func findChromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// openTab opens the web UI of the node at address in a new profile. The viewport width is in
// pixels.
func openTab(t *testing.T, address string, width int64) *tab {
	t.Helper()
	page := newTab(t, address)
	page.do(chromedp.EmulateViewport(width, 900), chromedp.Navigate("http://"+address+"/"))
	return page
}

// newTab opens an empty tab in a new profile. It may contact only the given addresses.
func newTab(t *testing.T, addresses ...string) *tab {
	t.Helper()
	if newTabContext == nil {
		t.Skip("Chromium is not on the PATH; on Debian, install the chromium package")
	}
	ctx, cancel := newTabContext()
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, testTimeout)
	t.Cleanup(cancel)
	page := &tab{t, ctx}
	if err := chromedp.Listen(ctx, func(e any) { page.checkEvent(e, addresses) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := chromedp.Cancel(ctx); err != nil {
			t.Errorf("close tab: %v", err)
		}
	})
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	return page
}

func (page *tab) checkEvent(event any, addresses []string) {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		page.t.Errorf("uncaught exception: %v", e.ExceptionDetails)
	case *log.EventEntryAdded:
		// Network errors are ignored, because they include expected HTTP error responses.
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			page.t.Errorf("console error: %s", e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		target, err := url.Parse(e.Request.URL)
		if err != nil || !slices.Contains(addresses, target.Host) && target.Scheme != "data" {
			page.t.Errorf("unexpected external request: %s", e.Request.URL)
		}
	}
}

func (page *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	page.t.Helper()
	if err := chromedp.Do(page.ctx, steps...); err != nil {
		page.t.Fatal(err)
	}
}

func (page *tab) click(selector string) {
	page.t.Helper()
	page.do(chromedp.Click(chromedp.CSS(selector)))
}

// press types text, which may include the keys of package kb.
func (page *tab) press(keys string) {
	page.t.Helper()
	page.do(chromedp.KeyEvent(keys))
}

// pressShortcut presses a key that the page handles as a shortcut. Unlike chromedp.KeyEvent, it
// does not also type the character.
func (page *tab) pressShortcut(key string) {
	page.t.Helper()
	for _, kind := range []input.DispatchKeyEventType{
		input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp,
	} {
		_, err := chromedp.Call(page.ctx, input.DispatchKeyEvent,
			input.DispatchKeyEventParams{Type: kind, Key: key, Text: key})
		if err != nil {
			page.t.Fatal(err)
		}
	}
}

// eval evaluates a JavaScript expression and returns its value.
func eval[T any](page *tab, expression string) T {
	page.t.Helper()
	value, err := chromedp.Run(page.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		page.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// waitFor blocks until a JavaScript condition is true. It reevaluates the condition after each DOM
// change.
func (page *tab) waitFor(condition string) {
	page.t.Helper()
	ctx, cancel := context.WithTimeout(page.ctx, waitTimeout)
	defer cancel()
	_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](fmt.Sprintf(`new Promise((done) => {
		const check = () => { if (%s) { observer.disconnect(); done(true); } };
		const observer = new MutationObserver(check);
		observer.observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
		check();
	})`, condition), chromedp.EvalAwaitPromise))
	if err != nil {
		page.t.Fatalf("%v: condition %s never became true; page content:\n%s", err, condition,
			eval[string](page, `document.body.innerText`))
	}
}

// waitForText blocks until the element that matches selector contains text.
func (page *tab) waitForText(selector, text string) {
	page.t.Helper()
	page.waitFor(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%s)`, selector, jsString(text)))
}

// waitForList blocks until the texts of all elements that match selector, joined with commas, equal
// want.
func (page *tab) waitForList(selector, want string) {
	page.t.Helper()
	page.waitFor(fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent.trim()).join(', ') === %s`,
		selector, jsString(want)))
}

// navigate changes the route and waits until the document has the given title.
func (page *tab) navigate(route, title string) {
	page.t.Helper()
	eval[string](page, `location.hash = `+jsString(route))
	page.waitFor(`document.title === ` + jsString(title+" · lockd"))
}

// jsString returns a JavaScript expression that evaluates to text.
func jsString(text string) string {
	return `decodeURIComponent("` + strings.ReplaceAll(url.QueryEscape(text), "+", "%20") + `")`
}
