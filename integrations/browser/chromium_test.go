package browser_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"

	"github.com/lockd/lockd/integrations/internal/check"
)

// chromiumDriver controls a tab through the Chrome DevTools Protocol. All tabs share one browser,
// but each has its own profile.
type chromiumDriver struct {
	ctx context.Context
}

// sharedChromium is the chromedp context of the browser. It is nil if Chromium is not running.
var sharedChromium context.Context

// startChromium starts the shared browser if it is installed.
func startChromium() (stop func()) {
	path := findProgram("chromium", "chromium-browser", "google-chrome")
	if path == "" {
		return func() {}
	}
	tempDir, err := os.MkdirTemp("", "browser") // Chromium leaves temporary files behind
	if err != nil {
		panic(err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.Env("TMPDIR="+tempDir), chromedp.Flag("disable-quic", true),
		chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("disable-component-update", true), chromedp.WSURLReadTimeout(testTimeout))
	if os.Geteuid() == 0 {
		// Chromium's sandbox does not work as root.
		options = append(options, chromedp.NoSandbox)
	}
	allocator, cancelAllocator := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(allocator)
	stop = func() {
		cancel()
		cancelAllocator()
		_ = os.RemoveAll(tempDir)
	}
	if err := chromedp.Do(ctx); err != nil {
		stop()
		panic(fmt.Sprintf("start %s: %v", path, err))
	}
	sharedChromium = ctx //nolint:fatcontext // TestMain calls this function once
	return stop
}

// findProgram returns the path of the first program that is installed, or "" if there is none.
func findProgram(names ...string) string {
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// skipUnlessChromium skips a test that needs the Chrome DevTools Protocol if another browser is
// selected.
func skipUnlessChromium(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("LOCKD_BROWSER") == "firefox" {
		t.Skip("this test needs Chromium: " + reason)
	}
}

// chromiumContext returns the context for chromedp calls. The test must call skipUnlessChromium
// first.
func (page *tab) chromiumContext() context.Context {
	page.t.Helper()
	d, ok := page.driver.(*chromiumDriver)
	if !ok {
		page.t.Fatal("the browser is not Chromium; call skipUnlessChromium first")
	}
	return d.ctx
}

func newChromiumDriver(page *tab) driver {
	t := page.t
	t.Helper()
	if sharedChromium == nil {
		t.Skip("Chromium is not on the PATH; on Debian, install the chromium package")
	}
	ctx, cancel := chromedp.NewContext(sharedChromium, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, testTimeout)
	t.Cleanup(cancel)
	check.OK(t, chromedp.Listen(ctx, page.checkChromiumEvent))
	t.Cleanup(func() {
		if err := chromedp.Cancel(ctx); err != nil {
			t.Errorf("close tab: %v", err)
		}
	})
	_, err := chromedp.Call(ctx, network.Enable, network.EnableParams{})
	check.OK(t, err)
	_, err = chromedp.Call(ctx, security.SetIgnoreCertificateErrors,
		security.SetIgnoreCertificateErrorsParams{Ignore: true})
	check.OK(t, err)
	return &chromiumDriver{ctx}
}

func (page *tab) checkChromiumEvent(event any) {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		page.t.Errorf("uncaught exception: %v", e.ExceptionDetails)
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" {
			arguments, _ := json.Marshal(e.Args)
			page.t.Errorf("console error: %s", arguments)
		}
	case *log.EventEntryAdded:
		// Network errors are ignored, because they include expected HTTP error responses.
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			page.t.Errorf("console error: %s", e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		page.checkRequest(e.Request.URL)
	}
}

func (d *chromiumDriver) open(url string) error {
	return chromedp.Do(d.ctx, chromedp.Navigate(url))
}

func (d *chromiumDriver) resize(width int64) error {
	return chromedp.Do(d.ctx, chromedp.EmulateViewport(width, viewportHeight))
}

func (d *chromiumDriver) evaluate(expression string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[[]byte](expression, chromedp.EvalAwaitPromise))
	if _, ok := errors.AsType[*chromedp.ExceptionError](err); ok {
		return nil, fmt.Errorf("%w: %w", errScript, err)
	}
	return value, err
}

func (d *chromiumDriver) click(selector string) error {
	return chromedp.Do(d.ctx, chromedp.Click(chromedp.CSS(selector)))
}

func (d *chromiumDriver) press(keys string) error {
	return chromedp.Do(d.ctx, chromedp.KeyEvent(keys))
}

// pressShortcut avoids chromedp.KeyEvent, which types the character in a separate event that the
// page's keydown handler cannot prevent.
func (d *chromiumDriver) pressShortcut(key string) error {
	for _, kind := range []input.DispatchKeyEventType{
		input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp,
	} {
		_, err := chromedp.Call(d.ctx, input.DispatchKeyEvent,
			input.DispatchKeyEventParams{Type: kind, Key: key, Text: key})
		if err != nil {
			return err
		}
	}
	return nil
}
