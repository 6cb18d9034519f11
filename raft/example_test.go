package raft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memlog"
	"github.com/lockd/lockd/raft/memnet"
	"github.com/lockd/lockd/raft/wal"
)

// kvStore is a replicated key-value store whose commands have the form "key=value". It keeps its
// data in memory, so a node rebuilds it from the log after a restart.
type kvStore struct{ sync.Map }

// Apply stores each value and returns the key's previous value to the proposer.
func (s *kvStore) Apply(b raft.Batch) {
	for i, e := range b.Entries {
		if e.Kind() != raft.KindCommand {
			continue
		}
		key, value, _ := strings.Cut(string(e.Data()), "=")
		b.Results[i], _ = s.Swap(key, value)
	}
}

// Mark returns zero because no state is durable without the log. The log is therefore never
// compacted, and the store does not need to support snapshots.
func (*kvStore) Mark() raft.SnapshotMeta { return raft.SnapshotMeta{} }

func (*kvStore) Snapshot() (raft.Snapshot, error) { return nil, errors.ErrUnsupported }

func (*kvStore) Restore(raft.SnapshotMeta, io.Reader) (raft.Installation, error) {
	return nil, errors.ErrUnsupported
}

// check exits on an error, to keep the examples short.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// This example replicates a key-value store across three nodes in one process. A real cluster would
// use packages raft/wal and raft/tcp instead of the in-memory storage and network.
func Example() {
	ctx := context.Background()
	network := memnet.New(1)
	config := raft.Config{Voters: []raft.Peer{
		{ID: raft.PeerID{Node: 1}},
		{ID: raft.PeerID{Node: 2}},
		{ID: raft.PeerID{Node: 3}},
	}}

	// Bootstrap all nodes with the same configuration and start them.
	var nodes []*raft.Node
	var stores []*kvStore
	for _, peer := range config.Voters {
		storage, store := memlog.New(), new(kvStore)
		check(raft.Bootstrap(storage, config))
		node, err := raft.Start(raft.NodeOptions{
			Core:      raft.Options{ID: peer.ID, Seed: uint64(peer.ID.Node)},
			Storage:   storage,
			Transport: network.Transport(peer.ID),
			Machine:   store,
		})
		check(err)
		defer func() { check(node.Close()) }()
		nodes, stores = append(nodes, node), append(stores, store)
	}

	// Read blocks until there is a leader.
	_, err := nodes[0].Read(ctx)
	check(err)
	status, _, err := nodes[0].Status(ctx)
	check(err)
	leader := nodes[status.Leader.Node-1]

	// Propose returns once the command is committed and the leader has applied it.
	_, err = leader.Propose(ctx, raft.Proposal{Data: []byte("color=blue")})
	check(err)

	// Calling Read first makes a local lookup linearizable, even on a follower.
	for i, node := range nodes {
		_, err := node.Read(ctx)
		check(err)
		value, _ := stores[i].Load("color")
		fmt.Printf("node %d: color=%v\n", i+1, value)
	}
	// Output:
	// node 1: color=blue
	// node 2: color=blue
	// node 3: color=blue
}

// This example runs a single node with its log on disk, and prints the results of two proposals.
func ExampleNode_Propose() {
	ctx := context.Background()
	id := raft.PeerID{Node: 1}

	dir, err := os.MkdirTemp("", "example-")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	fsys, err := wal.DirFS(dir)
	check(err)
	storage, err := wal.Create(wal.Options{FS: fsys, Identity: wal.Identity{Cluster: [16]byte{1}, Peer: id}})
	check(err)
	check(raft.Bootstrap(storage, raft.Config{Voters: []raft.Peer{{ID: id}}}))

	node, err := raft.Start(raft.NodeOptions{
		Core:      raft.Options{ID: id},
		Storage:   storage,
		Transport: memnet.New(1).Transport(id),
		Machine:   new(kvStore),
	})
	check(err)
	defer func() { check(node.Close()) }()

	// Wait until the node has elected itself.
	_, err = node.Read(ctx)
	check(err)

	for _, command := range []string{"color=blue", "color=green"} {
		result, err := node.Propose(ctx, raft.Proposal{Data: []byte(command)})
		check(err)
		fmt.Printf("%s: previous value %v\n", command, result.Value)
	}
	// Output:
	// color=blue: previous value <nil>
	// color=green: previous value blue
}
