package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/raft/wal"
)

// lockdCluster runs lockd's Raft library.
type lockdCluster struct {
	nodes  []*raft.Node
	leader *raft.Node
}

func startLockd(ctx context.Context, s clusterConfig) (cluster, error) {
	c := &lockdCluster{}
	err := c.start(s)
	if err == nil {
		err = c.findLeader(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

func (c *lockdCluster) start(s clusterConfig) error {
	var config raft.Config
	var listeners [numNodes]net.Listener
	for i := range numNodes {
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		listeners[i] = l
		id := raft.PeerID{Node: raft.NodeID(i + 1), Incarnation: 1}
		config.Voters = append(config.Voters, raft.Peer{ID: id, Address: l.Addr().String()})
	}
	for i, p := range config.Voters {
		n, err := startLockdNode(s.nodeDir(i), listeners[i], p.ID, config, s.machines[i])
		if err != nil {
			return fmt.Errorf("node %d: %w", i+1, err)
		}
		c.nodes = append(c.nodes, n)
	}
	return nil
}

func startLockdNode(dir string, l net.Listener, id raft.PeerID, config raft.Config, m *machine) (*raft.Node, error) {
	cluster := [16]byte{'b', 'e', 'n', 'c', 'h'}
	network, err := tcp.New(tcp.Options{Cluster: cluster, Self: id, Listener: l})
	if err != nil {
		return nil, err
	}
	disk, err := wal.DirFS(dir)
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	log, err := wal.Create(wal.Options{FS: disk, Identity: wal.Identity{Cluster: cluster, Peer: id}})
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	err = raft.Bootstrap(log, config)
	if err == nil {
		var n *raft.Node
		n, err = raft.Start(raft.NodeOptions{
			Core:    raft.Options{ID: id, Seed: uint64(id.Node)},
			Storage: log, Transport: network, Machine: &lockdMachine{machine: m},
		})
		if err == nil {
			return n, nil
		}
	}
	return nil, errors.Join(err, network.Close(), log.Close())
}

func (c *lockdCluster) findLeader(ctx context.Context) error {
	return poll(ctx, "leader", func() (bool, error) {
		for _, n := range c.nodes {
			s, _, err := n.Status(ctx)
			if err != nil {
				return false, err
			}
			if s.Role == raft.Leader {
				c.leader = n
				return true, nil
			}
		}
		return false, nil
	})
}

func (c *lockdCluster) propose(ctx context.Context, _ int, command []byte) error {
	_, err := c.leader.Propose(ctx, raft.Proposal{Data: command})
	return err
}

func (c *lockdCluster) close() error {
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.Err(), n.Close())
	}
	return errors.Join(errs...)
}

// lockdMachine adapts machine to package raft. It reports every applied state as durable
// immediately, so that the log is compacted and its segments are reused as on a long-running node.
type lockdMachine struct {
	*machine
	meta raft.SnapshotMeta // guarded by machine.mu
}

func (m *lockdMachine) Apply(b raft.Batch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range b.Entries {
		if e.Kind() == raft.KindCommand {
			m.add(e.Data())
		}
	}
	m.meta = raft.SnapshotMeta{Position: b.Entries[len(b.Entries)-1].Position(), Config: b.Config}
}

func (m *lockdMachine) Mark() raft.SnapshotMeta {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta
}

func (*lockdMachine) Snapshot() (raft.Snapshot, error) { return nil, errNoSnapshots }

func (*lockdMachine) Restore(raft.SnapshotMeta, io.Reader) (raft.Installation, error) {
	return nil, errNoSnapshots
}
