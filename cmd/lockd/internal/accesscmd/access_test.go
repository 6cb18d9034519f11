//go:build unix

package accesscmd

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestAccessCommands checks that "access credential" is idempotent, that "access check" evaluates a
// rules file, and that a node enforces and audits those rules.
func TestAccessCommands(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	credential := filepath.Join(t.TempDir(), "team.credential")
	hash, _, code := clitest.Run(t, "", "access", "credential", credential)
	secondHash, _, _ := clitest.Run(t, "", "access", "credential", credential)
	if code != 0 || secondHash != hash || !strings.HasPrefix(hash, "sha256:") {
		t.Fatalf("access credential: got exit code %d and hashes %q and %q, want 0 and the same SHA-256 hash twice",
			code, hash, secondHash)
	}
	if info, err := os.Stat(credential); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat credential file: got %v, %v; want mode 0600", info, err)
	}
	rules := clitest.WriteFile(t, "access.yaml",
		"identities:\n  team: { credentials: ['"+strings.TrimSpace(hash)+"'], may: [{ hold: jobs/ }] }\n")
	for _, test := range []struct {
		args     string
		code     int
		wantText string
	}{
		{"team hold jobs/a", 0, "yes: allowed by line 2"},
		{"team HOLD other", exit.Failure, `no: team may hold only locks whose names begin with "jobs/", not "other"`},
		{"team admin", exit.Failure, "no: team may not administer the cluster"},
		{"unknown see a", exit.Usage, "available: anonymous, team"},
		{"team kill a", exit.Usage, "use see, watch, hold, break or admin"},
	} {
		stdout, stderr, code := clitest.Run(t, "",
			append([]string{"access", "check", "--access-file", rules}, strings.Fields(test.args)...)...)
		if code != test.code || !strings.Contains(stdout+stderr, test.wantText) {
			t.Errorf("access check %s: got exit code %d, output: %s%s; want %d and %q",
				test.args, code, stdout, stderr, test.code, test.wantText)
		}
	}
	_, stderr, code := clitest.Run(t, "", "access", "check", "team", "admin")
	if code != exit.Usage || !strings.Contains(stderr, "missing --access-file") {
		t.Errorf("without --access-file: got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
	audit := filepath.Join(t.TempDir(), "audit.log")
	p, log := clitest.NewServeProcess(t, "--dev", "--access-file", rules, "--audit", audit)
	p.Start()
	endpoint, _ := clitest.WaitForRecord(t, log, "serving")["client"].(string)
	_, stderr, code = clitest.Run(t, endpoint, "lock", "jobs/a", "--", "true")
	if code != exit.Denied || !strings.Contains(stderr, "add --credential-file") {
		t.Errorf("without a credential: got exit code %d, want a denial; stderr: %s", code, stderr)
	}
	_, stderr, code = clitest.Run(t, endpoint, "--credential-file", credential, "lock", "jobs/a", "--", "true")
	if code != 0 {
		t.Errorf("with the credential: got exit code %d, want 0; stderr: %s", code, stderr)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.ExitCode(); code != 0 {
		t.Errorf("serve: got exit code %d, want 0", code)
	}
	text, err := os.ReadFile(audit)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"identity":"team"`, `"request":"Acquire","lock":"jobs/a","token":`, `"identity":"anonymous"`,
		`"outcome":"unauthenticated"`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("audit log does not contain %s:\n%s", want, text)
		}
	}
}
