package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd"
)

// withRules configures the identities "root", "monitor" and "team". Each name is also the
// credential.
func withRules(t *testing.T) func(int, *lockd.Config) {
	t.Helper()
	text := "identities:\n"
	permissions := map[string]string{"root": "admin: true", "monitor": "see: ''", "team": "hold: jobs/"}
	for name, permission := range permissions {
		text += fmt.Sprintf("  %s: { credentials: ['%v'], may: [{ %s }] }\n", name, access.HashOf([]byte(name)),
			permission)
	}
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(_ int, c *lockd.Config) {
		c.AccessFile, c.Metrics = file, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	}
}

func (n *testNode) checkStatus(want int, method, path, body string, headers ...string) {
	n.t.Helper()
	resp := n.do(method, path, body, headers...)
	if err := resp.Body.Close(); err != nil || resp.StatusCode != want {
		n.t.Errorf("%s %s with %q: got %s, %v; want %d", method, path, headers, resp.Status, err, want)
	}
}

func noLoopbackTrust(_ int, c *lockd.Config) { c.NoLoopbackTrust = true }

func TestForwardedRequestIsNotLocal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		withACL, withoutACL := startNode(t, withRules(t)), startNode(t)
		withACL.checkStatus(200, "GET", "/status", "")
		withoutACL.checkStatus(200, "POST", "/v1/locks/a", `{}`)
		for _, header := range []string{
			"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "X_Real_IP",
			"CF-Connecting-IP", "X-Original-URI", "X-Envoy-External-Address",
		} {
			for _, value := range []string{"127.0.0.1", ""} {
				for _, path := range []string{"/status", "/snapshot", "/metrics", "/gossip", "/cluster/health"} {
					withACL.checkStatus(401, "GET", path, "", header, value)
				}
				withACL.checkStatus(401, "POST", "/cluster/order", `{}`, header, value)
				withACL.checkStatus(200, "GET", "/status", "", header, value, "Authorization", "Bearer root")
				withACL.checkStatus(200, "GET", "/health", "", header, value)
				withoutACL.checkStatus(403, "POST", "/v1/locks/b", `{}`, header, value)
				withoutACL.checkStatus(403, "POST", "/cluster/order", `{}`, header, value)
			}
		}
	})
}

func TestNoLoopbackTrust(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		withACL, withoutACL := startNode(t, withRules(t), noLoopbackTrust), startNode(t, noLoopbackTrust)
		for _, path := range []string{"/status", "/snapshot", "/metrics"} {
			withACL.checkStatus(401, "GET", path, "")
		}
		withACL.checkStatus(401, "POST", "/cluster/order", `{}`)
		withACL.checkStatus(404, "POST", "/cluster/order", `{"kind":"remove","node":"n9"}`,
			"Authorization", "Bearer root")
		withACL.checkStatus(200, "GET", "/metrics", "", "Authorization", "Bearer monitor")
		withACL.checkStatus(200, "GET", "/health", "")
		withACL.checkStatus(200, "GET", "/ready", "")
		withoutACL.checkStatus(403, "POST", "/v1/locks/a", `{}`)
		withoutACL.checkStatus(403, "POST", "/cluster/order", `{}`)
		withoutACL.checkStatus(200, "GET", "/v1/locks/a", "")
	})
}

func TestClusterDetailsNeedAdmin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, withRules(t))
		for identity, isAdmin := range map[string]bool{"root": true, "monitor": false, "team": false} {
			var c struct {
				Status     map[string]json.RawMessage
				Health     any
				Restricted bool
			}
			status := n.doJSON("GET", "/v1/cluster", "", &c, "Authorization", "Bearer "+identity)
			if status != http.StatusOK {
				t.Fatalf("%s: got status %d, want 200", identity, status)
			}
			_, hasDisk := c.Status["disk"]
			hasRaft := strings.Contains(string(c.Status["nodes"]), `"raft"`)
			if c.Restricted == isAdmin || hasDisk != isAdmin || hasRaft != isAdmin || !isAdmin && c.Health != nil ||
				c.Status["leader"] == nil {
				t.Errorf("%s: got restricted %v, health %v, status %s; want details for admins only", identity,
					c.Restricted, c.Health, c.Status)
			}
		}
	})
}

func TestAuditHasDetailsButNoSecrets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var log strings.Builder
		n := startNode(t, withRules(t), func(_ int, c *lockd.Config) {
			c.Audit = func(r lockd.AuditRecord) {
				mu.Lock()
				defer mu.Unlock()
				if err := json.NewEncoder(&log).Encode(r); err != nil {
					t.Error(err)
				}
			}
		})
		var l lease
		n.doJSON("POST", "/v1/locks/jobs%2Fa", `{}`, &l, "Authorization", "Bearer team")
		id, _, _ := strings.Cut(l.Lease, ".")
		const credential, key = "revoked-credential", "c2VjcmV0LWdvc3NpcC1rZXk="
		lockPath := "/v1/locks/" + strings.TrimPrefix(l.URL, "/v1/leases/")
		for _, path := range []string{l.URL, "/v1/leases/" + id, lockPath, "/leases/" + l.Lease} {
			for _, method := range []string{"PUT", "DELETE", "POST"} {
				for _, identity := range []string{credential, "monitor"} {
					_ = n.do(method, path, "", "Authorization", "Bearer "+identity, "Via", "proxy").Body.Close()
				}
			}
		}
		_ = n.do("POST", "/keyring", `{"kind":"install","key":"`+key+`"}`).Body.Close()
		n.checkStatus(404, "POST", "/cluster/order", `{"kind":"remove","node":"n9","force":true}`)

		mu.Lock()
		defer mu.Unlock()
		for _, secret := range []string{id, credential, key} {
			if strings.Contains(log.String(), secret) {
				t.Errorf("the audit log contains %q:\n%s", secret, &log)
			}
		}
		for _, want := range []string{
			fmt.Sprintf(`"PUT /v1/leases/REDACTED.%d.jobs/a"`, l.Token), `"action":"install"`,
			`"action":"remove","node":"n9","force":true`,
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the audit log lacks %s:\n%s", want, &log)
			}
		}
	})
}
