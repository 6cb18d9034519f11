package recovery_test

import (
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// startWithEmbargo starts a cluster of n nodes that was restored with a 30-day embargo.
func startWithEmbargo(t *testing.T, n int, configure func(i int, c *lockd.Config)) *testcluster.Cluster {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lockd.snap")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	oldCluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir = true, ""
	})
	if err := errors.Join(oldCluster.Server(0).SaveSnapshot(t.Context(), f), f.Close()); err != nil {
		t.Fatal(err)
	}
	return testcluster.Start(t, n, configure, func(i int, c *lockd.Config) {
		if i > 0 {
			c.Memory, c.DataDir = true, ""
			return
		}
		o := lockd.RestoreOptions{
			Snapshot:       path,
			Name:           c.Name,
			DataDir:        c.DataDir,
			InitialCluster: c.InitialCluster,
		}
		if _, err := lockd.Restore(t.Context(), o); err != nil {
			t.Fatal(err)
		}
	})
}

// awaitStatus polls the status of a node until it satisfies ok.
func awaitStatus(t *testing.T, server *lockd.Server, ok func(lockd.NodeStatus) bool) lockd.NodeStatus {
	t.Helper()
	poll, timeout := time.Tick(10*time.Millisecond), time.After(time.Minute)
	for {
		s, err := server.Status(t.Context())
		if err == nil && ok(s) {
			return s
		}
		select {
		case <-poll:
		case <-timeout:
			t.Fatalf("timed out waiting for node status; last status %+v, error %v", s, err)
		}
	}
}

// waitLog is a log writer that forwards lines that mention end-wait or no-wait to the channel.
type waitLog chan string

func (l waitLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "end-wait") || strings.Contains(string(line), "no-wait") {
		select {
		case l <- string(line):
		default:
		}
	}
	return len(line), nil
}

// TestEndWaitViaFollower ends the embargo (the period without grants after a restore) through a
// follower's HTTP port. It also checks that NoWait has no effect on a node that was not restored.
func TestEndWaitViaFollower(t *testing.T) {
	tier.System(t)
	t.Parallel()
	auditRecords, logLines := make(chan lockd.AuditRecord, 2), make(waitLog, 1)
	c := startWithEmbargo(t, 2, func(i int, c *lockd.Config) {
		if i == 1 {
			c.NoWait, c.Logger = true, slog.New(slog.NewTextHandler(logLines, nil))
		}
		c.Audit = func(r lockd.AuditRecord) {
			if r.Action != "" {
				auditRecords <- r
			}
		}
	})
	if line := <-logLines; !strings.Contains(line, "only to the restored node") {
		t.Fatalf("joining node with NoWait logged %s, want a notice that the option does not apply", line)
	}
	follower := 0
	s := awaitStatus(t, c.Server(0), func(s lockd.NodeStatus) bool { return s.Leader != "" })
	if s.Role == "leader" {
		follower = 1
	}
	if s.GrantsIn == 0 {
		t.Fatal("GrantsIn = 0 in the restored cluster, want an embargo")
	}
	url := "http://" + c.Addresses(follower).HTTP + "/cluster/end-wait"
	response, err := http.Post(url, "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	if _ = response.Body.Close(); response.StatusCode != http.StatusOK {
		t.Fatal(response.Status)
	}
	if _, err := dialClient(t, c.Endpoints()...).TryLock(t.Context(), "lock"); err != nil {
		t.Errorf("TryLock after the embargo ended: %v", err)
	}
	if r := <-auditRecords; r.Action != "end-wait" || r.Outcome != "OK" {
		t.Errorf("got audit record %+v with action %q, want a successful end-wait", r, r.Action)
	}
	if msg, err := c.Server(follower).EndWait(t.Context()); err != nil || !strings.Contains(msg, "no wait") {
		t.Errorf("second EndWait = %q, %v; want a notice that there is no wait", msg, err)
	}
}

// TestEndWaitWithTokensAhead checks that the log names the command that ends the default embargo,
// and that the command keeps tokens that are ahead of the clock.
func TestEndWaitWithTokensAhead(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const floor = 1 << 52
	logLines := make(waitLog, 1)
	c := startWithEmbargo(t, 1, func(_ int, c *lockd.Config) {
		c.TokenFloor, c.Logger = floor, slog.New(slog.NewTextHandler(logLines, nil))
	})
	if line := <-logLines; !strings.Contains(line, "grants no locks until") {
		t.Errorf("the node logged %s, want a warning about the embargo", line)
	}
	if _, err := c.Server(0).EndWait(t.Context()); err != nil {
		t.Fatal(err)
	}
	lock, err := dialClient(t, c.Endpoints()...).TryLock(t.Context(), "lock")
	if err != nil {
		t.Fatal(err)
	}
	if lock.Token() <= floor {
		t.Errorf("got token %d, want more than %d", lock.Token(), uint64(floor))
	}
}

// TestNoWaitOnRestart checks that restarting with NoWait ends the embargo.
func TestNoWaitOnRestart(t *testing.T) {
	tier.System(t)
	t.Parallel()
	var dir string
	c := startWithEmbargo(t, 1, func(_ int, c *lockd.Config) { dir = c.DataDir })
	c.Stop(0)
	c = testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.DataDir, c.NoWait = dir, true })
	awaitStatus(t, c.Server(0), func(s lockd.NodeStatus) bool { return s.GrantsIn == 0 })
	if _, err := dialClient(t, c.Endpoints()...).TryLock(t.Context(), "lock"); err != nil {
		t.Errorf("TryLock after a restart with NoWait: %v", err)
	}
}
