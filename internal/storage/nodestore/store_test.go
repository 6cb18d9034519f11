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

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// TestDataDirHasOneOwner covers what a directory may be found as.
func TestDataDirHasOneOwner(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	d, err := OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("made with %v, %v", info.Mode(), err)
	}
	if _, err := OpenDir(dir); !errors.Is(err, ErrDataDirInUse) || !strings.Contains(err.Error(), dir) {
		t.Errorf("a second daemon: %v", err)
	}
	wanted := Wanted{Name: "n1", ClusterName: "lockd"}
	id, err := Identify(d, wanted)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = OpenDir(dir); err != nil {
		t.Fatal(err)
	}
	again, err := Identify(d, wanted)
	if diff := cmp.Diff(id, again); diff != "" || err != nil {
		t.Errorf("at the next start %v (-before +after):\n%s", err, diff)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}

	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "thesis.tex"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDir(foreign); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("somebody else's directory: %v", err)
	}
	open := t.TempDir()
	if err := os.Chmod(open, 0o755); err != nil {
		t.Fatal(err)
	}
	if d, err = OpenDir(open); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(open); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("a directory that all could read is %v now, %v", info.Mode(), err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// An identity that cannot be read, or is of another version, stops the node and leaves the file.
func TestIdentityIsCheckedWhole(t *testing.T) {
	good := NewIdentity(Wanted{Name: "n1", ClusterName: "lockd", Members: []Member{{"n1", "h:1"}, {"n2", "h:2"}}})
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
	if err := d.Save(good); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		t.Fatal(err)
	}
	text := string(b)
	for name, bad := range map[string]string{
		"cut":            text[:len(text)/2],
		"empty":          "",
		"unknown field":  strings.Replace(text, `"name"`, `"surname"`, 1),
		"no format":      "{}\n",
		"another name":   strings.Replace(text, `"name": "n1"`, `"name": "n3"`, 1),
		"a short nonce":  strings.Replace(text, `"nonce": "`+hex.EncodeToString(good.Nonce[:1]), `"nonce": "`, 1),
		"an endless one": strings.Repeat("x", identityBytes+1),
	} {
		if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		if id, err := d.Load(); err == nil {
			t.Errorf("%s: read as %+v", name, id)
		}
	}
	newer := strings.Replace(text, `"format": 1`, `"format": 2`, 1)
	if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(newer), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Identify(d, Wanted{Name: "n1", ClusterName: "lockd"}); err == nil || !strings.Contains(err.Error(), "format 2") {
		t.Errorf("a newer format: %v", err)
	}
}

// A coordinator that ended between the state and the log of its cluster may join another one.
func TestStateOfAnUnfinishedFounding(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	wanted := Wanted{Name: "n1", ClusterName: "c", Joins: true}
	for name, anew := range map[string]func() Store{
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
			h := anew()
			defer func() { _ = h.Close() }()
			id, err := Identify(h, wanted)
			if err != nil {
				t.Fatal(err)
			}
			open := func() (checkpoint.Store, *replica.Replica) {
				store, err := h.OpenCheckpoint(id, quiet)
				if err != nil {
					t.Fatal(err)
				}
				state, err := replica.Open(replica.Options{Store: store})
				if err != nil {
					t.Fatal(err)
				}
				return store, state
			}
			begin := &locktable.Incarnate{Seed: 1 << 30}
			copy(begin.Incarnation[:], bytes.Repeat([]byte{1}, len(begin.Incarnation)))
			store, state := open()
			if _, err := state.Found(raft.Config{Voters: []raft.Peer{{ID: id.Peer(), Address: "a:1"}}}, begin); err != nil {
				t.Fatal(err)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
			store, state = open()
			if i := state.Mark().Index; i != 0 {
				t.Errorf("the state of a node that looks for its cluster begins with entry %d", i)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}
