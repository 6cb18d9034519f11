package lockd_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/releases"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// oldDirs is the directory with the test data of each published lockd version: NAME.tar.gz is a
// data directory, and NAME.json describes its expected contents. CONTRIBUTING.md describes how to
// add a version.
const oldDirs = "testdata/datadirs"

const oldGossipKey = "bG9ja2QgdGVzdCBrZXksIDMyIGJ5dGVzIGxvbmcuLi4="

const oldCredential = "credential of the data directory test"

// storedState describes the contents of a data directory.
type storedState struct {
	Cluster  string
	Node     string // peer ID
	Locks    []client.LockInfo
	Leases   []client.LeaseRef
	Sessions []client.SessionID
	Newest   uint64 // highest token

	// The remaining fields are empty in data that was written before cluster version 4.
	Accounts  map[string]client.Quota // usage by identity
	Scenarios []string                // name prefixes that were passed to fillQueues
}

// withAccessRules returns c with access rules, under which the node charges sessions, holds and
// waits to the account of oldCredential.
func withAccessRules(t *testing.T, c lockd.Config) lockd.Config {
	t.Helper()
	rules := fmt.Sprintf(`identities:
  billing:
    credentials: [sha256:%x]
    may: [{ hold: "", break: "" }]
    at_most: { holds: 1000, waits: 100, sessions: 100 }
`, sha256.Sum256([]byte(oldCredential)))
	c.CheckNode = func(tls.ConnectionState) error { return errors.New("this cluster has only one node") }
	c.AccessFile = filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(c.AccessFile, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	return c
}

func oldConfig(dir string) lockd.Config {
	return lockd.Config{
		Name: "n1", DataDir: dir, BootstrapExpect: 1, GossipKey: oldGossipKey, MinFree: 32 << 20,
		ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenGossip: "127.0.0.1:0", ListenHTTP: lockd.Off,
	}
}

// runNode starts a node and waits until it is ready. The returned functions crash it or stop it
// gracefully.
func runNode(t *testing.T, c lockd.Config) (server *lockd.Server, endpoint string, crash, stop func()) {
	t.Helper()
	ready, runErr := make(chan lockd.Addresses, 1), make(chan error, 1)
	c.Ready = func(a lockd.Addresses) { ready <- a }
	server, err := lockd.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	go func() { runErr <- server.Run(ctx) }()
	crash = func() {
		_ = server.Close()
		cancel()
	}
	stop = func() {
		cancel()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(crash)
	select {
	case a := <-ready:
		return server, a.Client, crash, stop
	case err := <-runErr:
		t.Fatal(err)
		return nil, "", nil, nil
	}
}

// readState returns the state of a cluster, without the values that change over time.
func readState(t *testing.T, server *lockd.Server, c *client.Client, names []string) (state storedState) {
	t.Helper()
	s, err := server.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	state.Cluster, state.Node = s.Cluster, s.ID
	for _, name := range names {
		info, err := c.Get(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		info.Index, info.Age = 0, 0
		for i := range info.Holders {
			h := &info.Holders[i]
			h.Since, h.Left = 0, 0
			if h.Broken != nil { // keep the remaining grace period, rounded to hours
				h.Broken.Until = time.Unix(0, 0).UTC().Add(time.Until(h.Broken.Until).Round(time.Hour))
			}
		}
		for i := range info.Waiters {
			info.Waiters[i].Since, info.Waiters[i].Left = 0, 0
		}
		state.Locks = append(state.Locks, info)
		state.Newest = max(state.Newest, info.Newest)
	}
	for info, err := range c.Sessions(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		state.Sessions = append(state.Sessions, info.ID)
	}
	slices.SortFunc(state.Sessions, func(a, b client.SessionID) int { return bytes.Compare(a[:], b[:]) })
	state.Accounts = accountUsage(t, c, server.Addresses().Client)
	return state
}

// accountUsage returns the replicated usage of each identity that has sessions or holds.
func accountUsage(t *testing.T, c *client.Client, endpoint string) map[string]client.Quota {
	t.Helper()
	status, err := c.Status(t.Context(), endpoint)
	if err != nil {
		t.Fatal(err)
	}
	var usage map[string]client.Quota
	for _, id := range status.Usage.Identities {
		if id.Has.Sessions+id.Has.Holds == 0 {
			continue
		}
		if usage == nil {
			usage = map[string]client.Quota{}
		}
		usage[id.Name] = client.Quota{Sessions: id.Has.Sessions, Holds: id.Has.Holds, Waits: id.Has.Waits}
	}
	return usage
}

// TestOldDataDirectories opens the data directory of each published lockd version and verifies that
// every lock, lease and session is unchanged and usable.
func TestOldDataDirectories(t *testing.T) {
	for _, release := range releases.All(t) {
		t.Run(release.Version, func(t *testing.T) {
			archive := filepath.Join(oldDirs, release.DataDir+".tar.gz")
			var want storedState
			b, err := os.ReadFile(strings.TrimSuffix(archive, ".tar.gz") + ".json")
			if err == nil {
				err = json.Unmarshal(b, &want)
			}
			if err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(t.TempDir(), "data")
			unpack(t, archive, dir)
			checkSnapshot(t, dir, release.ClusterVersion)
			// Open the directory as the old version wrote it, and then as this build left it.
			for range 2 {
				checkStoredState(t, dir, want)
			}
			dir = filepath.Join(t.TempDir(), "data")
			unpack(t, archive, dir)
			sstFiles, err := filepath.Glob(filepath.Join(dir, "state", "sm-*", "*.sst"))
			if err != nil || len(sstFiles) == 0 {
				t.Fatalf("got checkpoint tables %v, %v; want at least one", sstFiles, err)
			}
			for _, path := range sstFiles { // force recovery from the snapshot and the log
				if err := os.Remove(path); err != nil {
					t.Fatal(err)
				}
			}
			checkStoredState(t, dir, want)
		})
	}
}

// recordFormats lists the records that a stored snapshot must contain, by the cluster version that
// introduced them. Each is the first byte of the key followed by the format number.
var recordFormats = map[uint64][]string{
	1: {"s1", "h1", "w1", "l1"},
	2: {"h2"},
	3: {"h3", "w2", "l3", "l4", "e1"},
	4: {"s2", "h4"},
}

// checkSnapshot verifies that the snapshot in dir contains the record formats of a cluster version,
// and that decoding and encoding it preserves every byte, including fields that no query returns.
func checkSnapshot(t *testing.T, dir string, version uint64) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "state", "kept.snapshot"))
	if err != nil {
		t.Fatal(err)
	}
	var loader *locktable.Loader
	storedRecords, formats := map[string]string{}, map[string]bool{}
	head, err := checkpoint.ReadStream(bytes.NewReader(b), func(h checkpoint.Head) (err error) {
		loader, err = locktable.NewLoader(uint64(h.Index), uint64(h.Term), h.Meta)
		return err
	}, func(r checkpoint.Record) error {
		storedRecords[string(r.Key)] = string(r.Value)
		formats[fmt.Sprintf("%c%d", r.Key[0], r.Value[0])] = true
		return loader.Add(locktable.Record{Key: r.Key, Value: r.Value})
	})
	if err != nil {
		t.Fatal(err)
	}
	table, err := loader.Done(head.Hash, head.Count)
	if err != nil {
		t.Fatal(err)
	}
	if table.Version() != version {
		t.Errorf("cluster version = %d, want %d", table.Version(), version)
	}
	for v := range version {
		for _, format := range recordFormats[v+1] {
			if !formats[format] {
				t.Errorf("the snapshot has no record of format %s", format)
			}
		}
	}
	encodedRecords := map[string]string{}
	for _, r := range table.All().Records {
		encodedRecords[string(r.Key)] = string(r.Value)
	}
	if diff := cmp.Diff(storedRecords, encodedRecords); diff != "" {
		t.Errorf("records differ (-stored +encoded):\n%s", diff)
	}
	if version >= locktable.VersionBreak {
		checkHandover(t, table, "checkpoint/handover")
	}
}

// checkHandover releases a stored hold and verifies that its nominee is granted the lock. It
// applies the command directly to the lock table, because no client owns the stored session.
func checkHandover(t *testing.T, table *locktable.Table, name string) {
	t.Helper()
	before, _ := table.Lock(name, 1)
	if len(before.Holders) != 1 {
		t.Fatalf("%s has holders %+v, want one", name, before.Holders)
	}
	const seq = 1000 // above every stored request
	h := before.Holders[0]
	request := locktable.Request{Session: h.Session, Seq: seq, Acked: seq - 1}
	entry := locktable.Encode(&locktable.Release{Request: request, Name: name, Token: h.Token})
	locktable.SetStamp(entry, table.Clock())
	index, term := table.Index()
	if _, err := table.Apply(index+1, term, entry); err != nil {
		t.Fatal(err)
	}
	if after, _ := table.Lock(name, 1); len(after.Holders) != 1 || string(after.Holders[0].Value) != "nominee" {
		t.Errorf("%s has holders %+v after the release, want the nominee", name, after.Holders)
	}
}

// checkStoredState starts a node on dir and compares its state with want.
func checkStoredState(t *testing.T, dir string, want storedState) {
	t.Helper()
	config, clientConfig := oldConfig(dir), client.Config{}
	if want.Accounts != nil {
		config, clientConfig.Credential = withAccessRules(t, config), []byte(oldCredential)
	}
	server, endpoint, crash, _ := runNode(t, config)
	defer crash()
	clientConfig.Endpoints = []string{endpoint}
	c, err := client.New(clientConfig)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, l := range want.Locks {
		names = append(names, l.Name)
	}
	got := readState(t, server, c, names)
	got.Leases, got.Scenarios = want.Leases, want.Scenarios
	// Releases up to 0.2.0 store the account of a hold or waiter but do not report it, so their
	// expected state lacks it. The comparison of Accounts covers the stored values.
	if diff := cmp.Diff(want, got, cmpopts.IgnoreFields(client.Origin{}, "Account")); diff != "" {
		t.Errorf("state differs (-stored +opened):\n%s", diff)
	}
	for _, l := range want.Locks {
		for _, h := range l.Holders {
			if check, err := c.CheckToken(t.Context(), l.Name, h.Token); err != nil ||
				check.Validity != client.TokenValid {
				t.Errorf("token %d of %s: got %+v, %v; want valid", h.Token, l.Name, check, err)
			}
		}
	}
	for _, ref := range want.Leases {
		if err := c.Lease(ref).Renew(t.Context(), 30*24*time.Hour); err != nil {
			t.Errorf("renew %v: %v", ref, err)
		}
	}
	if addresses := server.Addresses(); addresses.Gossip == "" {
		t.Error("node has no gossip address, want gossip to be running")
	}
	lock, err := c.Lock(t.Context(), "new")
	if err != nil {
		t.Fatal(err)
	}
	if lock.Token() <= want.Newest {
		t.Errorf("got token %d, want more than the stored maximum %d", lock.Token(), want.Newest)
	}
	for _, prefix := range want.Scenarios {
		checkParent(t, c, prefix)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// checkParent verifies the stored parent of a waiter, which only deadlock detection reveals. A
// child of "parent" waits for "blocker", so a child of "blocker" that waits for "parent" closes a
// cycle.
func checkParent(t *testing.T, c *client.Client, prefix string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	blocker, err := c.Get(ctx, prefix+"blocker")
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Lock(ctx, prefix+"parent", client.Parent(blocker.Newest))
	if _, ok := errors.AsType[*client.DeadlockError](err); !ok {
		t.Errorf("lock %sparent: %v, want a deadlock", prefix, err)
	}
}

func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	b, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.Clean("/"+h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			var text []byte
			if text, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, text, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
