package httpapi_test

import (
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

// TestAccessRules checks that the API enforces the same permissions as the client port, and that
// the audit log records the caller's identity.
func TestAccessRules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hash := func(credential string) string { return access.HashOf([]byte(credential)).String() }
		rules := filepath.Join(t.TempDir(), "access.yaml")
		text := "identities:\n" +
			"  team: { credentials: ['" + hash("team") + "'], may: [{ hold: jobs/ }] }\n" +
			"  robot: { credentials: ['" + hash("robot") + "'], may: [{ hold: '' }, { break: '' }, { watch: '' }] }\n"
		if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		var auditLines []string
		n := startNode(t, func(_ int, c *lockd.Config) {
			c.AccessFile = rules
			c.Audit = func(r lockd.AuditRecord) {
				mu.Lock()
				defer mu.Unlock()
				auditLines = append(auditLines,
					fmt.Sprint(r.Identity, " ", r.Address, " ", r.Request, " ", r.Lock, " ", r.Outcome))
			}
		})
		const team, robot = "Bearer team", "Bearer robot"
		for _, c := range []struct {
			auth, method, path, body string
			status                   int
		}{
			{team, "POST", "/v1/locks/jobs%2Fa", `{}`, 200},
			{team, "POST", "/v1/locks/jobs%2Fa", `{}`, 409},
			{team, "POST", "/v1/locks/a", `{}`, 403},
			{team, "POST", "/v1/locks/jobs%2Fa/break", `{"token":1}`, 403},
			{team, "GET", "/v1/locks/jobs%2Fa", "", 200},
			{team, "GET", "/v1/locks/a", "", 403},
			{team, "GET", "/v1/locks", "", 200},
			{team, "GET", "/v1/locks?prefix=other/", "", 403},
			{team, "GET", "/v1/locks?prefix=jobs/", "", 200},
			{team, "GET", "/v1/locks/a/history", "", 403},
			{team, "GET", "/v1/watch?prefix=jobs/", "", 403},
			{team, "GET", "/v1/timeline?name=jobs/a", "", 200},
			{team, "GET", "/v1/timeline", "", 403},
			{team, "GET", "/v1/sessions", "", 403},
			{team, "GET", "/v1/top", "", 403},
			{robot, "PUT", "/v1/pools/jobs/p", `{"count":1}`, 204},
			{robot, "PUT", "/v1/pools/p", `{"count":2}`, 204},
			{team, "PUT", "/v1/pools/jobs/p", `{"count":2}`, 403},
			{team, "DELETE", "/v1/pools/jobs/p", "", 403},
			{team, "GET", "/v1/pools/jobs/p", "", 200},
			{team, "GET", "/v1/pools/p", "", 403},
			{team, "POST", "/v1/pools/jobs/p/acquire", `{}`, 200},
			{robot, "POST", "/v1/pools/p/acquire", `{` + idField + `}`, 200},
			{team, "POST", "/v1/pools/p/acquire", `{` + idField + `}`, 403},
			{team, "GET", "/v1/cluster", "", 200},
			{robot, "GET", "/v1/sessions", "", 200},
			{robot, "POST", "/v1/locks/a", `{}`, 200},
			{team, "POST", "/v1/locks/jobs%2Fdaily", `{"expect_every":"24h"}`, 200},
			{robot, "POST", "/v1/locks/hidden", `{"expect_every":"24h"}`, 200},
			{team, "GET", "/v1/jobs?prefix=hidden", "", 403},
			{team, "POST", "/v1/jobs:forget", `{"name":"jobs/daily"}`, 403},
			{robot, "POST", "/v1/jobs:forget", `{"name":"jobs/a"}`, 404},
			{"", "GET", "/v1/jobs", "", 401},
			{"", "POST", "/v1/locks/jobs%2Fb", `{}`, 401},
			{"", "GET", "/v1/locks?prefix=jobs/", "", 401},
			{"", "GET", "/v1/timeline", "", 401},
			{"", "GET", "/v1/cluster", "", 401},
			{"Bearer wrong", "GET", "/v1/me", "", 401},
		} {
			var p struct{ Detail string }
			if status := n.doJSON(c.method, c.path, c.body, &p, "Authorization", c.auth); status != c.status {
				t.Errorf("%q %s %s: got %d %+v, want %d", c.auth, c.method, c.path, status, p, c.status)
			}
		}
		var table struct{ Jobs []struct{ Name string } }
		if n.doJSON("GET", "/v1/jobs", "", &table, "Authorization", team); fmt.Sprint(table.Jobs) != "[{jobs/daily}]" {
			t.Errorf("/v1/jobs: got %v, want only jobs/daily", table.Jobs)
		}
		var me struct {
			Identity    string
			Restricted  bool                            `json:"rules"`
			Permissions []struct{ Verb, Prefix string } `json:"may"`
		}
		n.doJSON("GET", "/v1/me", "", &me, "Authorization", team)
		if me.Identity != "team" || !me.Restricted || fmt.Sprint(me.Permissions) != "[{hold jobs/}]" {
			t.Errorf("/v1/me: got %+v, want team with permission to hold jobs/", me)
		}
		if n.doJSON("GET", "/v1/me", "", &me); me.Identity != access.Anonymous {
			t.Errorf("/v1/me without a credential: got %+v, want anonymous", me)
		}
		// A retry with the same idempotency key returns the same lease, even though this caller has
		// no permission to read lease IDs.
		status, first := n.acquireWithID(team)
		if _, retry := n.acquireWithID(team); status != http.StatusOK || retry.Lease != first.Lease {
			t.Errorf("retry: got %d %+v, want %+v", status, retry, first)
		}
		mu.Lock()
		defer mu.Unlock()
		auditLog := strings.Join(auditLines, "\n")
		for _, want := range []string{"team 127.0.0.1 Acquire jobs/a granted", "team 127.0.0.1 Acquire a Forbidden"} {
			if !strings.Contains(strings.ToLower(auditLog), strings.ToLower(want)) {
				t.Errorf("the audit log lacks %q:\n%s", want, auditLog)
			}
		}
	})
}

func (n *testNode) acquireWithID(auth string) (int, *lease) {
	l := &lease{}
	return n.doJSON("POST", "/v1/locks/jobs%2Fonce", `{`+idField+`}`, l, "Authorization", auth), l
}
