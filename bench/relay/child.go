package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/raft/wal"
)

var clusterID = [16]byte{'r', 'e', 'l', 'a', 'y'}

// childMain runs the members assigned to this process by the job in childEnv. The leader process
// takes the measurement and exits. The other process runs until its parent stops it.
func childMain(ctx context.Context) error {
	var j job
	if err := json.Unmarshal([]byte(os.Getenv(childEnv)), &j); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "relay-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	peers := slices.Concat(j.Config.Voters, j.Config.Learners)
	var conns connTracker
	for i := j.FirstMember; i <= j.LastMember; i++ {
		node, err := startNode(filepath.Join(dir, fmt.Sprint(i)), peers[i], &j, &conns)
		if err != nil {
			return fmt.Errorf("member %d: %w", i+1, err)
		}
		defer func() { _ = node.Close() }()
		if i == 0 {
			r, err := measureLeader(ctx, node, &j, &conns)
			if err != nil {
				return err
			}
			return json.NewEncoder(os.Stdout).Encode(r)
		}
	}
	<-ctx.Done()
	return nil
}

func startNode(dir string, self raft.Peer, j *job, conns *connTracker) (*raft.Node, error) {
	network, err := tcp.New(tcp.Options{Cluster: clusterID, Self: self.ID, Listen: self.Address, Dial: conns.dial})
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, errors.Join(err, network.Close())
	}
	disk, err := wal.DirFS(dir)
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	log, err := wal.Create(
		wal.Options{FS: disk, Identity: wal.Identity{Cluster: clusterID, Peer: self.ID}, SegmentBytes: 4 << 20},
	)
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	if err := raft.Bootstrap(log, j.Config); err != nil {
		return nil, errors.Join(err, network.Close(), log.Close())
	}
	o := relay.Options{Self: self.ID, Seed: uint64(self.ID.Node), Direct: j.Config.IsVoter}
	if !j.Relay {
		o.Fewest = raft.MaxPeers + 1
	}
	core := raft.Options{ID: self.ID, Seed: uint64(self.ID.Node)}
	if self.ID != j.Config.Voters[0].ID {
		core.ElectionTimeout = 20 * time.Second // let the first member win the election
	}
	return raft.Start(
		raft.NodeOptions{Core: core, Storage: log, Transport: relay.New(network, o), Machine: &nopMachine{}},
	)
}

// measureLeader waits for node to become the leader and then takes the measurement. It returns a
// zero result if another node was elected first.
func measureLeader(ctx context.Context, node *raft.Node, j *job, conns *connTracker) (result, error) {
	for {
		s, _, err := node.Status(ctx)
		if err != nil {
			return result{}, err
		}
		if s.Role == raft.Leader {
			break
		}
		if !s.Leader.IsZero() {
			return result{}, nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	// Warm up until all members have connected and caught up.
	if _, err := runLoad(ctx, node, j.Proposers, time.Second); err != nil {
		return result{}, err
	}
	cpu, bytes := cpuTime(), conns.bytesSent()
	latencies, err := runLoad(ctx, node, j.Proposers, j.Window)
	if err != nil {
		return result{}, err
	}
	slices.Sort(latencies)
	return result{
		Entries: len(latencies),
		CPU:     cpuTime() - cpu,
		Bytes:   conns.bytesSent() - bytes,
		P50:     latencies[len(latencies)/2],
	}, nil
}

// runLoad submits proposals for the duration of window and returns the commit latencies.
func runLoad(
	ctx context.Context,
	node *raft.Node,
	proposers int,
	window time.Duration,
) (latencies []time.Duration, err error) {
	var wg sync.WaitGroup
	var mu sync.Mutex // guards latencies and err
	deadline := time.Now().Add(window)
	for range proposers {
		wg.Go(func() {
			data := make([]byte, 100)
			for time.Now().Before(deadline) {
				start := time.Now()
				_, proposeErr := node.Propose(ctx, raft.Proposal{Data: data})
				mu.Lock()
				latencies, err = append(latencies, time.Since(start)), errors.Join(err, proposeErr)
				mu.Unlock()
				if proposeErr != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return latencies, err
}

func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // cannot fail for RUSAGE_SELF
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// connTracker records the connections that this process dials. Nodes send only on connections that
// they dialed.
type connTracker struct {
	mu    sync.Mutex // guards conns
	conns []*net.TCPConn
}

func (t *connTracker) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if tcp, ok := conn.(*net.TCPConn); ok {
		t.mu.Lock()
		t.conns = append(t.conns, tcp)
		t.mu.Unlock()
	}
	return conn, err
}

// bytesSent returns the number of bytes acknowledged on the open connections, according to
// TCP_INFO.
func (t *connTracker) bytesSent() (bytes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, conn := range t.conns {
		raw, err := conn.SyscallConn()
		if err != nil {
			continue
		}
		_ = raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				bytes += info.Bytes_acked
			}
		})
	}
	return bytes
}

// nopMachine is a stateless state machine. It reports applied entries as durable so that the log is
// compacted.
type nopMachine struct {
	mu   sync.Mutex // guards meta
	meta raft.SnapshotMeta
}

func (m *nopMachine) Apply(b raft.Batch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.meta = raft.SnapshotMeta{Position: b.Entries[len(b.Entries)-1].Position(), Config: b.Config}
}

func (m *nopMachine) Mark() raft.SnapshotMeta {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta
}

func (*nopMachine) Snapshot() (raft.Snapshot, error) { return nil, errors.ErrUnsupported }
func (*nopMachine) Restore(raft.SnapshotMeta, io.Reader) (raft.Installation, error) {
	return nil, errors.ErrUnsupported
}
