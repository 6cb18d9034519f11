//go:build unix

package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// releasedNode imitates the HTTP port of release 0.2.0, which sends its state unchecked.
func releasedNode(t *testing.T, ready bool, commit uint64, snapshot []byte) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/ready":
			if !ready {
				http.Error(w, "not ready: no leader is known", http.StatusServiceUnavailable)
			}
		case "/status":
			status := lockd.NodeStatus{Node: "n1", Cluster: "c0ffee", Commit: commit, Applied: commit}
			_ = json.NewEncoder(w).Encode(status)
		case "/snapshot":
			_, _ = w.Write(snapshot)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestSnapshotSaveChecksReleasedNode(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	if err := testcluster.Start(t, 1).Server(0).SaveSnapshot(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	whole := bytes.Clone(b.Bytes())
	head, err := checkpoint.Verify(&b)
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(head.Index)
	for _, test := range []struct {
		name, node, flag string
		code             int
		message          string
	}{
		{"current", releasedNode(t, true, index, whole), "--stale=false", 0, "from node n1 of cluster c0ffee"},
		{"no leader", releasedNode(t, false, index, whole), "--stale=false", exit.Failure, "--stale"},
		{"no leader, opted out", releasedNode(t, false, index, whole), "--stale", 0, "may lack"},
		{"older state", releasedNode(t, true, index+1, whole), "--stale=false", exit.Failure, "was committed"},
		{"truncated", releasedNode(t, true, index, whole[:len(whole)-1]), "--stale", exit.Failure, "incomplete"},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "lockd.snap")
		want := []byte("the previous backup")
		if err := os.WriteFile(file, want, 0o600); err != nil {
			t.Fatal(err)
		}
		_, errs, code := runProcess(t, "", "snapshot", "save", file, "--http", test.node, test.flag)
		if code != test.code || !strings.Contains(errs, test.message) {
			t.Errorf("%s: exit code %d, %s; want %d and %q", test.name, code, errs, test.code, test.message)
		}
		if test.code == 0 {
			want = whole
		}
		got, _ := os.ReadFile(file)
		if files, _ := os.ReadDir(dir); !bytes.Equal(got, want) || len(files) != 1 {
			t.Errorf("%s: the directory contains %v, and the backup is %q", test.name, files, got)
		}
	}
}
