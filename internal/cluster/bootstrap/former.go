package bootstrap

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// invitePeriod is how long a restored node contacts a former member that has not joined it.
const invitePeriod = 30 * 24 * time.Hour

// saveFormerMembers records the other nodes of the cluster that a restored or recovered node
// replaces. Those nodes may not know this node's address, and would then create another cluster
// from their old settings. A node without seeds or a member list is meant to run alone.
//
// It must be called before the restored state is given its new configuration.
func (b *bootstrap) saveFormerMembers(self string) error {
	config := b.Finder.config
	if !config.HasPeers() {
		return b.nodeStore.SaveFormerMembers(nodestore.FormerMembers{})
	}
	// Keep the members from an earlier restore, or from an interrupted start, if they are readable.
	former, _ := b.nodeStore.LoadFormerMembers()
	if time.Now().After(former.Until) {
		former.Addresses = nil
	}
	for _, p := range b.State.Mark().Config.Peers() {
		former.Addresses = append(former.Addresses, p.Address)
	}
	for _, m := range config.Members {
		former.Addresses = append(former.Addresses, m.Raft)
	}
	slices.Sort(former.Addresses)
	former.Addresses = slices.DeleteFunc(slices.Compact(former.Addresses), func(a string) bool { return a == self })
	former.Until = time.Now().Add(invitePeriod)
	return b.nodeStore.SaveFormerMembers(former)
}

// startInvitations contacts the former members until stop is called. It covers the time in which a
// restored node waits to create its cluster, because empty nodes could create another one first.
func (b *bootstrap) startInvitations(ctx context.Context, p *raftPort) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	m := b.newMonitor(p)
	var wg sync.WaitGroup
	wg.Go(func() { m.inviteFormerMembers(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// inviteFormerMembers contacts each former member until it has joined this node's cluster. It
// returns when none is left or ctx is done.
func (m *Monitor) inviteFormerMembers(ctx context.Context) {
	store := m.participant.nodeStore
	former, err := store.LoadFormerMembers()
	if err != nil {
		m.log.Warn("cannot contact the members of the cluster that this one replaced", slog.Any("error", err))
	}
	ctx, cancel := context.WithDeadline(ctx, former.Until)
	defer cancel()
	addresses := slices.Clone(former.Addresses)
	finished := make(chan string, len(addresses))
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, address := range addresses {
		// Each has its own goroutine, so that an unreachable host does not delay the others.
		wg.Go(func() {
			defer m.setFormerConflict(address, nil)
			for !m.invite(ctx, address) {
				if !sleep.For(ctx, monitorInterval) {
					return
				}
			}
			finished <- address
		})
	}
	for range addresses {
		select {
		case address := <-finished:
			former.Addresses = slices.DeleteFunc(former.Addresses, func(a string) bool { return a == address })
			_ = store.SaveFormerMembers(former) // after an error, the next start checks the address again
		case <-ctx.Done():
			return
		}
	}
}

// invite sends an invitation to the node at address if that node is empty, and records a conflict
// if it leads another cluster. It reports whether the address needs no further invitations.
func (m *Monitor) invite(ctx context.Context, address string) (finished bool) {
	name, node := m.finder.config.ClusterName, probe(ctx, m.transport, address)
	var conflict error
	switch {
	case node.err != nil:
	case node.Status.Empty:
		ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
		defer cancel()
		_, _ = peers.Call(ctx, m.transport, address, peers.Request{Invite: name}) // repeated until the node joins
	case node.location == nil:
	case node.Cluster == m.cluster:
		finished = slices.Contains(node.location.Members, node.ID)
	case node.location.ClusterName != name:
		finished = true
	case node.location.Leader != "" || node.location.IsLeader:
		conflict = fmt.Errorf("former member %v runs in cluster %x, which has a leader", node, node.Cluster)
	}
	m.setFormerConflict(address, conflict)
	return finished
}

func (m *Monitor) setFormerConflict(address string, conflict error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.formerConflicts, address)
	if conflict != nil {
		m.formerConflicts[address] = conflict
	}
}

// formerConflict returns an error if a former member belongs to another cluster that has a leader.
func (m *Monitor) formerConflict() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.formerConflicts) == 0 {
		return nil
	}
	return m.formerConflicts[slices.Min(slices.Collect(maps.Keys(m.formerConflicts)))]
}
