//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// TestAccessCommands: a credential is made once, and its hash in a file of rules lets its owner in.
func TestAccessCommands(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	credential := filepath.Join(t.TempDir(), "team.credential")
	hash, _, code := runProcess(t, "", "access", "credential", credential)
	if again, _, _ := runProcess(t, "", "access", "credential", credential); code != 0 || again != hash || !strings.HasPrefix(hash, "sha256:") {
		t.Fatalf("%d, %q, then %q", code, hash, again)
	}
	if info, err := os.Stat(credential); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the credential: %v, %v", info, err)
	}
	rules := writeFile(t, "access.yaml", "identities:\n  team: { credentials: ['"+strings.TrimSpace(hash)+"'], may: [{ hold: jobs/ }] }\n")
	for _, test := range []struct {
		args string
		code int
		says string
	}{
		{"team hold jobs/a", 0, "yes: allowed by line 2"},
		{"team HOLD other", exit.Failure, `no: team may hold only locks whose names begin with "jobs/", not "other"`},
		{"team admin", exit.Failure, "no: team may not administer the cluster"},
		{"nobody see a", exit.Usage, "available: anonymous, team"},
		{"team kill a", exit.Usage, "use see, watch, hold, break or admin"},
	} {
		out, errs, code := runProcess(t, "", append([]string{"access", "check", "--access-file", rules}, strings.Fields(test.args)...)...)
		if code != test.code || !strings.Contains(out+errs, test.says) {
			t.Errorf("%s: %d, %s%s; want %d, %s", test.args, code, out, errs, test.code, test.says)
		}
	}
	if _, errs, code := runProcess(t, "", "access", "check", "team", "admin"); code != exit.Usage || !strings.Contains(errs, "missing --access-file") {
		t.Errorf("without a file: %d, %s", code, errs)
	}
	audit := filepath.Join(t.TempDir(), "audit.log")
	p, log := serving(t, "--dev", "--access-file", rules, "--audit", audit)
	p.start()
	endpoint, _ := logged(t, log, "serving")["client"].(string)
	if _, errs, code := runProcess(t, endpoint, "lock", "jobs/a", "--", "true"); code != exit.Denied || !strings.Contains(errs, "add --credential-file") {
		t.Errorf("without a credential: %d, %s", code, errs)
	}
	if _, errs, code := runProcess(t, endpoint, "--credential-file", credential, "lock", "jobs/a", "--", "true"); code != 0 {
		t.Errorf("with the credential: %d, %s", code, errs)
	}
	p.signal(syscall.SIGTERM)
	if code := p.code(); code != 0 {
		t.Errorf("the node ends with %d", code)
	}
	text, err := os.ReadFile(audit)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"identity":"team"`, `"request":"Acquire","lock":"jobs/a","token":`, `"identity":"anonymous"`, `"outcome":"unauthenticated"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the audit log lacks %s:\n%s", want, text)
		}
	}
}
