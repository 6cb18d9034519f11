package recovery

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// saveTo writes the state of a node to a file.
func saveTo(t *testing.T, b *barenode.Node) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lockd.snap")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.State.Save(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// restoreTo makes a home in memory what Restore makes of a directory.
func restoreTo(t *testing.T, h *nodestore.Memory, c barenode.Config, path string, noWait bool) {
	t.Helper()
	id := nodestore.NewIdentity(c.Wanted)
	id.Nonce[0] = 42
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }() // it was only read
	s, err := openSnapshot(t.Context(), f, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	info, err := s.stage(h, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	id.Restored = &nodestore.Restored{Index: raft.Index(info.Index), Seed: 1 << 40, Wait: waitAfter(noWait, 0)} // it is the year 2000
	if err := h.Save(id); err != nil {
		t.Fatal(err)
	}
}

const leaseTTL = time.Hour

// populate opens a session, which takes a lock and a lease.
func populate(t *testing.T, nodes []*barenode.Node) (life session.Life, lock, lease uint64) {
	t.Helper()
	opened := barenode.Do(t, nodes, &locktable.Open{ID: session.ID{7}, TTL: 2 * time.Minute})
	life = session.Life{ID: session.ID{7}, Index: opened.Index}
	held := barenode.Do(t, nodes, &locktable.Acquire{Request: locktable.Request{Session: life, Seq: 1}, Names: []string{"lock"}, Mode: locktable.Exclusive})
	leased := barenode.Do(t, nodes, &locktable.Acquire{
		Request: locktable.Request{Session: life, Seq: 2}, Names: []string{"lease"}, Mode: locktable.Exclusive,
		LeaseID: session.ID{9}, LeaseTTL: leaseTTL,
	})
	if held.Code != locktable.Granted || leased.Code != locktable.Granted {
		t.Fatalf("%+v, %+v", held, leased)
	}
	return life, held.Token, leased.Token
}

// try asks for a lock in a session of its own, as at a cluster time.
func try(t *testing.T, nodes []*barenode.Node, id byte, at time.Duration, name string) locktable.Reply {
	t.Helper()
	header := locktable.Header{Stamp: at}
	opened := barenode.Do(t, nodes, &locktable.Open{Header: header, ID: session.ID{id}, TTL: time.Minute})
	seq := uint64(at / time.Second)
	q := locktable.Request{Session: session.Life{ID: session.ID{id}, Index: opened.Index}, Seq: seq + 1, Acked: seq}
	return barenode.Do(t, nodes, &locktable.Acquire{Header: header, Request: q, Names: []string{name}, Mode: locktable.Exclusive})
}

// TestS11RestoredClusterIsAnotherOne restores a cluster of three on its first node: the others adopt its fresh id, sessions and what
// they held are gone, leases stay, and tokens go on above. Nothing is granted before all sessions of the old cluster must have ended: also
// one that was opened after the snapshot was saved, with the longest TTL there is.
func TestS11RestoredClusterIsAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.Found(t)
		life, lock, lease := populate(t, nodes)
		path := saveTo(t, nodes[0])
		later := session.Life{ID: session.ID{8}, Index: barenode.Do(t, nodes, &locktable.Open{ID: session.ID{8}, TTL: session.TTLMax}).Index}
		lost := barenode.Do(t, nodes, &locktable.Acquire{Request: locktable.Request{Session: later, Seq: 1}, Names: []string{"later"}, Mode: locktable.Exclusive})
		old := nodes[0].Founded.Identity.Cluster()
		barenode.CloseAll(t, nodes...)

		for i := range c.Homes {
			c.Homes[i] = &nodestore.Memory{}
		}
		restoreTo(t, c.Homes[0], c.Config(0), path, false)
		for i := range nodes { // the others may well be there first
			nodes[2-i], _ = c.Node(t.Context(), t, 2-i)
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		fresh := nodes[0].Founded.Identity.Cluster()
		for i, n := range nodes {
			if n.Raft == nil || n.Founded.Identity.Cluster() != fresh || fresh == old {
				t.Fatalf("node %d is of the cluster %x, the first of %x; the old one was %x", i, n.Founded.Identity.Cluster(), fresh, old)
			}
		}
		if reply := barenode.Do(t, nodes, &locktable.Release{Request: locktable.Request{Session: life, Seq: 3}, Name: "lock", Token: lock}); reply.Code != locktable.SessionUnknown {
			t.Errorf("a session of the old cluster releases: %v", reply.Code)
		}
		renewed := barenode.Do(t, nodes, &locktable.RenewLease{Name: "lease", ID: session.ID{9}, Token: lease, TTL: leaseTTL})
		if renewed.Code != locktable.OK {
			t.Errorf("the lease: %v", renewed.Code)
		}
		if reply := try(t, nodes, 1, session.TTLMax-time.Second, "later"); reply.Code != locktable.Embargo {
			t.Errorf("while its holder may believe that it holds it: %+v", reply)
		}
		granted := try(t, nodes, 2, session.TTLMax+time.Second, "lock")
		if granted.Code != locktable.Granted || granted.Token <= lost.Token || granted.Previous.How != locktable.Forgotten {
			t.Errorf("afterwards: %+v; the old cluster had come to token %d", granted, lost.Token)
		}
		if reply := try(t, nodes, 3, session.TTLMax+2*time.Second, "lease"); reply.Code != locktable.Held {
			t.Errorf("the name of the lease: %+v", reply)
		}
		same(t, nodes)
		barenode.CloseAll(t, nodes...)
	})
}

// same waits until all nodes have applied the same, and compares their states.
func same(t *testing.T, nodes []*barenode.Node) {
	t.Helper()
	time.Sleep(5 * time.Second)
	synctest.Wait()
	var want session.Hash
	for i, n := range nodes {
		head := n.Store.Head()
		if i == 0 {
			want = head.Hash
		}
		if head.Hash != want || head.Index != nodes[0].Store.Head().Index {
			t.Errorf("node %d: hash %v at entry %d, not %v at entry %d", i, head.Hash, head.Index, want, nodes[0].Store.Head().Index)
		}
	}
}

// A restored node waits while a node with data of the old cluster is running, and reports why.
func TestS11RestoredClusterBeginsWithEmptyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.Found(t)
		populate(t, nodes)
		path := saveTo(t, nodes[0])
		nodes[0].Close(t)
		nodes[2].Close(t)
		c.Homes[0], c.Homes[2] = &nodestore.Memory{}, &nodestore.Memory{}
		restoreTo(t, c.Homes[0], c.Config(0), path, false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first, started := c.Node(ctx, t, 0)
		if err := <-started; !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "must be empty") {
			t.Errorf("beside a node of the old cluster: %v", err)
		}
		barenode.CloseAll(t, first, nodes[1])
	})
}

// Who knows that the old cluster is dead need not wait.
func TestRestoreWithoutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.Found(t)
		populate(t, nodes)
		path := saveTo(t, nodes[0])
		barenode.CloseAll(t, nodes...)
		for i := range c.Homes {
			c.Homes[i] = &nodestore.Memory{}
		}
		restoreTo(t, c.Homes[0], c.Config(0), path, true)
		nodes = c.Found(t)
		if reply := try(t, nodes, 1, 0, "lock"); reply.Code != locktable.Granted {
			t.Errorf("%+v", reply)
		}
		barenode.CloseAll(t, nodes...)
	})
}

// TestRestoreMakesADirectory goes the operator's way, on a disk: save, inspect, restore, start.
func TestRestoreMakesADirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "old")
	b := barenode.OnDisk(t, dir).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{b})
	path := saveTo(t, b)
	b.Close(t)

	info, err := Inspect(path)
	if err != nil || info.Locks != 2 || info.Sessions != 1 || info.Token != lease || len(info.Voters) != 1 || info.Bytes == 0 {
		t.Fatalf("inspect: %+v, %v", info, err)
	}
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: dir}
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("into a directory that is used: %v", err)
	}
	o.DataDir = filepath.Join(t.TempDir(), "new")
	var read, total int64
	o.Progress = func(r, of int64) { read, total = r, of }
	done, err := Restore(t.Context(), o)
	if err != nil || done.Seed <= info.Token || done.WaitFor != session.TTLMax || !done.Wait || done.Index != info.Index || read != total || total != info.Bytes {
		t.Fatalf("restore: %+v, read %d of %d, %v", done, read, total, err)
	}
	n := barenode.OnDisk(t, o.DataDir).MustStart(t)
	if reply := try(t, []*barenode.Node{n}, 1, 0, "new"); reply.Code != locktable.Embargo {
		t.Errorf("at once: %+v", reply)
	}
	if reply := try(t, []*barenode.Node{n}, 2, time.Hour/2, "new"); reply.Code != locktable.Granted || reply.Token <= done.Seed {
		t.Errorf("later: %+v, seed %d", reply, done.Seed)
	}
	n.Close(t)
	n = barenode.OnDisk(t, o.DataDir).MustStart(t)
	n.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("the lease at the start after: %+v", check)
		}
	})
	n.Close(t)
}

// TestS12SeedIsAboveAllTokens covers what Restore does with clocks that cannot be right.
func TestS12SeedIsAboveAllTokens(t *testing.T) {
	b := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	populate(t, []*barenode.Node{b})
	path := saveTo(t, b)
	b.Close(t)
	later := time.Now().Add(48 * time.Hour)
	if err := os.Chtimes(path, later, later); err != nil {
		t.Fatal(err)
	}
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")}
	if _, err := Restore(t.Context(), o); !errors.Is(err, locktable.ErrWallClock) || !strings.Contains(err.Error(), "token floor") {
		t.Errorf("a snapshot from the future: %v", err)
	}
	o.TokenFloor = 1 << 52
	done, err := Restore(t.Context(), o)
	if err != nil || done.Seed != 1<<52 {
		t.Fatalf("with a token floor: %+v, %v", done, err)
	}
	n := barenode.OnDisk(t, o.DataDir).MustStart(t)
	if reply := try(t, []*barenode.Node{n}, 1, time.Hour, "new"); reply.Code != locktable.Granted || reply.Token <= 1<<52 {
		t.Errorf("granted %+v", reply)
	}
	n.Close(t)
}

// What is no whole snapshot is refused, and leaves a directory that can be used.
func TestRestoreRefusesBadSnapshots(t *testing.T) {
	b := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	populate(t, []*barenode.Node{b})
	path := saveTo(t, b)
	b.Close(t)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	flipped := []byte(string(whole))
	flipped[len(flipped)/2] ^= 1
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")}
	later := []byte(string(whole))
	later[8]++ // the version
	for name, bad := range map[string]struct {
		file []byte
		says string
	}{
		"cut": {whole[:len(whole)-1], "too early"}, "flipped": {flipped, "or damaged"}, "empty": {nil, "It is empty"},
		"text": {[]byte("no snapshot at all, but a text"), "no snapshot of lockd"}, "of a later version": {later, "A later version of lockd"},
		"xz": {[]byte("\xfd7zXZ\x00 and so on"), "xz -dc " + path}, "cut and packed": {gzipped(t, whole)[:len(whole)/2], "too early"},
		"archive": {slices.Concat(make([]byte, 257), []byte("ustar and so on")), "tar -xOf " + path},
	} {
		if err := os.WriteFile(path, bad.file, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Inspect(path); !errors.Is(err, checkpoint.ErrBadStream) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), bad.says) {
			t.Errorf("inspect %s: %v", name, err)
		}
		if _, err := Restore(t.Context(), o); !errors.Is(err, checkpoint.ErrBadStream) || !strings.Contains(err.Error(), bad.says) {
			t.Errorf("restore %s: %v", name, err)
		}
	}
	if err := os.WriteFile(path, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	enough := errors.New("enough")
	o.Progress = func(read, total int64) {
		if read > total/2 {
			cancel(enough)
		}
	}
	if _, err := Restore(ctx, o); !errors.Is(err, enough) {
		t.Errorf("interrupted: %v", err)
	}
	if _, err := Restore(t.Context(), o); err != nil {
		t.Errorf("in the end: %v", err)
	}
}

func gzipped(t *testing.T, text []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestRestoreTakesWhatPeopleHave: a backup is packed, and comes through a pipe.
func TestRestoreTakesWhatPeopleHave(t *testing.T) {
	b := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{b})
	whole, err := os.ReadFile(saveTo(t, b))
	if err != nil {
		t.Fatal(err)
	}
	b.Close(t)
	for name, text := range map[string][]byte{"as it is": whole, "packed": gzipped(t, whole)} {
		from, to, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = to.Write(text)
			_ = to.Close()
		}()
		done, err := Restore(t.Context(), RestoreOptions{From: from, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")})
		if err != nil || done.Token != lease || done.Locks != 2 || !done.Saved.IsZero() {
			t.Errorf("%s: %+v, %v", name, done, err)
		}
		if err := from.Close(); err != nil {
			t.Error(err)
		}
	}
}

// spoil flips bits in badger's tables and logs.
func spoil(t *testing.T, dir string) {
	t.Helper()
	for _, pattern := range []string{"*.sst", "MANIFEST"} {
		files, err := filepath.Glob(filepath.Join(dir, nodestore.StateDir, "sm-*", pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("no %s: %v", pattern, err)
		}
		for _, path := range files {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)/2] ^= 0xff
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestL13SingleNodeRebuildsItself damages the checkpoint of a single node on a disk. With its copy and its log it comes back with
// everything; without the copy it says what helps, and damages nothing more.
func TestL13SingleNodeRebuildsItself(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	b := barenode.OnDisk(t, dir).MustStart(t)
	life, lock, lease := populate(t, []*barenode.Node{b})
	b.Close(t)
	spoil(t, dir)
	b = barenode.OnDisk(t, dir)
	if err := b.State.Damaged(); !errors.Is(err, checkpoint.ErrDamaged) {
		t.Fatalf("damaged: %v", err)
	}
	b.MustStart(t)
	if reply := barenode.Do(t, []*barenode.Node{b}, &locktable.Release{Request: locktable.Request{Session: life, Seq: 3}, Name: "lock", Token: lock}); reply.Code != locktable.OK {
		t.Errorf("release of what was held before: %+v", reply)
	}
	b.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("the lease: %+v", check)
		}
	})
	b.Close(t)

	spoil(t, dir)
	kept := filepath.Join(dir, nodestore.StateDir, "kept.snapshot")
	if err := os.Rename(kept, kept+".away"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		b = barenode.OnDisk(t, dir)
		err := b.Start(t.Context())
		if !errors.Is(err, bootstrap.ErrStateLost) || !errors.Is(err, checkpoint.ErrDamaged) || !strings.Contains(err.Error(), "snapshot restore") {
			t.Fatalf("without the copy: %v", err)
		}
		b.Raft = nil
		b.Close(t)
	}
	if err := os.Rename(kept+".away", kept); err != nil {
		t.Fatal(err)
	}
	b = barenode.OnDisk(t, dir).MustStart(t)
	if reply := try(t, []*barenode.Node{b}, 1, 0, "lease"); reply.Code != locktable.Held {
		t.Errorf("with the copy again: %+v", reply)
	}
	b.Close(t)
}

// A node that finds no log though it has one is not to vote again.
func TestS14MissingLogIsSeen(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	b := barenode.OnDisk(t, dir).MustStart(t)
	b.Close(t)
	if err := os.RemoveAll(filepath.Join(dir, nodestore.LogDir)); err != nil {
		t.Fatal(err)
	}
	b = barenode.OnDisk(t, dir)
	if err := b.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "is its disk mounted") {
		t.Errorf("without its log: %v", err)
	}
	b.Close(t)
}
