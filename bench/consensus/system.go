package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
)

// numNodes is the size of every cluster.
const numNodes = 3

// cluster is a three-node, in-process cluster that has elected a leader.
type cluster interface {
	// propose replicates command and returns once the leader has applied it. Different proposers
	// may call it concurrently. The caller may reuse command after propose returns.
	propose(ctx context.Context, proposer int, command []byte) error
	close() error
}

// clusterConfig holds the parameters for starting a cluster.
type clusterConfig struct {
	dir       string
	proposers int
	machines  [numNodes]*machine
}

// nodeDir returns the data directory of node i. Its parent directory already exists.
func (c clusterConfig) nodeDir(i int) string { return filepath.Join(c.dir, fmt.Sprintf("node%d", i+1)) }

// system is a consensus library under test.
type system struct {
	name        string
	description string
	start       func(ctx context.Context, s clusterConfig) (cluster, error)
}

// systems lists all systems. The first is the baseline for ratios.
var systems = []system{
	{"lockd", "lockd/raft, raft/wal, raft/tcp", startLockd},
	{"etcd", "go.etcd.io/raft/v3 Node, custom log and transport", startEtcd(newEtcdSync)},
	{"etcd-async", "go.etcd.io/raft/v3 RawNode, AsyncStorageWrites, group commit", startEtcd(newEtcdAsync)},
	{"hashicorp", "github.com/hashicorp/raft and raft-wal, defaults", startHashicorp(false)},
	{"hashicorp-tuned", "hashicorp with BatchApplyCh, MaxAppendEntries 1024, larger log cache", startHashicorp(true)},
	{"dragonboat", "github.com/lni/dragonboat/v4, Pebble log store", startDragonboat},
}

// parseSystems returns the systems in a comma-separated list of names, or all systems if the list
// is empty.
func parseSystems(names string) ([]system, error) {
	if names == "" {
		return systems, nil
	}
	var selected []system
	for name := range strings.SplitSeq(names, ",") {
		s, err := systemByName(name)
		if err != nil {
			return nil, err
		}
		selected = append(selected, s)
	}
	return selected, nil
}

func systemByName(name string) (system, error) {
	var available []string
	for _, s := range systems {
		if s.name == name {
			return s, nil
		}
		available = append(available, s.name)
	}
	return system{}, fmt.Errorf("unknown system %q (available: %s)", name, strings.Join(available, ", "))
}
