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
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// saveSnapshot writes the state of a node to a file and returns its path.
func saveSnapshot(t *testing.T, node *barenode.Node) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lockd.snap")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := node.State.Save(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// restoreToMemory is the equivalent of Restore for an in-memory node store.
func restoreToMemory(t *testing.T, store *nodestore.Memory, c barenode.Config, path string, noWait bool) {
	t.Helper()
	id := nodestore.NewIdentity(c.IdentityConfig)
	id.Nonce[0] = 42
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }() // read only
	s, err := openSnapshot(t.Context(), f, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	info, err := s.stage(store, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	// The seed is explicit because the synctest clock starts in the year 2000.
	id.Restored = &nodestore.RestoreInfo{
		Index:     raft.Index(info.Index),
		TokenSeed: 1 << 40,
		Wait:      requestedEmbargo(noWait, session.MaxTTL),
	}
	if err := store.Save(id); err != nil {
		t.Fatal(err)
	}
}

const leaseTTL = time.Hour

// populate opens a session and acquires a lock and a lease.
func populate(t *testing.T, nodes []*barenode.Node) (ref session.Ref, lock, lease uint64) {
	t.Helper()
	openReply := barenode.Propose(t, nodes, &locktable.Open{ID: session.ID{7}, TTL: 2 * time.Minute})
	ref = session.Ref{ID: session.ID{7}, Index: openReply.Index}
	lockReply := barenode.Propose(
		t,
		nodes,
		&locktable.Acquire{
			Session: ref, Seq: 1,
			Names: []string{"lock"},
			Mode:  locktable.Exclusive,
		},
	)
	leaseReply := barenode.Propose(t, nodes, &locktable.Acquire{
		Session: ref, Seq: 2, Names: []string{"lease"}, Mode: locktable.Exclusive,
		LeaseID: session.ID{9}, LeaseTTL: leaseTTL,
	})
	if lockReply.Code != locktable.Granted || leaseReply.Code != locktable.Granted {
		t.Fatalf("acquire replies = %+v, %+v; want both Granted", lockReply, leaseReply)
	}
	return ref, lockReply.Token, leaseReply.Token
}

// tryAcquire opens a new session and requests a lock at the given cluster time.
func tryAcquire(t *testing.T, nodes []*barenode.Node, id byte, clusterTime time.Duration, name string) locktable.Reply {
	t.Helper()
	header := locktable.Header{Stamp: clusterTime}
	openReply := barenode.Propose(t, nodes, &locktable.Open{Header: header, ID: session.ID{id}, TTL: time.Minute})
	seq := uint64(clusterTime / time.Second)
	req := locktable.Request{Session: session.Ref{ID: session.ID{id}, Index: openReply.Index}, Seq: seq + 1, Acked: seq}
	return barenode.Propose(t, nodes,
		&locktable.Acquire{Header: header, Request: req, Names: []string{name}, Mode: locktable.Exclusive})
}

// TestRestoreCreatesNewCluster restores a three-node cluster on its first node. The other nodes
// must adopt the new cluster ID. Sessions and their locks must be dropped, leases must be kept, and
// tokens must keep increasing. The embargo must outlast every session of the old cluster, including
// one with the maximum TTL that was opened after the snapshot.
func TestRestoreCreatesNewCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.StartAll(t)
		ref, lock, lease := populate(t, nodes)
		path := saveSnapshot(t, nodes[0])
		lateSession := session.Ref{
			ID:    session.ID{8},
			Index: barenode.Propose(t, nodes, &locktable.Open{ID: session.ID{8}, TTL: session.MaxTTL}).Index,
		}
		lastGrant := barenode.Propose(
			t,
			nodes,
			&locktable.Acquire{
				Session: lateSession, Seq: 1,
				Names: []string{"later"},
				Mode:  locktable.Exclusive,
			},
		)
		oldID := nodes[0].Bootstrap.Identity.Cluster()
		barenode.CloseAll(t, nodes...)

		for i := range c.Disks {
			c.Disks[i] = &nodestore.Memory{}
		}
		restoreToMemory(t, c.Disks[0], c.Config(0), path, false)
		for i := range nodes { // start the restored node last
			nodes[2-i], _ = c.StartNode(t.Context(), t, 2-i)
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		newID := nodes[0].Bootstrap.Identity.Cluster()
		for i, n := range nodes {
			if n.Raft == nil || n.Bootstrap.Identity.Cluster() != newID || newID == oldID {
				t.Fatalf(
					"node %d has cluster ID %x, want the restored node's ID %x, which must differ from the old ID %x",
					i, n.Bootstrap.Identity.Cluster(), newID, oldID)
			}
		}
		reply := barenode.Propose(t, nodes,
			&locktable.Release{Session: ref, Seq: 3, Name: "lock", Token: lock})
		if reply.Code != locktable.SessionUnknown {
			t.Errorf("release by a session of the old cluster = %v, want SessionUnknown", reply.Code)
		}
		renewReply := barenode.Propose(t, nodes,
			&locktable.RenewLease{Name: "lease", ID: session.ID{9}, Token: lease, TTL: leaseTTL})
		if renewReply.Code != locktable.Embargo {
			t.Errorf("lease renewal during the embargo = %v, want Embargo", renewReply.Code)
		}
		if reply := tryAcquire(t, nodes, 1, session.MaxTTL-time.Second, "later"); reply.Code != locktable.Embargo {
			t.Errorf("acquire while an old session may still be valid = %+v, want Embargo", reply)
		}
		grantReply := tryAcquire(t, nodes, 2, session.MaxTTL+time.Second, "lock")
		if grantReply.Code != locktable.Granted || grantReply.Token <= lastGrant.Token ||
			grantReply.Previous.How != locktable.Forgotten {
			t.Errorf("acquire after the embargo = %+v, want a grant with a token above %d", grantReply, lastGrant.Token)
		}
		if reply := tryAcquire(t, nodes, 3, session.MaxTTL+2*time.Second, "lease"); reply.Code != locktable.Held {
			t.Errorf("acquire of the leased lock = %+v, want Held", reply)
		}
		checkConverged(t, nodes)
		barenode.CloseAll(t, nodes...)
	})
}

// checkConverged waits for the nodes to apply all entries and checks that their states are equal.
func checkConverged(t *testing.T, nodes []*barenode.Node) {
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
			t.Errorf("node %d: got hash %v at index %d, want %v at index %d",
				i, head.Hash, head.Index, want, nodes[0].Store.Head().Index)
		}
	}
}

// TestRestoredNodeWaitsForEmptyPeers checks that a restored node does not start while a peer is
// running with data of the old cluster, and that it reports the reason.
func TestRestoredNodeWaitsForEmptyPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.StartAll(t)
		populate(t, nodes)
		path := saveSnapshot(t, nodes[0])
		nodes[0].Close(t)
		nodes[2].Close(t)
		c.Disks[0], c.Disks[2] = &nodestore.Memory{}, &nodestore.Memory{}
		restoreToMemory(t, c.Disks[0], c.Config(0), path, false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first, started := c.StartNode(ctx, t, 0)
		if err := <-started; !errors.Is(err, context.DeadlineExceeded) ||
			!strings.Contains(err.Error(), "must be empty") {
			t.Errorf("start with a peer of the old cluster: got error %v, want a timeout with the reason", err)
		}
		barenode.CloseAll(t, first, nodes[1])
	})
}

// TestRestoreWithoutWait checks that a cluster restored with NoWait grants locks immediately.
func TestRestoreWithoutWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.StartAll(t)
		populate(t, nodes)
		path := saveSnapshot(t, nodes[0])
		barenode.CloseAll(t, nodes...)
		for i := range c.Disks {
			c.Disks[i] = &nodestore.Memory{}
		}
		restoreToMemory(t, c.Disks[0], c.Config(0), path, true)
		nodes = c.StartAll(t)
		if reply := tryAcquire(t, nodes, 1, 0, "lock"); reply.Code != locktable.Granted {
			t.Errorf("acquire = %+v, want Granted", reply)
		}
		barenode.CloseAll(t, nodes...)
	})
}

// TestRestoreEndToEnd follows the operator's workflow on disk: save, inspect, restore and start.
func TestRestoreEndToEnd(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "old")
	node := barenode.OnDisk(t, dir).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{node})
	path := saveSnapshot(t, node)
	node.Close(t)

	info, err := Inspect(path)
	if err != nil || info.Locks != 2 || info.Sessions != 1 || info.Token != lease || len(info.Voters) != 1 ||
		info.Bytes == 0 {
		t.Fatalf("unexpected Inspect result: %+v, %v", info, err)
	}
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: dir}
	if _, err := Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("Restore into an existing node: got error %v, want a rejection", err)
	}
	o.DataDir = filepath.Join(t.TempDir(), "new")
	var read, total int64
	o.Progress = func(r, size int64) { read, total = r, size }
	result, err := Restore(t.Context(), o)
	if err != nil || result.Seed <= info.Token || result.LongestTTL != leaseTTL || !result.Wait ||
		result.Index != info.Index || read != total || total != info.Bytes {
		t.Fatalf("unexpected Restore result: %+v, read %d of %d bytes, error %v", result, read, total, err)
	}
	n := barenode.OnDisk(t, o.DataDir).MustStart(t)
	if reply := tryAcquire(t, []*barenode.Node{n}, 1, 0, "new"); reply.Code != locktable.Embargo {
		t.Errorf("acquire at startup = %+v, want Embargo", reply)
	}
	n.State.View(func(table *locktable.Table) {
		if left := table.EmbargoLeft(); left < locktable.MaxLeaseTTL || left != result.WaitFor {
			t.Errorf("the embargo is %v, reported as %v; want it to outlast every lease", left, result.WaitFor)
		}
	})
	status, _, err := n.Raft.Status(t.Context())
	must(t, err)
	barenode.Propose(t, []*barenode.Node{n}, &locktable.EndEmbargo{Term: uint64(status.Term)})
	reply := tryAcquire(t, []*barenode.Node{n}, 2, time.Hour/2, "new")
	if reply.Code != locktable.Granted || reply.Token <= result.Seed {
		t.Errorf("acquire after the embargo = %+v, want a grant with a token above %d", reply, result.Seed)
	}
	n.Close(t)
	n = barenode.OnDisk(t, o.DataDir).MustStart(t)
	n.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("CheckToken of the lease after a restart = %+v, want Valid", check)
		}
	})
	n.Close(t)
}

// TestRestoreWithImplausibleClock checks that Restore requires a token floor if the snapshot is
// newer than the wall clock, and that tokens start above the floor.
func TestRestoreWithImplausibleClock(t *testing.T) {
	node := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	populate(t, []*barenode.Node{node})
	path := saveSnapshot(t, node)
	node.Close(t)
	future := time.Now().Add(48 * time.Hour)
	if err := os.Chtimes(path, future, future); err != nil {
		t.Fatal(err)
	}
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")}
	_, err := Restore(t.Context(), o)
	if !errors.Is(err, locktable.ErrWallClock) || !strings.Contains(err.Error(), "token floor") {
		t.Errorf("snapshot from the future: got error %v, want ErrWallClock", err)
	}
	o.TokenFloor = 1 << 52
	result, err := Restore(t.Context(), o)
	if err != nil || result.Seed != 1<<52 {
		t.Fatalf("Restore with a token floor = %+v, %v; want the floor as seed", result, err)
	}
	n := barenode.OnDisk(t, o.DataDir).MustStart(t)
	reply := tryAcquire(t, []*barenode.Node{n}, 1, result.WaitFor, "new")
	if reply.Code != locktable.Granted || reply.Token <= 1<<52 {
		t.Errorf("acquire = %+v, want a grant with a token above the floor", reply)
	}
	n.Close(t)
}

// TestRestoreRejectsBadSnapshots checks the error for each kind of invalid snapshot, and that a
// failed restore leaves the data directory usable.
func TestRestoreRejectsBadSnapshots(t *testing.T) {
	node := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	populate(t, []*barenode.Node{node})
	path := saveSnapshot(t, node)
	node.Close(t)
	validSnapshot, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	flipped := []byte(string(validSnapshot))
	flipped[len(flipped)/2] ^= 1
	o := RestoreOptions{Snapshot: path, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")}
	newer := []byte(string(validSnapshot))
	newer[8]++ // format version
	for name, bad := range map[string]struct {
		file     []byte
		wantText string
	}{
		"truncated":      {validSnapshot[:len(validSnapshot)-1], "is truncated"},
		"truncated gzip": {gzipped(t, validSnapshot)[:len(validSnapshot)/2], "is truncated"},
		"bit flip":       {flipped, "is corrupt"},
		"empty":          {nil, "is empty"},
		"text":           {[]byte("plain text instead of a snapshot"), "not a lockd snapshot"},
		"newer version":  {newer, "newer version of lockd"},
		"xz":             {[]byte("\xfd7zXZ\x00 and so on"), "xz -dc " + path},
		"archive":        {slices.Concat(make([]byte, 257), []byte("ustar and so on")), "tar -xOf " + path},
	} {
		if err := os.WriteFile(path, bad.file, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Inspect(path)
		if !errors.Is(err, checkpoint.ErrBadStream) || !strings.Contains(err.Error(), path) ||
			!strings.Contains(err.Error(), bad.wantText) {
			t.Errorf("%s: unexpected Inspect error: %v", name, err)
		}
		_, err = Restore(t.Context(), o)
		if !errors.Is(err, checkpoint.ErrBadStream) || !strings.Contains(err.Error(), bad.wantText) {
			t.Errorf("%s: unexpected Restore error: %v", name, err)
		}
	}
	if err := os.WriteFile(path, validSnapshot, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	errStop := errors.New("enough")
	o.Progress = func(read, total int64) {
		if read > total/2 {
			cancel(errStop)
		}
	}
	if _, err := Restore(ctx, o); !errors.Is(err, errStop) {
		t.Errorf("canceled Restore: got error %v, want the cancellation cause", err)
	}
	if _, err := Restore(t.Context(), o); err != nil {
		t.Errorf("Restore of a valid snapshot after the failures: %v", err)
	}
}

func gzipped(t *testing.T, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestRestoreFromPipe restores plain and gzip-compressed snapshots from a pipe.
func TestRestoreFromPipe(t *testing.T) {
	node := barenode.OnDisk(t, filepath.Join(t.TempDir(), "old")).MustStart(t)
	_, _, lease := populate(t, []*barenode.Node{node})
	validSnapshot, err := os.ReadFile(saveSnapshot(t, node))
	if err != nil {
		t.Fatal(err)
	}
	node.Close(t)
	for name, data := range map[string][]byte{"plain": validSnapshot, "gzip": gzipped(t, validSnapshot)} {
		pr, pw, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = pw.Write(data)
			_ = pw.Close()
		}()
		result, err := Restore(t.Context(),
			RestoreOptions{From: pr, Name: "n1", ClusterName: "lockd", DataDir: filepath.Join(t.TempDir(), "new")})
		if err != nil || result.Token != lease || result.Locks != 2 || !result.Saved.IsZero() {
			t.Errorf("%s: unexpected Restore result: %+v, %v", name, result, err)
		}
		if err := pr.Close(); err != nil {
			t.Error(err)
		}
	}
}

// corruptCheckpoint flips bits in Badger's tables and manifest.
func corruptCheckpoint(t *testing.T, dir string) {
	t.Helper()
	for _, pattern := range []string{"*.sst", "MANIFEST"} {
		files, err := filepath.Glob(filepath.Join(dir, nodestore.StateDir, "sm-*", pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("no files match %s: %v", pattern, err)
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

// TestSingleNodeRebuildsCorruptCheckpoint checks that a single node recovers its full state from
// its backup copy and its log. Without the backup copy, it must fail with instructions and leave
// its data intact.
func TestSingleNodeRebuildsCorruptCheckpoint(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	node := barenode.OnDisk(t, dir).MustStart(t)
	ref, lock, lease := populate(t, []*barenode.Node{node})
	node.Close(t)
	corruptCheckpoint(t, dir)
	node = barenode.OnDisk(t, dir)
	if err := node.State.Corruption(); !errors.Is(err, checkpoint.ErrCorrupt) {
		t.Fatalf("got corruption error %v, want ErrCorrupt", err)
	}
	node.MustStart(t)
	reply := barenode.Propose(t, []*barenode.Node{node},
		&locktable.Release{Session: ref, Seq: 3, Name: "lock", Token: lock})
	if reply.Code != locktable.OK {
		t.Errorf("release of a lock acquired before the corruption = %+v, want OK", reply)
	}
	node.State.View(func(table *locktable.Table) {
		if check := table.CheckToken("lease", lease); check.Validity != locktable.Valid {
			t.Errorf("CheckToken of the lease = %+v, want Valid", check)
		}
	})
	node.Close(t)

	corruptCheckpoint(t, dir)
	backup := filepath.Join(dir, nodestore.StateDir, "kept.snapshot")
	if err := os.Rename(backup, backup+".away"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		node = barenode.OnDisk(t, dir)
		err := node.Start(t.Context())
		if !errors.Is(err, bootstrap.ErrStateLost) || !errors.Is(err, checkpoint.ErrCorrupt) ||
			!strings.Contains(err.Error(), "snapshot restore") {
			t.Fatalf("Start without the backup copy: got error %v, want ErrStateLost with restore instructions", err)
		}
		node.Raft = nil
		node.Close(t)
	}
	if err := os.Rename(backup+".away", backup); err != nil {
		t.Fatal(err)
	}
	node = barenode.OnDisk(t, dir).MustStart(t)
	if reply := tryAcquire(t, []*barenode.Node{node}, 1, 0, "lease"); reply.Code != locktable.Held {
		t.Errorf("acquire after restoring the backup copy = %+v, want Held", reply)
	}
	node.Close(t)
}

// TestMissingLogPreventsStart checks that a bootstrapped node does not start without its log,
// because it must not vote again.
func TestMissingLogPreventsStart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	node := barenode.OnDisk(t, dir).MustStart(t)
	node.Close(t)
	if err := os.RemoveAll(filepath.Join(dir, nodestore.LogDir)); err != nil {
		t.Fatal(err)
	}
	node = barenode.OnDisk(t, dir)
	if err := node.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "is its disk mounted") {
		t.Errorf("Start without the log: got error %v, want a hint about mounting the disk", err)
	}
	node.Close(t)
}
