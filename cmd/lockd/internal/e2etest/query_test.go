//go:build unix

package e2etest

import (
	"strconv"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestQueryCommands checks the table and JSON output of the read-only commands for a lock with one
// holder and one waiter.
func TestQueryCommands(t *testing.T) {
	tier.System(t)
	const whyKeys = "ahead elsewhere expected_ms holds left_ms lock name obstacle text " +
		"typical_hold_ms typical_hold_samples unusually_long"
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	l := clitest.MustLock(t, c, "jobs/a", client.Value([]byte("v")))
	waiter := clitest.NewProcess(t, endpoint, "lock", "jobs/a", "--", "true").Start()
	clitest.WaitFor(t, "the request to be queued",
		func() bool { w, _ := clitest.LockCounts(t, c, "jobs/a"); return w == 1 })
	token := strconv.FormatUint(l.Token(), 10)
	for _, test := range []struct {
		args, wantText string // wantText is a substring of the table output
		code           int
		keys           string
	}{
		{"ls", "jobs/a  lock  1     1        " + token, 0, "held holder kind name newest_token waiting"},
		{"ls jobs/", "jobs/a", 0, "held holder kind name newest_token waiting"},
		{"ls --stale", "jobs/a", 0, "held holder kind name newest_token waiting"},
		{"ls nothing/", "", 0, ""},
		{
			"show jobs/a", "the-test  exclusive  " + token, 0,
			"age_ms floor_token held holders index kind name newest_token previous waiters waiting",
		},
		{
			"why jobs/a", `"jobs/a" is held by the-test for `, 0,
			whyKeys,
		},
		{
			"why free", `"free" is free: a request would be granted now`, 0,
			whyKeys,
		},
		{
			"why jobs/a --slots 2", `"jobs/a" is in use as a plain lock`, 0,
			whyKeys,
		},
		{
			"ls --holder the-test", "jobs/a  the-test  ", 0,
			"held held_ms holder host identity kind name newest_token pid waiting",
		},
		{"ls --host elsewhere", "", 0, ""},
		{
			"history jobs/a", "  now  -      " + token + "\ncomplete since ", 0,
			"coverage failed_waits holds name silent since summaries truncated",
		},
		{"top", "jobs/a  ", 0, "locks window_ms"},
		{"check-token jobs/a " + token, "valid\n", 0, "floor_token name newest_token token validity"},
		{"check-token jobs/a 5", "stale\n", 1, "floor_token name newest_token token validity"},
		{"check-token free 5", "free\n", 1, "floor_token name newest_token token validity"},
		{"session list", "the-test", 0, "host id identity index liveness pid program ttl_ms"},
		{
			"session show " + l.Session().ID().String(), "the-test", 0,
			"holds host id identity index liveness pid program ttl_ms waits",
		},
		{"status", "leader", 0, "address agent applied budgets cluster_version commit locks name role sessions term"},
		{"version", "lockd ", 0, "commit formats go platform version"},
	} {
		stdout, stderr, code := runAgainst(t, endpoint, strings.Fields(test.args)...)
		if code != test.code || stderr != "" || !strings.Contains(stdout, test.wantText) ||
			test.wantText == "" && stdout != "" {
			t.Errorf("%s: got exit code %d (want %d), output:\n%s%s", test.args, code, test.code, stdout, stderr)
		}
		if test.args != "session list" { // piped output keeps all columns; see TestListingsFitTerminal
			clitest.CheckWidth(t, stdout)
		}
		stdout, _, code = runAgainst(t, endpoint, append(strings.Fields(test.args), "-o", "json")...)
		if code != test.code {
			t.Errorf("%s -o json: got exit code %d, want %d", test.args, code, test.code)
		}
		if test.keys == "" {
			if stdout != "[]\n" {
				t.Errorf("%s -o json: got %q, want an empty array", test.args, stdout)
			}
			continue
		}
		clitest.CheckJSONKeys(t, stdout, strings.Fields(test.keys)...)
	}
	const unknownID = "00000000000000000000000000000001"
	for args, wantText := range map[string]string{
		"show nothing":              "lockd: \"nothing\" has no holders or waiters\n",
		"session show " + unknownID: "lockd: session " + unknownID + " not found or expired\n",
	} {
		_, stderr, code := runAgainst(t, endpoint, strings.Fields(args)...)
		if code != exit.Failure || stderr != wantText {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", args, code, exit.Failure, stderr)
		}
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	if code := waiter.ExitCode(); code != 0 {
		t.Errorf("waiter: got exit code %d (want 0), stderr: %s", code, waiter.ErrBuf.String())
	}
}
