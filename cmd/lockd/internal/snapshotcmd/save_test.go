//go:build unix

package snapshotcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// truncatingListener accepts connections that break shortly before the end of a snapshot.
type truncatingListener struct{ net.Listener }

func (l truncatingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return truncatingConn{conn}, err
}

type truncatingConn struct{ net.Conn }

func (c truncatingConn) Write(b []byte) (int, error) {
	if !bytes.Contains(b, []byte("Content-Disposition")) {
		return c.Conn.Write(b)
	}
	n, _ := c.Conn.Write(b[:len(b)-20])
	_ = c.Close()
	return n, net.ErrClosed
}

func TestSnapshotSaveTriesOtherNodes(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3, func(i int, c *lockd.Config) {
		if listen := c.Listen; i < 2 {
			c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
				l, err := listen(ctx, address)
				return truncatingListener{l}, err
			}
		}
	})
	// The only working node is not an endpoint.
	endpoints := strings.Join(c.Endpoints()[:2], ",")
	dir := t.TempDir()
	file := filepath.Join(dir, "lockd.snap")
	_, stderr, code := clitest.Run(t, endpoints, "snapshot", "save", file)
	if code != 0 || strings.Count(stderr, "trying node") != 2 || !strings.Contains(stderr, "from node "+c.Name(2)) {
		t.Fatalf("got exit code %d, stderr: %s; want a snapshot from the third node", code, stderr)
	}
	if _, err := lockd.Inspect(file); err != nil || len(clitest.DirContents(t, dir)) != 1 {
		t.Errorf("got error %v and %d files, want one valid file", err, len(clitest.DirContents(t, dir)))
	}
	for _, args := range [][]string{{"-"}, {file, "--http", c.Addresses(0).HTTP}} {
		_, stderr, code = clitest.Run(t, endpoints, append([]string{"snapshot", "save"}, args...)...)
		if code == 0 || strings.Contains(stderr, "trying node") {
			t.Errorf("save %s: got exit code %d, stderr: %s; want a failure without a retry", args, code, stderr)
		}
	}
}

func TestSnapshotSaveKeep(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := clitest.StartCluster(t, 1)
	endpoint, dir := c.Addresses(0).Client, filepath.Join(t.TempDir(), "backups")
	var results [3]saveResult
	for i := range results {
		clitest.MustLock(t, clitest.NewClient(t, endpoint), strings.Repeat("a", i+1))
		stdout, stderr, code := clitest.Run(t, endpoint, "snapshot", "save", "--keep", "2", dir, "-o", "json")
		if err := json.Unmarshal([]byte(stdout), &results[i]); err != nil || code != 0 || stderr != "" {
			t.Fatalf("got exit code %d (want 0), output: %s%s", code, stdout, stderr)
		}
	}
	if removed := results[2].Removed; len(removed) != 1 || removed[0] != results[0].File {
		t.Errorf("removed %v, want %s", removed, results[0].File)
	}
	if info, err := lockd.Inspect(results[2].File); err != nil || info.Locks != 3 {
		t.Errorf("got %d locks and error %v in the last snapshot, want 3", info.Locks, err)
	}

	snapshot, err := os.ReadFile(results[2].File)
	if err != nil {
		t.Fatal(err)
	}
	truncated := startSnapshotServer(t, admin.Linearizable, snapshot[:len(snapshot)-1])
	for _, test := range []struct {
		args    []string
		code    int
		message string
	}{
		{[]string{"--keep", "1", dir, "--http", truncated}, exit.Failure, "incomplete"},
		{[]string{"--keep", "1", filepath.Join(dir, "no", "parent")}, exit.Failure, "no such file"},
		{[]string{"--keep", "0", dir}, exit.Usage, "the minimum is 1"},
		{[]string{"--keep", "1", dir, "--stale"}, exit.Usage, "--stale"},
		{[]string{"--keep", "1", "-"}, exit.Usage, "requires a directory"},
		{[]string{"--keep", "1", results[2].File}, exit.Usage, "is a file"},
		{[]string{dir}, exit.Failure, "--keep N"},
	} {
		_, stderr, code := clitest.Run(t, endpoint, append([]string{"snapshot", "save"}, test.args...)...)
		files := len(clitest.DirContents(t, dir))
		if code != test.code || !strings.Contains(stderr, test.message) || files != 2 {
			t.Errorf("save %s: got exit code %d, %d files, stderr: %s; want %d, 2 files and %q",
				test.args, code, files, stderr, test.code, test.message)
		}
	}
}
