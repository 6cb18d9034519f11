package browser_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
)

// Timeouts for a whole test and for a single wait.
const (
	testTimeout = 2 * time.Minute
	waitTimeout = 30 * time.Second
)

// viewportHeight is the height of a page in pixels.
const viewportHeight = 900

// tab is a browser tab that shows a node's web UI. It fails the test on a script exception, a
// console error such as a Content Security Policy violation, or a request to another host.
type tab struct {
	t         *testing.T
	addresses []string // that the page may contact
	driver    driver
}

// driver contains the browser-specific operations of a tab. It accepts any TLS certificate.
type driver interface {
	inputDriver
	open(url string) error
	resize(width int64) error
	// evaluate returns the value of a JavaScript expression as JSON, or nil for undefined. It awaits
	// a promise. If the expression throws an exception, the error wraps errScript.
	evaluate(expression string, timeout time.Duration) ([]byte, error)
}

// inputDriver simulates the mouse and the keyboard, as described for the methods of tab.
type inputDriver interface {
	click(selector string) error
	press(keys string) error
	// pressShortcut does not type the character if the page prevents the default action.
	pressShortcut(key string) error
}

var errScript = errors.New("script exception")

// newDriver opens an empty tab in the browser that LOCKD_BROWSER selects, and closes it when the
// test ends. The driver reports console errors and requests to page.
var newDriver func(page *tab) driver

func TestMain(m *testing.M) {
	switch name := os.Getenv("LOCKD_BROWSER"); name {
	case "", "chromium":
		stop := startChromium()
		defer stop()
		newDriver = newChromiumDriver
	case "firefox":
		pool := newFirefoxPool()
		defer pool.close()
		newDriver = pool.newDriver
	default:
		fmt.Fprintf(os.Stderr, "invalid LOCKD_BROWSER=%q: use chromium or firefox\n", name)
		os.Exit(2)
	}
	m.Run()
}

// openTab opens the web UI of the node at address in a new profile. The viewport width is in
// pixels.
func openTab(t *testing.T, address string, width int64) *tab {
	t.Helper()
	page := newTab(t, address)
	page.resize(width)
	page.open("http://" + address + "/")
	return page
}

// newTab opens an empty tab in a new profile. It may contact only the given addresses.
func newTab(t *testing.T, addresses ...string) *tab {
	t.Helper()
	page := &tab{t: t, addresses: addresses}
	page.driver = newDriver(page)
	return page
}

// checkRequest fails the test if the page may not request rawURL.
func (page *tab) checkRequest(rawURL string) {
	if strings.HasPrefix(rawURL, "data:") {
		return
	}
	target, err := url.Parse(rawURL)
	if err != nil || !slices.Contains(page.addresses, target.Host) {
		page.t.Errorf("unexpected external request: %s", rawURL)
	}
}

// open loads a new document and waits for its load event. The URL must differ from the current one
// in more than its fragment, because a browser otherwise keeps the document.
func (page *tab) open(url string) {
	page.t.Helper()
	check.OK(page.t, page.driver.open(url))
}

// resize sets the viewport width in pixels.
func (page *tab) resize(width int64) {
	page.t.Helper()
	check.OK(page.t, page.driver.resize(width))
}

// click waits until the first element that matches selector is visible, and clicks it.
func (page *tab) click(selector string) {
	page.t.Helper()
	if err := page.driver.click(selector); err != nil {
		page.t.Fatalf("click %s: %v", selector, err)
	}
}

// press types text, which may include the keys of package kb that firefoxKeys lists.
func (page *tab) press(keys string) {
	page.t.Helper()
	check.OK(page.t, page.driver.press(keys))
}

// focusSearch presses the shortcut of the search box.
func (page *tab) focusSearch() {
	page.t.Helper()
	check.OK(page.t, page.driver.pressShortcut("/"))
}

// eval evaluates a JavaScript expression and returns its value, or the result of a promise. It fails
// the test if the value is null or undefined.
func eval[T any](page *tab, expression string) T {
	page.t.Helper()
	data, err := page.driver.evaluate(expression, waitTimeout)
	if err != nil {
		page.t.Fatalf("%s: %v", expression, err)
	}
	var value *T
	if data != nil {
		err = json.Unmarshal(data, &value)
	}
	if err != nil {
		page.t.Fatalf("%s: %v", expression, err)
	}
	if value == nil {
		page.t.Fatalf("%s: the value is null or undefined", expression)
	}
	return *value
}

// waitFor blocks until a JavaScript condition is true. It reevaluates the condition after each DOM
// change, and in each new document.
func (page *tab) waitFor(condition string) {
	page.t.Helper()
	script := fmt.Sprintf(`new Promise((done) => {
		const check = () => { if (%s) { observer.disconnect(); done(true); } };
		const observer = new MutationObserver(check);
		observer.observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
		check();
	})`, condition)
	const maxAttempts = 5 // each page load aborts the script
	deadline := time.Now().Add(waitTimeout)
	for attempt := 1; ; attempt++ {
		_, err := page.driver.evaluate(script, time.Until(deadline))
		if err == nil {
			return
		}
		if errors.Is(err, errScript) || errors.Is(err, context.DeadlineExceeded) || attempt == maxAttempts {
			page.t.Fatalf("%v: condition %s never became true; page content:\n%s", err, condition,
				eval[string](page, `document.body.innerText`))
		}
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

// navigate changes the route, and waits until the document has the given title and the view has
// loaded.
func (page *tab) navigate(route, title string) {
	page.t.Helper()
	eval[string](page, `location.hash = `+jsString(route))
	page.waitFor(`document.title === ` + jsString(title+" · lockd") +
		` && document.querySelector('main:not([aria-busy])')`)
}

// jsString returns a JavaScript expression that evaluates to text.
func jsString(text string) string {
	return `decodeURIComponent("` + strings.ReplaceAll(url.QueryEscape(text), "+", "%20") + `")`
}
