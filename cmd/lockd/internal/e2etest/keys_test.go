//go:build unix

package e2etest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/internal/test/tier"
)

// putRedisKey creates a key as the gateway does, and returns its token.
func putRedisKey(t *testing.T, c *client.Client, name string, ttl time.Duration) uint64 {
	t.Helper()
	ctx := impersonate.NewContext(t.Context(), impersonate.Principal{Identity: "web1", Program: "redis"})
	key := client.KeyUpdate{Name: name, Action: client.KeyPut, TTL: ttl, Value: []byte("r4nd")}
	token, err := c.UpdateKeys(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// checkCommand runs a command line and checks its exit code and a part of its output.
func checkCommand(t *testing.T, endpoint, line string, wantCode int, want string) {
	t.Helper()
	stdout, stderr, code := clitest.Run(t, endpoint, strings.Fields(line)...)
	if code != wantCode || !strings.Contains(stdout+stderr, want) {
		t.Errorf("lockd %s: got exit code %d and output:\n%s%s\nwant %d and %q",
			line, code, stdout, stderr, wantCode, want)
	}
}

func TestKeyWithoutExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	ref := client.LeaseRef{Name: "a", ID: client.LeaseID{15: 1}, Token: putRedisKey(t, c, "a", client.NoExpiry)}
	checkCommand(t, endpoint, "show a", 0, "key, no expiry  r4nd")
	checkCommand(t, endpoint, "show a -o json", 0, `"no_expiry": true`)
	checkCommand(t, endpoint, "ls", 0, "lease,no-expiry")
	checkCommand(t, endpoint, "ls -o json", 0, `"lease, no expiry"`)
	checkCommand(t, endpoint, "why a", 0, ", with no expiry\n")
	checkCommand(t, endpoint, "lease show "+ref.String(), exit.Failure, "already ended")
	checkCommand(t, endpoint, "break a --grace 0s", exit.Failure, fmt.Sprintf("break a --token %d --now", ref.Token))
	checkCommand(t, endpoint, "break a --now", 0, "revoked")
	checkCommand(t, endpoint, "why a", 0, "is free")
}

func TestBreakWaitsForKeyWithExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	token := putRedisKey(t, c, "a", time.Hour)
	p := clitest.NewProcess(t, endpoint, "break", "a", "--grace", "0s").Start()
	clitest.WaitFor(t, "the break", func() bool {
		info, err := c.Get(t.Context(), "a")
		return err == nil && info.Holders[0].Broken != nil
	})
	deletion := client.KeyUpdate{Name: "a", InUse: true, Token: token, Action: client.KeyDelete}
	if _, err := c.UpdateKeys(t.Context(), deletion); err != nil {
		t.Fatal(err)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

func TestLeaseShowAfterDelayedRelease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l, err := c.AcquireLease(t.Context(), "a", time.Hour)
	if err == nil {
		err = l.ReleaseAfter(t.Context(), time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	checkCommand(t, endpoint, "lease show "+l.Ref().String(), exit.Failure, "already ended")
}

func TestRestoreReportsKeysWithoutExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := clitest.StartCluster(t, 1)
	c := clitest.NewClient(t, cluster.Endpoints()[0])
	putRedisKey(t, c, "a", client.NoExpiry)
	putRedisKey(t, c, "b", time.Hour)
	var snapshot strings.Builder
	file := filepath.Join(t.TempDir(), "lockd.snap")
	if err := cluster.Server(0).SaveSnapshot(t.Context(), &snapshot); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(snapshot.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	restore := func() string { return "snapshot restore " + file + " --name n1 --data-dir " + t.TempDir() + "/data" }
	checkCommand(t, "", "snapshot inspect -o json "+file, 0, `"keys_without_expiry": 1`)
	checkCommand(t, "", restore(), 0, "has 1 key without an expiry")
	checkCommand(t, "", restore()+" -o json", 0, `"wait_ms": 2592000000`)
}
