package lockd_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestCrossOriginRequestsAreRejected checks both the admin endpoints and the API.
func TestCrossOriginRequestsAreRejected(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	for _, route := range []string{
		"GET /status", "GET /metrics", "GET /snapshot", "POST /cluster/order", "GET /v1/locks", "POST /v1/locks/a",
	} {
		method, path, _ := strings.Cut(route, " ")
		for _, source := range []struct{ host, origin string }{
			{"", "http://evil.example"},
			{"evil.example", "http://evil.example"},
		} {
			r, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Addresses(0).HTTP+path,
				strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			r.Host = source.host
			r.Header.Set("Origin", source.origin)
			r.Header.Set("Content-Type", "application/json")
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(resp.Body)
			if _ = resp.Body.Close(); err != nil || resp.StatusCode != http.StatusForbidden {
				t.Errorf("%s from %+v: got %s %s, want 403", route, source, resp.Status, text)
			}
		}
	}
}

// TestAPIRequiresCertificateForRemoteRequests checks that the API requires a certificate if the
// client port does, except for requests from loopback.
func TestAPIRequiresCertificateForRemoteRequests(t *testing.T) {
	tier.System(t)
	certConfig, caPool := newSelfSignedCert(t)
	certConfig.ClientAuth, certConfig.ClientCAs = tls.RequireAndVerifyClientCert, caPool
	server, _, _, _ := runNode(t, lockd.Config{
		Memory:       true,
		ClientTLS:    certConfig,
		ListenClient: "127.0.0.1:0",
		ListenRaft:   "127.0.0.1:0",
		ListenHTTP:   "127.0.0.1:0",
	})
	for forwardedFor, want := range map[string]int{"": http.StatusOK, "192.0.2.1": http.StatusUnauthorized} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			"http://"+server.Addresses().HTTP+"/v1/locks", nil)
		if err != nil {
			t.Fatal(err)
		}
		if forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", forwardedFor)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("X-Forwarded-For %q: got %s, want %d", forwardedFor, resp.Status, want)
		}
	}
}

// TestRemoteAPIIsReadOnlyWithoutRules checks that remote callers can read but not write if an
// insecure node has no access rules.
func TestRemoteAPIIsReadOnlyWithoutRules(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Insecure = true })
	for _, test := range []struct {
		route, forwardedFor string
		want                int
	}{
		{"GET /v1/locks", "192.0.2.1", http.StatusOK},
		{"POST /v1/tokens:check", "192.0.2.1", http.StatusBadRequest},
		{"POST /v1/locks/a", "192.0.2.1", http.StatusForbidden},
		{"POST /v1/locks/a/break", "192.0.2.1", http.StatusForbidden},
		{"DELETE /v1/leases/a", "192.0.2.1", http.StatusForbidden},
		{"POST /v1/locks/a", "", http.StatusOK},
	} {
		method, path, _ := strings.Cut(test.route, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Addresses(0).HTTP+path,
			strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		if test.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", test.forwardedFor)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != test.want {
			t.Errorf("%s from %q: got %s, want %d", test.route, test.forwardedFor, resp.Status, test.want)
		}
	}
}
