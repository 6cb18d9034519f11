package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// announceInterval is the time between announcements of a changed address.
	announceInterval = time.Second
	// searchInterval is how long a node is without a leader before it searches for members that
	// have moved, and the time between searches. An ordinary election takes less time.
	searchInterval = 3 * time.Second
)

// addressChanges records the new Raft addresses that members have announced.
//
// A member that has moved contacts the leader, and the leader updates the configuration without
// changing the set of voters. If a majority has moved, findMovedMembers first enables an
// election.
type addressChanges struct {
	mu      sync.Mutex // guards pending
	pending map[raft.PeerID]string
}

// record stores the address that a peer has announced. It discards the entries of peers that are
// not in the configuration.
func (a *addressChanges) record(c raft.Config, id raft.PeerID, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		a.pending = map[raft.PeerID]string{}
	}
	a.pending[id] = address
	for id := range a.pending {
		if !c.Contains(id) {
			delete(a.pending, id)
		}
	}
}

// next removes and returns a pending address that differs from the one in the configuration. If the
// caller fails to apply it, the peer's next announcement records it again.
func (a *addressChanges) next(c raft.Config) (raft.Peer, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range c.Peers() {
		address, ok := a.pending[p.ID]
		delete(a.pending, p.ID)
		if ok && address != p.Address {
			return raft.Peer{ID: p.ID, Address: address}, true
		}
	}
	return raft.Peer{}, false
}

// receiveAddress handles an address announcement. It fails unless this node is the leader.
func (n *Node) receiveAddress(ctx context.Context, from tcp.Caller, address string) error {
	if from.Cluster != n.Cluster || !isValidAddress(address) {
		return errors.New("address announcement is malformed or comes from another cluster")
	}
	s, _, err := n.Raft.Status(ctx)
	switch {
	case err != nil:
		return err
	case s.Role != raft.Leader:
		return errors.New("this node is not the leader")
	}
	n.addressChanges.record(s.Config, from.ID, address)
	return nil
}

func isValidAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	return err == nil && port != "" && len(text) <= raft.MaxAddressBytes
}

// announceAddress runs until ctx is done. It announces this node's Raft address whenever the
// configuration contains a different one. The only member of a cluster does so only if it
// expectsPeers.
func (n *Node) announceAddress(ctx context.Context, expectsPeers bool) {
	isOutdated := func(s State) bool {
		return n.outdatedAddress(s.Members) != "" && (expectsPeers || len(s.Members.Peers()) > 1)
	}
	logged := false
	n.State.whenever(ctx, isOutdated, func() {
		s, next := n.State.Current(), time.Now().Add(announceInterval)
		if !isOutdated(s) {
			return
		}
		if !logged {
			n.Logger.Info("Raft address changed; announcing it to the cluster",
				slog.String("before", n.outdatedAddress(s.Members)), slog.String("now", n.Address))
		}
		logged = true
		n.sendAddress(ctx, s)
		sleep.For(ctx, time.Until(next))
	})
}

// sendAddress sends this node's address to all members, because this node may not know the current
// leader. Followers reject the announcement.
func (n *Node) sendAddress(ctx context.Context, s State) {
	if s.IsLeader() {
		n.addressChanges.record(s.Members, n.Self, n.Address)
		return
	}
	recipients := slices.DeleteFunc(s.Members.Peers(), func(p raft.Peer) bool { return p.ID == n.Self })
	n.sendAddressTo(ctx, n.atCurrentAddresses(recipients))
}

// atCurrentAddresses returns a copy of members in which each connected peer has the address of its
// connection, which may be newer than the configuration.
func (n *Node) atCurrentAddresses(members []raft.Peer) []raft.Peer {
	members = slices.Clone(members)
	for i, p := range members {
		if address, connected := n.Transport.PeerAddress(p.ID); connected {
			members[i].Address = address
		}
	}
	return members
}

func (n *Node) sendAddressTo(ctx context.Context, recipients []raft.Peer) {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, p := range recipients {
		wg.Go(func() { _, _ = peers.Call(ctx, n.Transport, p.Address, peers.Request{NewAddress: n.Address}) })
	}
	wg.Wait()
}

// findMovedMembers runs until ctx is done. While this node has no leader, it calls search, which
// returns the nodes of this cluster that it found, and suggests their addresses to the transport.
// The configuration stays unchanged, and the transport verifies the identity of each peer, so the
// results cannot affect safety.
func (n *Node) findMovedMembers(
	ctx context.Context,
	search func(ctx context.Context, members []raft.Peer) []raft.Peer,
) {
	n.State.whenever(ctx, State.isLeaderless, func() {
		if !n.State.lasts(ctx, searchInterval, State.isLeaderless) {
			return
		}
		members := n.State.Current().Members
		if !members.Contains(n.Self) {
			return
		}
		var unlisted []raft.Peer
		for _, p := range search(ctx, members.Peers()) {
			n.Transport.SuggestAddress(p.ID, p.Address)
			if !members.Contains(p.ID) {
				unlisted = append(unlisted, p)
			}
		}
		// The leader may have joined while this node was down. announceAddress does not reach it.
		if n.outdatedAddress(members) != "" {
			n.sendAddressTo(ctx, unlisted)
		}
	})
}

// outdatedAddress returns this node's address in c, or "" unless that differs from the current one.
func (n *Node) outdatedAddress(c raft.Config) string {
	if address, _ := addressOf(c, n.Self); address != n.Address {
		return address
	}
	return ""
}

// changeAddress applies one pending address change after verifying the node's identity at the new
// address. It reports whether it attempted a configuration change.
func (a *autopilot) changeAddress(ctx context.Context, s raft.Status) (bool, error) {
	p, ok := a.n.addressChanges.next(s.Config)
	if !ok {
		return false, nil
	}
	if p.ID != s.ID {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		remote, err := a.n.Transport.Probe(ctx, p.Address)
		if err != nil || remote.ID != p.ID || remote.Cluster != a.n.Cluster {
			a.n.Logger.Warn("cannot verify a node at its announced address",
				slog.String("node", a.n.Directory.Name(p.ID)), slog.String("raft", p.Address), slog.Any("error", err))
			return false, nil
		}
	}
	next := raft.Config{Voters: withAddress(s.Config.Voters, p), Learners: withAddress(s.Config.Learners, p)}
	if _, err := a.n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return true, err
	}
	a.n.Logger.Info("updated the address of a member",
		slog.String("node", a.n.Directory.Name(p.ID)), slog.String("raft", p.Address))
	return true, nil
}

func withAddress(list []raft.Peer, updated raft.Peer) []raft.Peer {
	list = slices.Clone(list)
	for i := range list {
		if list[i].ID == updated.ID {
			list[i].Address = updated.Address
		}
	}
	return list
}
