package httpapi_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd"
)

// TestRights: a caller may do what he may do over the client port, and the audit log has his name.
func TestRights(t *testing.T) {
	t.Parallel()
	hash := func(credential string) string { return access.HashOf([]byte(credential)).String() }
	rules := filepath.Join(t.TempDir(), "access.yaml")
	text := "identities:\n  team: { credentials: ['" + hash("team") + "'], may: [{ hold: jobs/ }] }\n  robot: { credentials: ['" + hash("robot") + "'], may: [{ hold: '' }, { break: '' }, { watch: '' }] }\n"
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var audited []string
	n := start(t, func(_ int, c *lockd.Config) {
		c.AccessFile = rules
		c.Audit = func(r lockd.AuditRecord) {
			mu.Lock()
			defer mu.Unlock()
			audited = append(audited, fmt.Sprint(r.Identity, " ", r.Address, " ", r.Request, " ", r.Lock, " ", r.Outcome))
		}
	})
	const team, robot = "Bearer team", "Bearer robot"
	for _, c := range []struct {
		who, method, path, body string
		status                  int
	}{
		{team, "POST", "/v1/locks/jobs%2Fa", `{}`, 200},
		{team, "POST", "/v1/locks/jobs%2Fa", `{}`, 409},
		{team, "POST", "/v1/locks/a", `{}`, 403},
		{team, "POST", "/v1/locks/jobs%2Fa/break", `{"token":1}`, 403},
		{team, "GET", "/v1/locks/jobs%2Fa", "", 200},
		{team, "GET", "/v1/locks/a", "", 403},
		{team, "GET", "/v1/locks", "", 403},
		{team, "GET", "/v1/locks?prefix=jobs/", "", 200},
		{team, "GET", "/v1/locks/a/history", "", 403},
		{team, "GET", "/v1/watch?prefix=jobs/", "", 403},
		{team, "GET", "/v1/timeline?name=jobs/a", "", 200},
		{team, "GET", "/v1/timeline", "", 403},
		{team, "GET", "/v1/sessions", "", 403},
		{team, "GET", "/v1/top", "", 403},
		{team, "GET", "/v1/cluster", "", 200},
		{robot, "GET", "/v1/sessions", "", 200},
		{robot, "POST", "/v1/locks/a", `{}`, 200},
		{"", "POST", "/v1/locks/jobs%2Fb", `{}`, 401},
		{"", "GET", "/v1/locks?prefix=jobs/", "", 401},
		{"", "GET", "/v1/timeline", "", 401},
		{"", "GET", "/v1/cluster", "", 401},
		{"Bearer wrong", "GET", "/v1/me", "", 401},
	} {
		var p struct{ Detail string }
		if status := n.ask(c.method, c.path, c.body, &p, "Authorization", c.who); status != c.status {
			t.Errorf("%q %s %s: %d %+v, want %d", c.who, c.method, c.path, status, p, c.status)
		}
	}
	var me struct {
		Identity string
		Rules    bool
		May      []struct{ Verb, Prefix string }
	}
	if n.ask("GET", "/v1/me", "", &me, "Authorization", team); me.Identity != "team" || !me.Rules || fmt.Sprint(me.May) != "[{hold jobs/}]" {
		t.Errorf("me: %+v", me)
	}
	if n.ask("GET", "/v1/me", "", &me); me.Identity != access.Anonymous {
		t.Errorf("without a credential: %+v", me)
	}
	// An id is recognized where ids are not shown.
	status, first := n.once(team)
	if _, again := n.once(team); status != http.StatusOK || again.Lease != first.Lease {
		t.Errorf("a repeat: %d %+v, want %+v", status, again, first)
	}
	mu.Lock()
	defer mu.Unlock()
	all := strings.Join(audited, "\n")
	for _, want := range []string{"team 127.0.0.1 Acquire jobs/a granted", "team 127.0.0.1 Acquire a Forbidden"} {
		if !strings.Contains(strings.ToLower(all), strings.ToLower(want)) {
			t.Errorf("%q is not audited:\n%s", want, all)
		}
	}
}

func (n *node) once(who string) (int, *lease) {
	l := &lease{}
	return n.ask("POST", "/v1/locks/jobs%2Fonce", `{`+drawn+`}`, l, "Authorization", who), l
}
