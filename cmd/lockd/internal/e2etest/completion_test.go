//go:build unix

package e2etest

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestCompletion checks the completion of commands, local and global flags, shell names and
// existing lock and pool names.
func TestCompletion(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	clitest.MustLock(t, clitest.NewClient(t, endpoint), "jobs/nightly")
	if _, stderr, code := runAgainst(t, endpoint, "pool", "set", "orders", "--count", "2"); code != 0 {
		t.Fatalf("pool set: exit code %d: %s", code, stderr)
	}
	for line, want := range map[string]string{
		"sho":                 "show",
		"lease re":            "renew release",
		"lock --sh":           "--shared",
		"lock x --out":        "--output",
		"show jobs/":          "jobs/nightly",
		"lock jo":             "jobs/nightly",
		"lock jobs/nightly x": "",
		"pool show ":          "orders",
		"pool set orders ":    "",
		"lock a -- sh":        "",
		"lock --ttl ":         "",
		"completion b":        "bash",
		"nonsense x":          "",
	} {
		args := append([]string{"complete", "--"}, strings.Split(line, " ")...)
		stdout, stderr, code := runAgainst(t, endpoint, args...)
		var words []string
		for candidate := range strings.Lines(stdout) {
			word, _, _ := strings.Cut(strings.TrimSuffix(candidate, "\n"), "\t")
			words = append(words, word)
		}
		if got := strings.Join(words, " "); got != want || code != 0 {
			t.Errorf("complete %q: got %q, want %q (exit code %d, stderr: %s)", line, got, want, code, stderr)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		stdout, stderr, code := runInProcess(t, "completion", shell)
		if code != 0 || !strings.Contains(stdout, "lockd complete -- ") {
			t.Errorf("%s: got exit code %d (want 0), output:\n%s%s", shell, code, stdout, stderr)
		}
	}
}
