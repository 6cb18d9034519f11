package proxy_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/nginx"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// Names that a proxy preserves even if it normalizes the path, and names that it then changes.
var (
	ordinaryNames = []string{"backup", "jobs/eu/backup", "a b?c#d&e+f", "50%/a%2Fb", "größe"}
	fragileNames  = []string{"/jobs/a", "a//b", "a/", "a/../b", "a/./b", "a/break", "a/history", "db/lock"}
)

// setup is a configuration of nginx in front of one node. NODE stands for the node's address.
type setup struct {
	global, server string // directives in the http block and in the server block
	path           string // under which the node is published
	useTLS         bool
	normalizes     bool // nginx decodes and normalizes the path
	needsPublicURL bool
}

// writeRules writes access rules in which the credential "team" may hold and watch all locks.
func writeRules(p *nginx.Proxy) (file string) {
	return p.WriteFile("access.yaml", fmt.Appendf(nil,
		"identities: { team: { credentials: ['%v'], may: [{ hold: '' }, { watch: '' }, { break: '' }] } }",
		access.HashOf([]byte("team"))))
}

func (s setup) start(t *testing.T) *caller {
	p := nginx.New(t)
	base := map[bool]string{false: "http://", true: "https://"}[s.useTLS] + p.Address + s.path
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.AccessFile, c.NoLoopbackTrust = writeRules(p), true
		if s.needsPublicURL {
			c.HTTPPublicURLs = []string{base}
		}
	})
	p.Start(strings.ReplaceAll(s.global+p.Server(s.useTLS, s.server), "NODE", c.Addresses(0).HTTP))
	return newCaller(t, p, base, "team")
}

const bare = "location / { proxy_pass http://NODE; }"

func TestOrdinaryConfigurations(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]setup{
		"bare":           {server: bare},
		"forwarded host": {server: "proxy_set_header Host $host; proxy_http_version 1.1;" + bare},
		"TLS":            {server: bare, useTLS: true},
		"gzip":           {server: "gzip on; gzip_types *; gzip_min_length 0; gzip_proxied any;" + bare},
		"cache": {
			global: "proxy_cache_path cache keys_zone=all:1m;",
			server: "proxy_cache all; proxy_cache_valid any 1h;" + bare,
		},
		"path removed":  {server: "location /lockd/ { proxy_pass http://NODE/; }", path: "/lockd", normalizes: true},
		"slash doubled": {server: "location /lockd { proxy_pass http://NODE/; }", path: "/lockd", normalizes: true},
		"path rewritten": {
			server: "location /a/b/ { rewrite ^/a/b(.*) $1 break; proxy_pass http://NODE; }",
			path:   "/a/b", normalizes: true,
		},
		"path forwarded": {
			server: "location /lockd/ { proxy_pass http://NODE; }", path: "/lockd", needsPublicURL: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := s.start(t)
			checkAPI(c)
			checkNames(c, s.normalizes)
		})
	}
}

// checkAPI checks that events arrive immediately, and that no response comes from a cache.
func checkAPI(c *caller) {
	anonymous := *c
	anonymous.credential = ""
	await := c.watch("prefix=jobs/")
	c.call(http.StatusOK, "GET", "/v1/locks/jobs%2Fa", "")
	l := c.call(http.StatusOK, "POST", "/v1/locks/jobs%2Fa?ttl=10m", "")
	await(containing(fmt.Sprint(l.Token)))
	if got := c.call(http.StatusOK, "GET", "/v1/locks/jobs%2Fa", ""); got.Held != 1 {
		c.t.Errorf("got %s, want one holder", got.text)
	}
	anonymous.call(http.StatusUnauthorized, "GET", "/v1/locks/jobs%2Fa", "")
	c.call(http.StatusConflict, "POST", "/v1/locks/jobs%2Fa", `{"wait":"10ms"}`)
	c.call(http.StatusOK, "GET", "/v1/locks/jobs%2Fa/history", "")
	c.call(http.StatusOK, "POST", "/v1/locks/jobs%2Fa/break", fmt.Sprintf(`{"token":%d,"now":true}`, l.Token))
	c.call(http.StatusGone, "PUT", l.URL, "")
	for _, path := range []string{"/status", "/snapshot"} {
		anonymous.call(http.StatusUnauthorized, "GET", path, "")
		c.call(http.StatusForbidden, "GET", path, "")
	}
	if got := anonymous.call(http.StatusOK, "GET", "/ready", "").header.Get("Cache-Control"); got != "no-store" {
		c.t.Errorf("/ready: got Cache-Control %q, want no-store", got)
	}
	anonymous.call(http.StatusOK, "GET", "/ui/main.js", "")
}

func checkNames(c *caller, proxyNormalizes bool) {
	for _, name := range ordinaryNames {
		c.useLease(name, "/v1/locks/"+url.PathEscape(name), "")
	}
	for _, name := range append(fragileNames, "..", "a/../../../../b") {
		c.useLease(name, "/v1/locks?name="+url.QueryEscape(name), "")
	}
	if !proxyNormalizes {
		for _, name := range fragileNames {
			c.useLease(name, "/v1/locks/"+url.PathEscape(name), "")
		}
	} else if l := c.call(http.StatusOK, "POST", "/v1/locks/a%2F%2Fb", ""); l.header.Get("Warning") == "" {
		c.t.Errorf("a//b: got a lease on %q without a warning", l.Name)
	}
}

func TestForwardedPathNamesTheSetting(t *testing.T) {
	t.Parallel()
	c := setup{server: "location /lockd/ { proxy_pass http://NODE; }", path: "/lockd"}.start(t)
	for _, path := range []string{"/", "/v1/locks"} {
		if got := c.call(http.StatusNotFound, "GET", path, ""); !strings.Contains(got.text, "--http-public-url") {
			t.Errorf("GET %s: got %q, want the name of the setting", path, got.text)
		}
	}
}

func TestWaitLeavesQueueWhenProxyTimesOut(t *testing.T) {
	t.Parallel()
	c := setup{server: bare + "location /short/ { proxy_pass http://NODE/; proxy_read_timeout 2s; }"}.start(t)
	await := c.watch("name=a")
	l := c.call(http.StatusOK, "POST", "/v1/locks/a", "")
	c.call(http.StatusGatewayTimeout, "POST", "/short/v1/locks/a", `{"wait":"1h"}`)
	await(containing("gave-up"))
	c.call(http.StatusNoContent, "DELETE", l.URL, "")
	c.call(http.StatusOK, "POST", "/v1/locks/a", "")
}

func TestIdleWatchOutlastsReadTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for two heartbeats, 15 seconds apart")
	}
	t.Parallel()
	await := setup{server: "proxy_read_timeout 25s;" + bare}.start(t).watch("name=a")
	for range 2 {
		await(func(line string) bool { return line == ":" })
	}
}
