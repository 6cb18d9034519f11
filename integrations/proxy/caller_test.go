package proxy_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/nginx"
)

// requestTimeout ends a request whose response a proxy has buffered.
const requestTimeout = time.Minute

// caller sends requests to a base URL. It accepts gzip and does not follow redirects.
type caller struct {
	t          *testing.T
	base       string
	credential string
	transport  *http.Transport
}

func newCaller(t *testing.T, p *nginx.Proxy, base, credential string) *caller {
	transport := &http.Transport{TLSClientConfig: p.ClientTLS}
	t.Cleanup(transport.CloseIdleConnections)
	return &caller{t, base, credential, transport}
}

// open sends a request and checks its status. The body is closed when the test ends.
func (c *caller) open(wantStatus int, method, path, body string) *http.Response {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	c.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, c.base+path, strings.NewReader(body))
	check.OK(c.t, err)
	if c.credential != "" {
		r.Header.Set("Authorization", "Bearer "+c.credential)
	}
	resp, err := c.transport.RoundTrip(r)
	check.OK(c.t, err)
	c.t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != wantStatus {
		text, _ := io.ReadAll(resp.Body)
		c.t.Fatalf("%s %s: got %s, want %d\n%s", method, path, resp.Status, wantStatus, text)
	}
	return resp
}

// reply holds the fields of JSON responses that the tests check, and the whole body.
type reply struct {
	Name, URL string
	Token     uint64
	Held      int

	header http.Header
	text   string
}

// call is like open, but returns the decoded response.
func (c *caller) call(wantStatus int, method, path, body string) reply {
	c.t.Helper()
	resp := c.open(wantStatus, method, path, body) //nolint:bodyclose // closed by open
	text, err := io.ReadAll(resp.Body)
	check.OK(c.t, err)
	r := reply{header: resp.Header, text: string(text)}
	if strings.HasPrefix(path, "/v1/") && resp.Header.Get("Content-Type") == "application/json" {
		check.OK(c.t, json.Unmarshal(text, &r))
	}
	return r
}

// watch starts a watch and returns a function that blocks until a line matches.
func (c *caller) watch(query string) (await func(matches func(line string) bool)) {
	c.t.Helper()
	lines := bufio.NewScanner(c.open(http.StatusOK, "GET", "/v1/watch?"+query, "").Body) //nolint:bodyclose // see open
	return func(matches func(line string) bool) {
		c.t.Helper()
		for lines.Scan() {
			if matches(lines.Text()) {
				return
			}
		}
		c.t.Fatalf("the watch ended before the expected line: %v", lines.Err())
	}
}

func containing(text string) func(string) bool {
	return func(line string) bool { return strings.Contains(line, text) }
}

// useLease acquires a lock, checks its name, and then renews and releases it via its url.
func (c *caller) useLease(name, path, body string) {
	c.t.Helper()
	l := c.call(http.StatusOK, "POST", path, body)
	if l.Name != name {
		c.t.Errorf("POST %s: got a lease on %q, want %q", path, l.Name, name)
	}
	c.call(http.StatusOK, "PUT", l.URL, `{"ttl":"2m"}`)
	c.call(http.StatusNoContent, "PATCH", l.URL, `{"value":"done"}`)
	c.call(http.StatusNoContent, "DELETE", l.URL, "")
	c.call(http.StatusGone, "PUT", l.URL, "")
}
