package e2etest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/tier"
)

const serviceID = 54321 // user and group

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// serviceDir returns an empty directory of the service user, in a parent with the given mode.
func serviceDir(t *testing.T, parentMode fs.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chown(dir, serviceID, serviceID); err != nil {
		t.Skip("the test requires root:", err)
	}
	mustSucceed(t, os.Chmod(filepath.Dir(dir), parentMode))
	return dir
}

func checkOwnedBy(t *testing.T, dir string, id uint32) {
	t.Helper()
	mustSucceed(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); !ok || stat.Uid != id || stat.Gid != id {
			t.Errorf("%s does not belong to user and group %d", path, id)
		}
		return nil
	}))
}

func runAsRoot(t *testing.T, endpoint string, args ...string) {
	t.Helper()
	if _, stderr, code := clitest.Run(t, endpoint, args...); code != 0 {
		t.Fatalf("lockd %s: got exit code %d, stderr: %s", args, code, stderr)
	}
}

func serveUntil(t *testing.T, signal os.Signal, dataDir string, args ...string) {
	t.Helper()
	node, log := clitest.NewServeProcess(t,
		append(args, "--name", "n1", "--min-free", "1MiB", "--data-dir", dataDir)...)
	node.Start()
	clitest.WaitForRecord(t, log, "serving")
	node.Signal(signal)
	node.ExitCode()
}

func TestRootLeavesFilesWithTheDirectoryOwner(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, test := range map[string]struct {
		parentMode fs.FileMode
		signal     os.Signal
	}{
		"as the owner":                         {0o755, syscall.SIGKILL},
		"the owner cannot reach the directory": {0o700, syscall.SIGTERM},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dataDir, otherDir := serviceDir(t, test.parentMode), serviceDir(t, test.parentMode)
			serveUntil(t, test.signal, dataDir, "--audit", filepath.Join(otherDir, "audit.log"))
			runAsRoot(t, "", "snapshot", "inspect", dataDir)
			checkOwnedBy(t, dataDir, serviceID)

			endpoint, private := clitest.StartServer(t), filepath.Join(t.TempDir(), "lockd.snap")
			runAsRoot(t, endpoint, "snapshot", "save", private)
			runAsRoot(t, endpoint, "snapshot", "save", "--keep", "1", filepath.Join(otherDir, "backups"))
			mustSucceed(t, os.Chown(filepath.Join(dataDir, nodestore.StateDir), 0, 0))
			runAsRoot(t, "", "snapshot", "restore", private, "--name", "n1", "--data-dir", dataDir, "--replace")
			checkOwnedBy(t, dataDir, serviceID)
			checkOwnedBy(t, otherDir, serviceID)
		})
	}
}

func TestRootFollowsNoLinksOutOfDataDirectory(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dataDir, outside := serviceDir(t, 0o755), t.TempDir()
	serveUntil(t, syscall.SIGTERM, dataDir)
	file, history := filepath.Join(outside, "file"), filepath.Join(dataDir, nodestore.HistoryDir)
	mustSucceed(t, os.WriteFile(file, nil, 0o600), os.RemoveAll(history), os.Symlink(outside, history),
		os.Link(file, filepath.Join(dataDir, nodestore.StateDir, "link")))
	serveUntil(t, syscall.SIGTERM, dataDir)
	checkOwnedBy(t, outside, 0)
	if files := clitest.DirContents(t, outside); len(files) != 1 {
		t.Errorf("got %d files outside the data directory, want 1", len(files))
	}
}

func TestNodeNamesFilesOfAnotherUser(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dataDir := serviceDir(t, 0o755)
	serveUntil(t, syscall.SIGTERM, dataDir)
	for _, pattern := range []string{"state/sm-*/MANIFEST", "state/sm-*", "log"} {
		names, err := fs.Glob(os.DirFS(dataDir), pattern)
		if len(names) != 1 {
			t.Fatalf("got %q, %v for %s, want one file", names, err, pattern)
		}
		path := filepath.Join(dataDir, names[0])
		mustSucceed(t, os.Chown(path, serviceID+1, serviceID+1))
		node, _ := clitest.NewServeProcess(t, "--name", "n1", "--data-dir", dataDir, "--log-level", "error")
		node.Stderr = &node.ErrBuf
		code := node.Start().ExitCode()
		text := node.ErrBuf.String()
		_, advice, _ := strings.Cut(text, "No data is lost")
		if code == 0 || !strings.Contains(advice, names[0]) || !strings.Contains(advice, "chown -R") ||
			strings.Contains(text, "corrupt") {
			t.Errorf("%s: got exit code %d and %q, want the file and the remedy", pattern, code, text)
		}
		mustSucceed(t, os.Chown(path, serviceID, serviceID))
	}
	serveUntil(t, syscall.SIGTERM, dataDir)
}

func TestReplacedKeyKeepsItsOwner(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := serviceDir(t, 0o755)
	runAsRoot(t, "", "tls", "ca", "--dir", dir)
	runAsRoot(t, "", "tls", "client", "app", "--dir", dir)
	key := filepath.Join(dir, "app.key")
	mustSucceed(t, os.Chown(key, serviceID+1, serviceID+1))
	runAsRoot(t, "", "tls", "client", "app", "--dir", dir, "--force")
	checkOwnedBy(t, key, serviceID+1)
}
