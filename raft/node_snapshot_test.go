package raft_test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/raft/wal"
)

// largeMachine is a state machine with large snapshots. Its state is a digest of all entries, and
// its snapshots add pseudorandom padding that is derived from the applied index.
type largeMachine struct {
	dir         string
	paddingSize int64

	mu     sync.Mutex // guards the fields below
	meta   raft.SnapshotMeta
	digest uint64
}

func (m *largeMachine) Apply(batch raft.Batch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range batch.Entries {
		h := fnv.New64a()
		_, _ = fmt.Fprint(h, m.digest)
		_, _ = h.Write(e.Bytes())
		m.digest = h.Sum64()
	}
	m.meta = raft.SnapshotMeta{Position: batch.Entries[len(batch.Entries)-1].Position(), Config: batch.Config}
}

func (m *largeMachine) Mark() raft.SnapshotMeta {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta
}

func (m *largeMachine) state() (raft.Index, uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta.Index, m.digest
}

type largeSnapshot struct {
	io.Reader
	meta raft.SnapshotMeta
}

func (s largeSnapshot) Mark() raft.SnapshotMeta { return s.meta }
func (largeSnapshot) Close() error              { return nil }

func padding(i raft.Index) io.Reader {
	return rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)})
}

func (m *largeMachine) Snapshot() (raft.Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	header := strings.NewReader(fmt.Sprintf("%20d", m.digest))
	return largeSnapshot{io.MultiReader(header, io.LimitReader(padding(m.meta.Index), m.paddingSize)), m.meta}, nil
}

// Restore writes the padding to a file and verifies its contents.
func (m *largeMachine) Restore(meta raft.SnapshotMeta, r io.Reader) (raft.Installation, error) {
	header := make([]byte, 20)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	digest, err := strconv.ParseUint(strings.TrimSpace(string(header)), 10, 64)
	if err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(m.dir, "padding"))
	if err != nil {
		return nil, err
	}
	got, want := fnv.New64a(), fnv.New64a()
	n, err := io.Copy(io.MultiWriter(f, got), r)
	err = errors.Join(err, f.Sync(), f.Close())
	if _, e := io.CopyN(want, padding(meta.Index), m.paddingSize); e != nil || err != nil {
		return nil, errors.Join(err, e)
	}
	if n != m.paddingSize || got.Sum64() != want.Sum64() {
		return nil, fmt.Errorf("got %d bytes of padding with checksum %x, want %d with %x",
			n, got.Sum64(), m.paddingSize, want.Sum64())
	}
	meta.Installed = true
	return largeInstallation{m, meta, digest}, nil
}

type largeInstallation struct {
	machine *largeMachine
	meta    raft.SnapshotMeta
	digest  uint64
}

func (i largeInstallation) Commit() error {
	i.machine.mu.Lock()
	defer i.machine.mu.Unlock()
	i.machine.meta, i.machine.digest = i.meta, i.digest
	return nil
}

func (largeInstallation) Discard() {}

// tcpNode is a node with a real disk and real sockets.
type tcpNode struct {
	peer    raft.Peer
	net     *tcp.Transport
	machine *largeMachine
	node    *raft.Node
}

func newTCPNode(t *testing.T, id raft.NodeID, paddingSize int64) *tcpNode {
	t.Helper()
	n := &tcpNode{machine: &largeMachine{dir: t.TempDir(), paddingSize: paddingSize}}
	var err error
	n.peer.ID = raft.PeerID{Node: id, Incarnation: 1}
	if n.net, err = tcp.New(tcp.Options{Cluster: [16]byte{3}, Self: n.peer.ID, Listen: "127.0.0.1:0"}); err != nil {
		t.Fatal(err)
	}
	n.peer.Address = n.net.Addr().String()
	return n
}

func (n *tcpNode) start(t *testing.T, config *raft.Config, snapshots *atomic.Int32) {
	t.Helper()
	disk, err := wal.DirFS(filepath.Join(n.machine.dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	log, err := wal.Create(
		wal.Options{FS: disk, SegmentBytes: 1 << 20, Identity: wal.Identity{Cluster: [16]byte{3}, Peer: n.peer.ID}},
	)
	if err != nil {
		t.Fatal(err)
	}
	if config != nil {
		if err := raft.Bootstrap(log, *config); err != nil {
			t.Fatal(err)
		}
	}
	n.node, err = raft.Start(raft.NodeOptions{
		Core:    raft.Options{ID: n.peer.ID, Seed: uint64(n.peer.ID.Node), CacheBytes: 1 << 20},
		Engine:  raft.EngineOptions{KeepEntries: 1000, KeepBytes: 1 << 20},
		Storage: log, Transport: n.net, Machine: n.machine,
		Events: raft.Events{Snapshot: func(peer raft.PeerID, sent bool, err error) {
			t.Logf("snapshot transfer with %v (sent: %v): %v", peer, sent, err)
			if sent {
				snapshots.Add(1)
			}
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.node.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestLearnerCatchesUpUnderLoad adds a learner to a busy cluster. The snapshot transfer takes much
// longer than the log is normally retained. The leader must retain the log for the learner, so that
// one snapshot is enough to promote it.
//
// Set LOCKD_SNAPSHOT_BYTES to test a larger snapshot. The test logs the memory growth of the
// process, which includes both the sender and the receiver.
func TestLearnerCatchesUpUnderLoad(t *testing.T) {
	tier.System(t)
	size := int64(seeds.EnvInt(t, "LOCKD_SNAPSHOT_BYTES", 48<<20))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	var snapshots atomic.Int32
	var config raft.Config
	nodes := make([]*tcpNode, 3)
	for i := range nodes {
		nodes[i] = newTCPNode(t, raft.NodeID(i+1), size)
		config.Voters = append(config.Voters, nodes[i].peer)
	}
	for _, n := range nodes {
		n.start(t, &config, &snapshots)
	}
	if _, err := nodes[0].node.Read(ctx); err != nil {
		t.Fatal(err)
	}
	s, _, err := nodes[0].node.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	leader := nodes[s.Leader.Node-1]

	stop := make(chan struct{})
	var wg sync.WaitGroup
	var proposed atomic.Int64
	for range 8 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if _, err := leader.node.Propose(ctx, raft.Proposal{Data: make([]byte, 128)}); err != nil {
					t.Error(err)
					return
				}
				proposed.Add(1)
			}
		})
	}
	waitStatus(ctx, t, leader.node, "compaction", func(s raft.Status) bool { return s.Base.Index > 0 })
	before := resetPeakMemory(t)
	start, proposedBefore := time.Now(), proposed.Load()
	learner := newTCPNode(t, 4, size)
	learner.start(t, nil, &snapshots)
	s = waitStatus(ctx, t, leader.node, "readiness", func(s raft.Status) bool { return s.Ready })
	next := s.Config
	next.Learners = []raft.Peer{learner.peer}
	if _, err := leader.node.Reconfigure(ctx, s.Config.Index, next); err != nil {
		t.Fatal(err)
	}
	promote(ctx, t, leader.node, learner.peer)
	elapsed, proposedDuring := time.Since(start), proposed.Load()-proposedBefore
	peak := peakMemory(t)
	close(stop)
	wg.Wait()
	waitConverged(ctx, t, slices.Concat(nodes, []*tcpNode{learner}))
	if n := snapshots.Load(); n != 1 {
		t.Errorf("sent %d snapshots, want 1", n)
	}
	t.Logf("transferred %d MiB and caught up in %v during %d proposals; peak resident memory grew by %d MiB",
		size>>20, elapsed.Round(time.Millisecond), proposedDuring, (peak-before)>>20)
}

// promote makes a learner a voter, retrying until it has caught up.
func promote(ctx context.Context, t *testing.T, leader *raft.Node, peer raft.Peer) {
	t.Helper()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for {
		s, _, err := leader.Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		next := s.Config
		next.Voters, next.Learners = append(slices.Clip(next.Voters), peer), nil
		_, err = leader.Reconfigure(ctx, s.Config.Index, next)
		if err == nil {
			return
		}
		if !errors.Is(err, raft.ErrNotCaughtUp) && !errors.Is(err, raft.ErrConfigPending) {
			t.Fatal(err)
		}
		<-poll.C
	}
}

func waitStatus(ctx context.Context, t *testing.T, n *raft.Node, desc string, cond func(raft.Status) bool) raft.Status {
	t.Helper()
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for {
		s, _, err := n.Status(ctx)
		if err != nil {
			t.Fatalf("wait for %s: %v", desc, err)
		}
		if cond(s) {
			return s
		}
		<-poll.C
	}
}

// waitConverged waits until all nodes have applied the same entries, and compares their digests.
// After a change of voters, this includes the entry that ends the joint configuration.
func waitConverged(ctx context.Context, t *testing.T, nodes []*tcpNode) {
	t.Helper()
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for {
		wantIndex, wantDigest := nodes[0].machine.state()
		sameIndex := true
		for _, n := range nodes {
			i, d := n.machine.state()
			sameIndex = sameIndex && i == wantIndex
			if i == wantIndex && d != wantDigest {
				t.Fatalf("node %v at entry %d: digest = %x, want %x", n.peer.ID, i, d, wantDigest)
			}
		}
		s, _, err := nodes[0].node.Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if sameIndex && s.Commit == wantIndex && !s.Config.Joint() {
			return
		}
		<-poll.C
	}
}

// resetPeakMemory resets the process's peak resident memory and returns its current resident size.
func resetPeakMemory(t *testing.T) int64 {
	t.Helper()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0o600); err != nil {
		t.Logf("cannot reset peak memory: %v", err)
	}
	return readProcStatus(t, "VmRSS:")
}

func peakMemory(t *testing.T) int64 { return readProcStatus(t, "VmHWM:") }

// readProcStatus returns a size in bytes from /proc/self/status, or zero if it is unavailable.
func readProcStatus(t *testing.T, field string) int64 {
	t.Helper()
	b, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Logf("cannot read memory usage: %v", err)
		return 0
	}
	_, rest, _ := strings.Cut(string(b), field)
	words := strings.Fields(rest)
	if len(words) == 0 {
		return 0
	}
	kib, err := strconv.ParseInt(words[0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return kib << 10
}
