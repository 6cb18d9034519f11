package cluster

import (
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft"
)

func TestMembersThatBlockAnUpgrade(t *testing.T) {
	const current, future = locktable.MinVersion, locktable.MinVersion + 1
	upgraded := &peers.NodeInfo{MaxSupportedVersion: future}
	old := &peers.NodeInfo{MaxSupportedVersion: current - 1}
	pinnedAt := func(version uint64) *peers.NodeInfo {
		return &peers.NodeInfo{MaxSupportedVersion: future, MaxAllowedVersion: version}
	}
	for name, test := range map[string]struct {
		next   uint64
		others [2]*peers.NodeInfo // nil for an unresponsive voter
		want   bool
	}{
		"all upgraded":                {current, [2]*peers.NodeInfo{upgraded, upgraded}, true},
		"old build":                   {current, [2]*peers.NodeInfo{upgraded, old}, false},
		"build without versions":      {current, [2]*peers.NodeInfo{upgraded, {}}, false},
		"pinned below":                {current, [2]*peers.NodeInfo{upgraded, pinnedAt(current - 1)}, false},
		"unresponsive minority":       {current, [2]*peers.NodeInfo{upgraded, nil}, true},
		"unresponsive majority":       {current, [2]*peers.NodeInfo{nil, nil}, false},
		"later version":               {future, [2]*peers.NodeInfo{upgraded, pinnedAt(future)}, true},
		"later version, pinned":       {future, [2]*peers.NodeInfo{upgraded, pinnedAt(current)}, false},
		"later version, unresponsive": {future, [2]*peers.NodeInfo{upgraded, nil}, false},
	} {
		config := raft.Config{Voters: []raft.Peer{{ID: raft.PeerID{Node: 1}}}}
		var blockers []blocker
		for i, info := range test.others {
			id := raft.PeerID{Node: raft.NodeID(2 + i)}
			config.Voters = append(config.Voters, raft.Peer{ID: id})
			if err := checkMember(info, test.next); err != nil {
				blockers = append(blockers, blocker{id: id, reason: err})
			}
		}
		if got := mayRaise(config, test.next, blockers); got != test.want {
			t.Errorf("%s: mayRaise = %t with the blockers %v, want %t", name, got, blockers, test.want)
		}
	}
}

func TestIncompatibleMemberBlocksUntilItRespondsAgain(t *testing.T) {
	var config raft.Config
	for id := range raft.NodeID(3) {
		config.Voters = append(config.Voters, raft.Peer{ID: raft.PeerID{Node: id + 1}})
	}
	var earlier []blocker
	for i, poll := range []struct {
		info *peers.NodeInfo // of one voter, or nil if it is unresponsive
		want bool
	}{
		{&peers.NodeInfo{MaxSupportedVersion: locktable.MinVersion - 1}, false},
		{nil, false},
		{nil, false},
		{&peers.NodeInfo{MaxSupportedVersion: locktable.MinVersion}, true},
		{nil, true},
	} {
		var blockers []blocker
		if err := checkMember(poll.info, locktable.MinVersion); err != nil {
			blockers = []blocker{{id: config.Voters[0].ID, reason: err}}
		}
		blockers = keepIncompatible(earlier, blockers)
		if got := mayRaise(config, locktable.MinVersion, blockers); got != poll.want {
			t.Errorf("poll %d: mayRaise = %t, want %t", i, got, poll.want)
		}
		earlier = blockers
	}
}
