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

// announceEvery is how often a node announces a new address.
const announceEvery = time.Second

// addressChanges are the new addresses of nodes. The leader cannot reach such a node, as it connects to the address in the configuration;
// the node finds the leader. The leader changes the configuration, as long as a majority still has its old addresses: the voters stay the
// same.
type addressChanges struct {
	mu sync.Mutex // guards to
	to map[raft.PeerID]string
}

// note records the address that a peer of the configuration announces.
func (m *addressChanges) note(c raft.Config, id raft.PeerID, address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.to == nil {
		m.to = map[raft.PeerID]string{}
	}
	m.to[id] = address
	for id := range m.to {
		if !c.Contains(id) {
			delete(m.to, id)
		}
	}
}

// next returns a peer whose address differs from the configuration, and forgets it: the peer goes on announcing it.
func (m *addressChanges) next(c raft.Config) (raft.Peer, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range c.Peers() {
		address, ok := m.to[p.ID]
		delete(m.to, p.ID)
		if ok && address != p.Address {
			return raft.Peer{ID: p.ID, Address: address}, true
		}
	}
	return raft.Peer{}, false
}

// receiveAddress takes the announcement of another node, if this node leads.
func (n *Node) receiveAddress(ctx context.Context, from tcp.Asker, address string) error {
	if from.Cluster != n.Cluster || !isAddress(address) {
		return errors.New("this is no address of a node of the cluster")
	}
	s, _, err := n.Raft.Status(ctx)
	switch {
	case err != nil:
		return err
	case s.Role != raft.Leader:
		return errors.New("this node does not lead")
	}
	n.addressChanges.note(s.Config, from.ID, address)
	return nil
}

func isAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	return err == nil && port != "" && len(text) <= raft.MaxAddressBytes
}

// AnnounceAddress announces this node's address as long as the configuration has another one.
func (n *Node) AnnounceAddress(ctx context.Context) error {
	tick := time.NewTicker(announceEvery)
	defer tick.Stop()
	said := false
	for {
		s, _, err := n.Raft.Status(ctx)
		is := slices.IndexFunc(s.Config.Peers(), func(p raft.Peer) bool { return p.ID == n.Self && p.Address != n.Address })
		if err == nil && is >= 0 {
			if !said {
				n.Logger.Info("this node has another address than before, and tells the others", slog.String("before", s.Config.Peers()[is].Address),
					slog.String("now", n.Address))
			}
			said = true
			n.sendAddress(ctx, s)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// sendAddress sends the address to all nodes, as only the leader knows for certain that it leads. The others refuse it.
func (n *Node) sendAddress(ctx context.Context, s raft.Status) {
	if s.Role == raft.Leader {
		n.addressChanges.note(s.Config, n.Self, n.Address)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.AskTime)
	defer cancel()
	var saying sync.WaitGroup
	for _, p := range s.Config.Peers() {
		if p.ID != n.Self {
			saying.Go(func() { _, _ = peers.Ask(ctx, n.Transport, p.Address, peers.Question{Moved: n.Address}) })
		}
	}
	saying.Wait()
}

// changeAddress changes the address of a node in the configuration, after the node has proved its identity at the new one. It reports
// whether there was such a node.
func (w *autopilot) changeAddress(ctx context.Context, s raft.Status) (bool, error) {
	p, ok := w.n.addressChanges.next(s.Config)
	if !ok {
		return false, nil
	}
	if p.ID != s.ID {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		by, err := w.n.Transport.Probe(ctx, p.Address)
		if err != nil || by.ID != p.ID || by.Cluster != w.n.Cluster {
			w.n.Logger.Warn("a node announces a new address, and another one answers there", slog.String("node", w.n.Directory.Name(p.ID)),
				slog.String("raft", p.Address), slog.Any("error", err))
			return false, nil
		}
	}
	next := raft.Config{Voters: readdressed(s.Config.Voters, p), Learners: readdressed(s.Config.Learners, p)}
	if _, err := w.n.Raft.Reconfigure(ctx, s.Config.Index, next); err != nil {
		return true, err
	}
	w.n.Logger.Info("the address of a node was changed", slog.String("node", w.n.Directory.Name(p.ID)), slog.String("raft", p.Address))
	return true, nil
}

func readdressed(list []raft.Peer, to raft.Peer) []raft.Peer {
	list = slices.Clone(list)
	for i := range list {
		if list[i].ID == to.ID {
			list[i].Address = to.Address
		}
	}
	return list
}
