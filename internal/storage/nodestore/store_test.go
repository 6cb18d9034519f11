package nodestore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// TestOpenDir covers new, locked, existing, foreign and world-readable directories.
func TestOpenDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	d, err := OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("new directory has mode %v, %v; want 0700", info.Mode(), err)
	}
	if _, err := OpenDir(dir); !errors.Is(err, ErrDataDirInUse) || !strings.Contains(err.Error(), dir) {
		t.Errorf("second OpenDir: got error %v, want ErrDataDirInUse with the path", err)
	}
	cfg := IdentityConfig{Name: "n1", ClusterName: "lockd"}
	id, err := LoadOrCreateIdentity(d, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = OpenDir(dir); err != nil {
		t.Fatal(err)
	}
	reloaded, err := LoadOrCreateIdentity(d, cfg)
	if diff := cmp.Diff(id, reloaded); diff != "" || err != nil {
		t.Errorf("identity after reopening: error %v (-before +after):\n%s", err, diff)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}

	foreignDir := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreignDir, "thesis.tex"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDir(foreignDir); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("OpenDir of foreign directory: got error %v, want a rejection", err)
	}
	readableDir := t.TempDir()
	if err := os.Chmod(readableDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if d, err = OpenDir(readableDir); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(readableDir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("world-readable directory has mode %v, %v after OpenDir; want 0700", info.Mode(), err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestInvalidIdentityIsRejected checks that a malformed identity file, or one with a newer format,
// results in an error.
func TestInvalidIdentityIsRejected(t *testing.T) {
	validID := NewIdentity(
		IdentityConfig{Name: "n1", ClusterName: "lockd", Members: []Member{{"n1", "h:1"}, {"n2", "h:2"}}},
	)
	dir := t.TempDir()
	d, err := OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}()
	if err := d.Save(validID); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		t.Fatal(err)
	}
	text := string(b)
	for name, content := range map[string]string{
		"truncated":      text[:len(text)/2],
		"empty":          "",
		"unknown field":  strings.Replace(text, `"name"`, `"surname"`, 1),
		"missing format": "{}\n",
		"wrong name":     strings.Replace(text, `"name": "n1"`, `"name": "n3"`, 1),
		"short nonce":    strings.Replace(text, `"nonce": "`+hex.EncodeToString(validID.Nonce[:1]), `"nonce": "`, 1),
		"too large":      strings.Repeat("x", maxIdentityBytes+1),
	} {
		if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if id, err := d.Load(); err == nil {
			t.Errorf("%s: Load = %+v, want error", name, id)
		}
	}
	newerFormat := strings.Replace(text, `"format": 1`, `"format": 2`, 1)
	if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(newerFormat), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = LoadOrCreateIdentity(d, IdentityConfig{Name: "n1", ClusterName: "lockd"})
	if err == nil || !strings.Contains(err.Error(), "format 2") {
		t.Errorf("newer format: got error %v, want it to name format 2", err)
	}
}

// TestInterruptedBootstrapStateIsDiscarded simulates a coordinator that crashed after writing the
// state of a new cluster but before creating its log. The state must be discarded, because the node
// may join another cluster.
func TestInterruptedBootstrapStateIsDiscarded(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	cfg := IdentityConfig{Name: "n1", ClusterName: "c", Joins: true}
	for name, newStore := range map[string]func() Store{
		"memory": func() Store { return &Memory{} },
		"disk": func() Store {
			d, err := OpenDir(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodeStore := newStore()
			defer func() { _ = nodeStore.Close() }()
			id, err := LoadOrCreateIdentity(nodeStore, cfg)
			if err != nil {
				t.Fatal(err)
			}
			open := func() (checkpoint.Store, *replica.Replica) {
				store, err := nodeStore.OpenCheckpoint(id, logger)
				if err != nil {
					t.Fatal(err)
				}
				state, err := replica.Open(replica.Options{Store: store})
				if err != nil {
					t.Fatal(err)
				}
				return store, state
			}
			cmd := &locktable.Incarnate{Seed: 1 << 30}
			copy(cmd.Incarnation[:], bytes.Repeat([]byte{1}, len(cmd.Incarnation)))
			store, state := open()
			_, err = state.Bootstrap(raft.Config{Voters: []raft.Peer{{ID: id.Peer(), Address: "a:1"}}}, cmd)
			if err != nil {
				t.Fatal(err)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
			store, state = open()
			if i := state.Mark().Index; i != 0 {
				t.Errorf("discovering node has state at index %d, want an empty state", i)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}
