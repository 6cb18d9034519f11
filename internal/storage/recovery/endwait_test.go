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
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// startWaiting starts a cluster of n nodes that was restored with a wait of 30 days.
func startWaiting(t *testing.T, n int, configure func(i int, c *lockd.Config)) *testcluster.Cluster {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lockd.snap")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	old := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir, c.MaxClusterVersion = true, "", locktable.VersionAccounts
	})
	if err := errors.Join(old.Server(0).SaveSnapshot(t.Context(), f), f.Close()); err != nil {
		t.Fatal(err)
	}
	return testcluster.Start(t, n, configure, func(i int, c *lockd.Config) {
		if i > 0 {
			c.Memory, c.DataDir = true, ""
			return
		}
		o := lockd.RestoreOptions{
			Snapshot: path, Name: c.Name, DataDir: c.DataDir, InitialCluster: c.InitialCluster, WaitFor: 720 * time.Hour,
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
			t.Fatalf("status %+v, %v", s, err)
		}
	}
}

// noWaitLog receives the log lines that mention --no-wait.
type noWaitLog chan string

func (l noWaitLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "--no-wait") {
		select {
		case l <- string(line):
		default:
		}
	}
	return len(line), nil
}

// TestEndWaitViaFollower also checks that NoWait has no effect on a node that was not restored.
func TestEndWaitViaFollower(t *testing.T) {
	t.Parallel()
	audited, logged := make(chan lockd.AuditRecord, 2), make(noWaitLog, 1)
	c := startWaiting(t, 2, func(i int, c *lockd.Config) {
		if i == 1 {
			c.NoWait, c.Logger = true, slog.New(slog.NewTextHandler(logged, nil))
		}
		c.Audit = func(r lockd.AuditRecord) {
			if r.Action != "" {
				audited <- r
			}
		}
	})
	if line := <-logged; !strings.Contains(line, "only to the node that was restored") {
		t.Fatalf("a node that joined with NoWait logged %s", line)
	}
	follower := 0
	s := awaitStatus(t, c.Server(0), func(s lockd.NodeStatus) bool { return s.ClusterVersion == locktable.VersionMax })
	if s.Role == "leader" {
		follower = 1
	}
	if s.GrantsIn == 0 {
		t.Fatal("the restored cluster does not wait")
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
		t.Errorf("after the end of the wait: %v", err)
	}
	if r := <-audited; r.Action != "end-wait" || r.Outcome != "OK" {
		t.Errorf("audit record %+v, action %q", r, r.Action)
	}
	if done, err := c.Server(follower).EndWait(t.Context()); err != nil || !strings.Contains(done, "no wait") {
		t.Errorf("a second request returned %q, %v", done, err)
	}
}

// TestNoWaitAtALaterStart also checks that the command stays out of the log below cluster version 5.
func TestNoWaitAtALaterStart(t *testing.T) {
	t.Parallel()
	var dir string
	c := startWaiting(t, 1, func(_ int, c *lockd.Config) {
		dir, c.MaxClusterVersion = c.DataDir, locktable.VersionAccounts
	})
	if _, err := c.Server(0).EndWait(t.Context()); err == nil || !strings.Contains(err.Error(), "cluster version 5") {
		t.Errorf("EndWait at version 4 returned %v", err)
	}
	c.Stop(0)
	c = testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.DataDir, c.NoWait = dir, true })
	awaitStatus(t, c.Server(0), func(s lockd.NodeStatus) bool { return s.GrantsIn == 0 })
	if _, err := dialClient(t, c.Endpoints()...).TryLock(t.Context(), "lock"); err != nil {
		t.Errorf("after a start with NoWait: %v", err)
	}
}
