//go:build unix

package e2etest

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestMistakenNamesAreExplained checks the messages for empty names and for names with surrounding
// white space.
func TestMistakenNamesAreExplained(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const (
		empty  = "the lock name is empty; if it comes from a shell variable, check that the variable is set"
		spaced = `lockd: warning: "a " starts or ends with white space, so it is not the same lock as "a"`
	)
	endpoint := clitest.StartServer(t)
	for _, test := range []struct {
		args   string // separated by commas
		code   int
		stderr string // first line
	}{
		{"lock,,--,true", exit.Usage, "lockd: " + empty},
		{"lock,--all,a,,--,true", exit.Usage, "lockd: " + empty},
		{"elect,,--,true", exit.Usage, "lockd: " + empty},
		{"lease,acquire,", exit.Usage, "lockd: " + empty},
		{"why,", exit.Usage, "lockd: " + empty},
		{"slots,,2", exit.Usage, "lockd: " + empty},
		{"jobs,forget,", exit.Usage, "lockd: " + empty},
		{"show,", exit.Usage, "lockd: " + empty},
		{"break,", exit.Usage, "lockd: " + empty},
		{"leader,", exit.Usage, "lockd: " + empty},
		{"check-token,,1", exit.Usage, "lockd: " + empty},

		{"lock,a ,--,true", 0, spaced},
		{"why,a ", 0, spaced},
		{"history,a ", 0, spaced},
		{"show,a ", exit.Failure, spaced},
		{"lock,a b,--,true", 0, ""},
		{
			"lock,a,-c, ", exit.Usage,
			"lockd: -c is empty; if it comes from a shell variable, check that the variable is set",
		},
	} {
		_, stderr, code := clitest.Run(t, endpoint, strings.Split(test.args, ",")...)
		if line, _, _ := strings.Cut(stderr, "\n"); code != test.code || line != test.stderr {
			t.Errorf("%q: got exit code %d, stderr %q; want %d and %q", test.args, code, stderr, test.code, test.stderr)
		}
	}
}

func TestPrefixFlagWorksInEveryListing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, name := range []string{"jobs/a", "other"} {
		clitest.Run(t, endpoint, "lock", name, "--expect-every", "2h", "--", "true")
		clitest.Run(t, endpoint, "lease", "acquire", name)
	}
	for _, name := range []string{"ls", "jobs", "history"} {
		stdout, stderr, code := runAgainst(t, endpoint, name, "--prefix", "jobs/")
		if code != 0 || !strings.Contains(stdout, "jobs/a") || strings.Contains(stdout, "other") {
			t.Errorf("%s: got exit code %d, want 0 and only jobs/a; output:\n%s%s", name, code, stdout, stderr)
		}
	}
}

func TestJobsForgetRejectsPrefix(t *testing.T) {
	tier.System(t)
	t.Parallel()
	args := strings.Fields("--timeout 10ms jobs --prefix b forget a")
	_, stderr, code := runAgainst(t, clitest.ClosedAddress(t), args...)
	if want := "--prefix does not apply"; code != 2 || !strings.Contains(stderr, want) {
		t.Errorf("got exit code %d and stderr %q, want 2 and %q", code, stderr, want)
	}
}

func TestWatchSuggestsPrefix(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.ClosedAddress(t)
	for args, want := range map[string]bool{"jobs/": true, "jobs/*": true, "--prefix jobs/": false, "jobs/a": false} {
		_, stderr, _ := runAgainst(t, endpoint, strings.Fields("--timeout 10ms watch "+args)...)
		if strings.Contains(stderr, "for a group of locks, use --prefix jobs/\n") != want {
			t.Errorf("%s: got stderr %q; want the hint: %t", args, stderr, want)
		}
	}
}
