//go:build unix

package lockcmd

import (
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLeaseCommands checks that separate processes can renew, show, take over and release a lease
// with only its reference.
func TestLeaseCommands(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	runLease := func(code int, args ...string) (stdout, stderr string) {
		t.Helper()
		stdout, stderr, got := clitest.Run(t, endpoint, append([]string{"lease"}, args...)...)
		if got != code {
			t.Fatalf("%v: got exit code %d, want %d; stderr: %s", args, got, code, stderr)
		}
		return strings.TrimSuffix(stdout, "\n"), stderr
	}
	ref, stderr := runLease(0, "acquire", "backups/db", "--ttl", "2h", "--value", "step 1")
	if parsed, err := client.ParseLeaseRef(ref); err != nil || parsed.Name != "backups/db" ||
		!strings.Contains(stderr, "leased \"backups/db\" until ") {
		t.Fatalf("acquire: got reference %q (parse error %v), stderr: %s", ref, err, stderr)
	}
	runLease(exit.NotAcquired, "acquire", "backups/db", "--try")
	runLease(9, "acquire", "backups/db", "--wait", "100ms", "-E", "9")
	runLease(0, "renew", ref, "--ttl", "3h")
	stdout, _ := runLease(0, "show", ref)
	if !strings.Contains(stdout, "step 1") ||
		!strings.Contains(stdout, "lease, in 3h") && !strings.Contains(stdout, "lease, in 2h59m") {
		t.Errorf("show: got %s, want the value and a TTL of 3h", stdout)
	}
	takeOutput, _ := runLease(0, "take", ref, "--ttl", "1h", "-o", "json")
	clitest.CheckJSONKeys(t, takeOutput, "lease", "name", "reference", "token", "ttl_ms", "valid_until", "previous")
	runLease(exit.Failure, "renew", ref)
	_, stderr = runLease(exit.Failure, "release", ref)
	if !strings.Contains(stderr, "hold not found or already ended") || !strings.Contains(stderr, "lockd show") {
		t.Errorf("release with an outdated reference: unexpected stderr: %s", stderr)
	}
	stdout, _ = runLease(0, "acquire", "other", "-o", "json", "-q")
	clitest.CheckJSONKeys(t, stdout, "lease", "name", "reference", "token", "ttl_ms", "valid_until")
}

func TestLeaseReleaseAfter(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	runLease := func(code int, want string, args ...string) string {
		t.Helper()
		stdout, stderr, got := clitest.Run(t, endpoint, append([]string{"lease"}, args...)...)
		if got != code || !strings.Contains(stderr, want) {
			t.Fatalf("%v: got exit code %d, stderr: %s; want %d and %q", args, got, stderr, code, want)
		}
		return strings.TrimSuffix(stdout, "\n")
	}
	ref := runLease(0, "leased", "acquire", "job", "--ttl", "2h")
	runLease(exit.Usage, "delay 744h0m0s is not between", "release", ref, "--after", "31d")
	runLease(0, "stays unavailable for up to 1h", "release", ref, "--after", "1h")
	runLease(exit.Failure, "already ended", "release", ref)
	runLease(exit.NotAcquired, "job", "acquire", "job", "--try")
	runLease(0, "leased", "acquire", "short", "--ttl", "5ms")
	runLease(0, "expired", "acquire", "short")
}

// TestLeasePrintsValidity checks that the printed time is the validity deadline, which is 1% of the
// TTL and one second before the expiry.
func TestLeasePrintsValidity(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const minuteLayout, validity = "2006-01-02 15:04", 99*time.Hour - time.Second
	endpoint := clitest.StartServer(t)
	earliest := time.Now().Add(validity).Format(minuteLayout)
	_, stderr, code := clitest.Run(t, endpoint, "lease", "acquire", "--ttl", "100h", "--", "-name")
	if latest := time.Now().Add(validity).Format(minuteLayout); code != 0 ||
		!strings.Contains(stderr, earliest) && !strings.Contains(stderr, latest) {
		t.Errorf("got exit code %d, stderr: %s; want 0 and the time %s", code, stderr, latest)
	}
}

// TestLeaseExpiresBeforeExit checks the exit code of a command that outlasts its lease.
func TestLeaseExpiresBeforeExit(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, test := range []struct {
		subcommand, ttl string
		want            int
	}{
		{"acquire", "1s", exit.LockLost},
		{"renew", "1s", exit.LockLost},
		{"take", "1s", exit.LockLost},
		{"acquire", "1ms", 0},
	} {
		name := test.subcommand + test.ttl
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			arg := name
			if test.subcommand != "acquire" {
				arg, _, _ = clitest.Run(t, endpoint, "lease", "acquire", name)
			}
			var stderr clitest.SyncBuffer
			args := []string{"-e", endpoint, "lease", test.subcommand, arg, "--ttl", test.ttl}
			stdout := slowWriter(func() { // returns once a later lease with the same TTL has expired
				clitest.Run(t, endpoint, "lease", "acquire", name+"/later", "--ttl", test.ttl)
				clitest.Run(t, endpoint, "lock", name+"/later", "--", "true")
			})
			code := clitest.NewProgram(commands, nil, stdout, &stderr).Run(t.Context(), args)
			if code != test.want || !strings.Contains(stderr.String(), "may have expired") {
				t.Errorf("got exit code %d, stderr: %s; want %d and the expiry", code, stderr.String(), test.want)
			}
		})
	}
}

// A slowWriter discards its input after the function has returned.
type slowWriter func()

func (wait slowWriter) Write(b []byte) (int, error) {
	wait()
	return len(b), nil
}

func TestDurationFlagsAcceptDays(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	stdout, stderr, code := clitest.Run(t, endpoint, "lease", "acquire", "a", "--ttl", "1d12h", "-o", "json")
	if code != 0 || !strings.Contains(stdout, "129600000") {
		t.Errorf("lease acquire: got exit code %d, %q and %q, want a TTL of 36 hours", code, stdout, stderr)
	}
	if stdout, stderr, code := clitest.Run(t, endpoint, "ls", "--older-than", "1d"); code != 0 || stdout != "" {
		t.Errorf("ls: got exit code %d, %q and %q, want no locks", code, stdout, stderr)
	}
}
