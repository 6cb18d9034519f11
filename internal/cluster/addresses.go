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
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// announceInterval is the time between announcements of a changed address.
const announceInterval = time.Second

// addressChanges records the new Raft addresses that members have announced.
//
// The leader dials the address in the configuration, so it cannot reach a member that has moved.
// The member contacts the leader instead, and the leader updates the configuration without changing
// the set of voters. This works as long as a majority of the voters keep their old addresses.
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

// AnnounceAddress runs until ctx is done. It announces this node's Raft address whenever the
// configuration contains a different one.
func (n *Node) AnnounceAddress(ctx context.Context) error {
	ticker := time.NewTicker(announceInterval)
	defer ticker.Stop()
	logged := false
	for {
		s, _, err := n.Raft.Status(ctx)
		isOutdated := func(p raft.Peer) bool { return p.ID == n.Self && p.Address != n.Address }
		i := slices.IndexFunc(s.Config.Peers(), isOutdated)
		if err == nil && i >= 0 {
			if !logged {
				n.Logger.Info("Raft address changed; announcing it to the cluster",
					slog.String("before", s.Config.Peers()[i].Address), slog.String("now", n.Address))
			}
			logged = true
			n.sendAddress(ctx, s)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// sendAddress sends this node's address to all members, because this node may not know the current
// leader. Followers reject the announcement.
func (n *Node) sendAddress(ctx context.Context, s raft.Status) {
	if s.Role == raft.Leader {
		n.addressChanges.record(s.Config, n.Self, n.Address)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, p := range s.Config.Peers() {
		if p.ID != n.Self {
			wg.Go(func() { _, _ = peers.Call(ctx, n.Transport, p.Address, peers.Request{NewAddress: n.Address}) })
		}
	}
	wg.Wait()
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
