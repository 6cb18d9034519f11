package lockd_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/wal"
)

// unpackAnyDataDir unpacks one of the stored data directories and returns its path.
func unpackAnyDataDir(t *testing.T) (dir string) {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join(oldDirs, "*.tar.gz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no data directory in %s: %v", oldDirs, err)
	}
	dir = filepath.Join(t.TempDir(), "data")
	unpack(t, archives[0], dir)
	return dir
}

// runUntilError runs a node that is expected to fail, and returns the error message.
func runUntilError(t *testing.T, dir string) string {
	t.Helper()
	server, err := lockd.New(oldConfig(dir))
	if err != nil {
		t.Fatal(err)
	}
	err = server.Run(t.Context())
	if err == nil || t.Context().Err() != nil {
		t.Fatalf("Run = %v, want the node to fail", err)
	}
	return err.Error()
}

// readFiles returns the contents of all files under dir, by path.
func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		files[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestNewerDataDirectoryIsRejected checks that a node rejects a data directory with a newer format
// and leaves it unchanged.
func TestNewerDataDirectoryIsRejected(t *testing.T) {
	tier.System(t)
	for name, change := range map[string][2]string{
		"same fields":        {`"format": 1`, `"format": 2`},
		"new field":          {`"format": 1`, `"format": 2, "more": [1]`},
		"changed field type": {`"format": 1,`, `"format": 2, "members": "by reference",`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := unpackAnyDataDir(t)
			path := filepath.Join(dir, "node.json")
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			newerJSON := strings.Replace(strings.Replace(string(b), `"members": null,`, "", 1), change[0], change[1], 1)
			if newerJSON == string(b) {
				t.Fatalf("no text to replace in %s", b)
			}
			if err := os.WriteFile(path, []byte(newerJSON), 0o600); err != nil {
				t.Fatal(err)
			}
			before := readFiles(t, dir)
			const want = "has format 2, but this build supports format 1: use the lockd version that wrote it"
			if msg := runUntilError(t, dir); !strings.Contains(msg, want) {
				t.Errorf("got error %q, want it to contain %q", msg, want)
			}
			if diff := cmp.Diff(before, readFiles(t, dir)); diff != "" {
				t.Errorf("the directory was changed (-before +after):\n%s", diff)
			}
		})
	}
}

// TestNewerCommandStopsNode checks that a node stops at a committed command from a newer version.
// Skipping the command would make its state diverge from that of the nodes that apply it.
func TestNewerCommandStopsNode(t *testing.T) {
	tier.System(t)
	dir := unpackAnyDataDir(t)
	index := appendCommand(t, dir, []byte{locktable.CommandVersion + 1, 1, 0, 0, 0, 0, 0, 0, 0, 0})
	for range 2 {
		msg := runUntilError(t, dir)
		for _, part := range []string{fmt.Sprint("entry ", index), "version 2", "written by a newer version of lockd"} {
			if !strings.Contains(msg, part) {
				t.Errorf("got error %q, want it to contain %q", msg, part)
			}
		}
	}
}

// appendCommand appends a command to the log of a stopped node.
func appendCommand(t *testing.T, dir string, command []byte) raft.Index {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	var id struct {
		ID          raft.NodeID `json:"id"`
		Incarnation uint64      `json:"incarnation"`
		Cluster     string      `json:"cluster_id"`
	}
	if err := json.NewDecoder(bytes.NewReader(b)).Decode(&id); err != nil {
		t.Fatal(err)
	}
	owner := wal.Identity{Peer: raft.PeerID{Node: id.ID, Incarnation: id.Incarnation}}
	cluster, err := hex.DecodeString(id.Cluster)
	if err != nil {
		t.Fatal(err)
	}
	copy(owner.Cluster[:], cluster)
	files, err := wal.DirFS(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	log, err := wal.Open(wal.Options{FS: files, Identity: owner})
	if err != nil {
		t.Fatal(err)
	}
	state, err := log.Load()
	if err != nil {
		t.Fatal(err)
	}
	entry := raft.NewEntry(raft.Position{Index: state.Last + 1, Term: state.Hard.Term}, raft.KindCommand, command)
	if err := log.Write([]raft.Write{{Seq: 1, Entries: []raft.Entry{entry}}}); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	return entry.Index()
}
