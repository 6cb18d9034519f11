package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
)

const (
	buildsMaxAge  = 10 * time.Second // minimum time between two polls for Builds
	buildsTimeout = time.Second      // maximum duration of a poll for Builds
	pollTimeout   = 2 * time.Second  // maximum duration of any poll of the members
)

// buildCache holds the result of the latest poll of the members' lockd versions.
type buildCache struct {
	mu       sync.Mutex // guards the fields below
	polledAt time.Time
	builds   map[string]string // replaced, never modified
}

// Builds returns the lockd version of each responsive member, by member ID. It needs neither gossip
// nor a leader. If the cached result is older than ten seconds, Builds polls the members, which
// takes up to a second. The caller must not modify the result.
func (n *Node) Builds(ctx context.Context) map[string]string {
	c := &n.builds
	c.mu.Lock()
	builds, isFresh := c.builds, time.Since(c.polledAt) < buildsMaxAge
	if !isFresh {
		c.polledAt = time.Now() // concurrent callers use the previous result
	}
	c.mu.Unlock()
	if isFresh {
		return builds
	}
	// Other callers share the result, so the poll continues if this caller cancels.
	polled, err := n.PollBuilds(context.WithoutCancel(ctx))
	if err != nil {
		return builds
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.builds = polled
	return polled
}

// PollBuilds is like [Node.Builds], but always polls the members and does not use the cache.
func (n *Node) PollBuilds(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, buildsTimeout)
	defer cancel()
	s, _, err := n.Raft.Status(ctx)
	if err != nil {
		return nil, err
	}
	builds := make(map[string]string)
	for id, info := range n.pollMembers(ctx, s.Config.Peers()) {
		builds[id.String()] = info.Version
	}
	return builds, nil
}

// pollMembers queries the given nodes concurrently. The result omits those that do not respond.
func (n *Node) pollMembers(ctx context.Context, members []raft.Peer) map[raft.PeerID]*peers.NodeInfo {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	infos := make([]*peers.NodeInfo, len(members))
	var wg sync.WaitGroup
	for i, p := range members {
		wg.Go(func() { infos[i] = n.memberInfo(ctx, p) })
	}
	wg.Wait()
	byID := make(map[raft.PeerID]*peers.NodeInfo)
	for i, info := range infos {
		if info != nil {
			byID[members[i].ID] = info
		}
	}
	return byID
}

// memberInfo returns the versions of member p. It returns nil if the member does not respond, or if
// another node has taken over its address.
func (n *Node) memberInfo(ctx context.Context, p raft.Peer) *peers.NodeInfo {
	if p.ID == n.Self {
		return n.NodeInfo()
	}
	resp, err := peers.Call(ctx, n.Transport, p.Address, peers.Request{Info: true})
	// A build that reports no ID still counts as responding, so that it blocks an upgrade.
	if err != nil || resp.Info == nil || (!resp.Info.Peer.IsZero() && resp.Info.Peer != p.ID) {
		return nil
	}
	return resp.Info
}
