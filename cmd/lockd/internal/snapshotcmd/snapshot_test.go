//go:build unix

package snapshotcmd

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// startSnapshotServer simulates the HTTP port of a node that serves snapshot with the given
// consistency guarantee.
func startSnapshotServer(t *testing.T, consistency string, snapshot []byte) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/status":
			_ = json.NewEncoder(w).Encode(lockd.NodeStatus{Node: "n1", Cluster: "c0ffee"})
		case "/snapshot":
			w.Header().Set(admin.HeaderConsistency, consistency)
			_, _ = w.Write(snapshot)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func unpackSnapshot(t *testing.T, file []byte) (stream []byte) {
	t.Helper()
	r, _, err := checkpoint.Unpack(bytes.NewReader(file))
	if err == nil {
		stream, err = io.ReadAll(r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

func TestCopyOfSnapshotKeepsItsTime(t *testing.T) {
	tier.System(t)
	t.Parallel()
	data, _, _ := clitest.Run(t, clitest.StartServer(t), "snapshot", "save", "-")
	_, saved, err := checkpoint.Unpack(strings.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	file := clitest.WriteFile(t, "copy", data)
	if err := os.Chtimes(file, time.Time{}, time.Now().AddDate(1, 0, 0)); err != nil {
		t.Fatal(err)
	}
	_, stderr, code := clitest.Run(t, "", "snapshot", "restore", file, "--data-dir", t.TempDir())
	if want := "saved " + saved.Format(time.DateTime); code != 0 || !strings.Contains(stderr, want) {
		t.Errorf("got exit code %d and %q, want 0 and %q", code, stderr, want)
	}
	undated := clitest.WriteFile(t, "undated", string(unpackSnapshot(t, []byte(data))))
	if stdout, _, _ := clitest.Run(t, "", "snapshot", "inspect", undated); !strings.Contains(stdout, "unknown time") {
		t.Errorf("got %q for an undated snapshot, want an unknown time", stdout)
	}
}

func TestSnapshotSaveReplacesFileOnlyOnSuccess(t *testing.T) {
	tier.System(t)
	t.Parallel()
	var b bytes.Buffer
	if err := clitest.StartCluster(t, 1).Server(0).SaveSnapshot(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	snapshot := unpackSnapshot(t, b.Bytes())
	current := startSnapshotServer(t, admin.Linearizable, snapshot)
	stale := startSnapshotServer(t, admin.Stale, snapshot)
	truncated := startSnapshotServer(t, admin.Stale, snapshot[:len(snapshot)-1])
	for _, test := range []struct {
		name, node, flag string
		code             int
		message          string
	}{
		{"current", current, "--stale=false", 0, "from node n1 of cluster c0ffee"},
		{"stale", stale, "--stale=false", exit.Failure, "--stale"},
		{"stale, with --stale", stale, "--stale", 0, "may lack"},
		{"truncated", truncated, "--stale", exit.Failure, "incomplete"},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "lockd.snap")
		want := []byte("the previous backup")
		if err := os.WriteFile(file, want, 0o600); err != nil {
			t.Fatal(err)
		}
		_, stderr, code := clitest.Run(t, "", "snapshot", "save", file, "--http", test.node, test.flag)
		if code != test.code || !strings.Contains(stderr, test.message) {
			t.Errorf("%s: got exit code %d, stderr: %s; want %d and %q",
				test.name, code, stderr, test.code, test.message)
		}
		if test.code == 0 {
			want = snapshot
		}
		got, _ := os.ReadFile(file)
		if files, _ := os.ReadDir(dir); !bytes.Equal(unpackSnapshot(t, got), want) || len(files) != 1 {
			t.Errorf("%s: got files %v and content %q, want one file that is replaced only on success",
				test.name, files, got)
		}
	}
}

// TestSnapshotRoundTrip saves a snapshot of a running node, inspects it, and restores it into a new
// node, which must keep the leases and issue higher tokens.
func TestSnapshotRoundTrip(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 1)
	endpoint, http := c.Addresses(0).Client, c.Addresses(0).HTTP
	ref, stderr, code := clitest.Run(t, endpoint, "lease", "acquire", "kept", "--ttl", "5h", "-q")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	oldLease, err := client.ParseLeaseRef(strings.TrimSpace(ref))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "state.snap")
	_, stderr, code = clitest.Run(t, endpoint, "snapshot", "save", file, "--http", http)
	if code != 0 || !strings.Contains(stderr, "saved") {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, stderr)
	}
	stdout, stderr, code := clitest.Run(t, "", "snapshot", "inspect", file, "-o", "json")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	clitest.CheckJSONKeys(t, stdout, "bytes", "cluster_time_ms", "file", "incarnation", "index",
		"locks", "longest_ttl_ms", "newest_token", "records", "saved_at", "sessions", "term", "voters")
	stdout, stderr, code = clitest.Run(t, "", "snapshot", "inspect", file)
	if code != 0 || !strings.Contains(stdout, "locks         1\n") {
		t.Errorf("inspect: got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	clitest.CheckWidth(t, strings.ReplaceAll(stdout, dir, "")) // the path of the temporary directory is long

	dataDir := filepath.Join(dir, "restored")
	for _, test := range []struct{ waitFlag, wantText string }{
		{"--output=json", `no locks until you run "lockd cluster end-wait"`},
		{"--replace", "suggests --wait 5h, but later leases may be longer"},
		{"--wait=6h", "no locks for 6h after it starts"},
		{"--wait=1m", "shorter than the longest TTL in the data, which is 5h"},
	} {
		_, stderr, code = clitest.Run(t, "", "snapshot", "restore", file,
			"--data-dir", dataDir+test.waitFlag, test.waitFlag)
		if code != 0 || !strings.Contains(stderr, test.wantText) {
			t.Errorf("restore %s: unexpected exit code or stderr: %s", test.waitFlag, stderr)
		}
	}
	_, stderr, code = clitest.Run(t, "", "snapshot", "restore", file,
		"--data-dir", dataDir, "--no-wait", "--wait", "1m")
	if code != exit.Usage {
		t.Errorf("--no-wait with --wait: got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
	_, stderr, code = clitest.Run(t, "", "snapshot", "restore", file,
		"--data-dir", dataDir, "--name", "n1", "--no-wait")
	if code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	_, stderr, code = clitest.Run(t, "", "snapshot", "restore", file, "--data-dir", dataDir, "--name", "n1")
	if code != exit.Failure {
		t.Errorf("restore into a non-empty directory: got exit code %d (want %d), stderr: %s",
			code, exit.Failure, stderr)
	}
	restored := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) { c.DataDir = dataDir })
	endpoint = restored.Addresses(0).Client
	if _, stderr, code := clitest.Run(t, endpoint, "lease", "renew", strings.TrimSpace(ref)); code != 0 {
		t.Errorf("renew the lease after the restore: %s", stderr)
	}
	if l := clitest.MustLock(t, clitest.NewClient(t, endpoint), "new"); l.Token() <= oldLease.Token {
		t.Errorf("got token %d after the restore, want more than %d", l.Token(), oldLease.Token)
	}

	truncated := filepath.Join(dir, "damaged.snap")
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(truncated, content[:len(content)-3], 0o600); err != nil {
		t.Fatal(err)
	}
	_, stderr, code = clitest.Run(t, "", "snapshot", "inspect", truncated)
	if code != exit.Failure || !strings.Contains(stderr, truncated) {
		t.Errorf("truncated snapshot: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
	_, stderr, code = clitest.Run(t, "", "snapshot", "save", filepath.Join(dir, "x"), "--http", "127.0.0.1:1")
	if code != exit.Unavailable || !strings.Contains(stderr, "address with --http") {
		t.Errorf("no node: got exit code %d (want %d), stderr: %s", code, exit.Unavailable, stderr)
	}
}

// During the embargo, the cluster confirms no restored token, but an operator can break its lease.
func TestRestoredLeaseDuringEmbargo(t *testing.T) {
	tier.System(t)
	t.Parallel()
	old := clitest.StartCluster(t, 1).Addresses(0).Client
	dir := t.TempDir()
	file, dataDir := filepath.Join(dir, "state.snap"), filepath.Join(dir, "data")
	expect := func(endpoint string, wantCode int, want string, args ...string) string {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, endpoint, args...)
		if code != wantCode || !strings.Contains(stderr, want) {
			t.Fatalf("%v: got exit code %d, want %d and %q; stderr: %s", args, code, wantCode, want, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	ref, err := client.ParseLeaseRef(expect(old, 0, "", "lease", "acquire", "long", "--ttl", "1h"))
	if err != nil {
		t.Fatal(err)
	}
	expect(old, 0, "", "snapshot", "save", file)
	expect("", 0, "", "snapshot", "restore", file, "--data-dir", dataDir, "--name", "n1")
	endpoint := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) { c.DataDir = dataDir }).Addresses(0).Client

	waiting := clitest.NewProcess(t, endpoint, "break", "long").Start()
	waiting.WaitForLog("waiting; use --no-wait")
	expect(endpoint, exit.Unavailable, "restored lease", "check-token", "long", strconv.FormatUint(ref.Token, 10))
	expect(endpoint, 0, "revoked", "break", "long", "--now")
	if code := waiting.ExitCode(); code != 0 {
		t.Errorf("break: got exit code %d, stderr: %s", code, waiting.ErrBuf.String())
	}
}
