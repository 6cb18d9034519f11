package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

// listenPeriod is how long a node listens on its Raft port before it may create a cluster. A
// cluster that expects a member at this address dials it at least once per second, so the node
// detects such a cluster within the period.
const listenPeriod = 1500 * time.Millisecond

// errListening is the reason for waiting during listenPeriod.
var errListening = errors.New("checking for an existing cluster")

// ErrRestoreBlocked is wrapped by the error that prevents a restored node from creating its
// cluster.
var ErrRestoreBlocked = errors.New("only one node may be restored, and the others must be empty")

// survey probes the other nodes.
func (b *bootstrap) survey(ctx context.Context, p *raftPort) survey {
	// Decide whether the survey is complete before probing. By then, every seed must have been
	// tried, and every node that expects a member at this address must have had time to connect.
	complete := (b.gossip == nil && !b.Finder.config.HasPeers() && netaddr.IsLoopback(netaddr.Host(p.advertise))) ||
		(time.Since(b.openedAt) >= listenPeriod && (b.gossip == nil || b.gossip.SeedsTried()))
	s := b.Finder.survey(ctx, p.transport, b.identity.Peer())
	s.complete = complete
	return s
}

// checkCanCreate returns nil if the survey and gossip allow this node to create a cluster.
func (b *bootstrap) checkCanCreate(s survey) error {
	err := s.checkNoCluster()
	if err == nil && b.gossip != nil && b.identity.Restored != nil {
		err = checkNoLiveMember(b.gossip.Members())
	}
	switch {
	case errors.Is(err, errOtherCluster) && b.identity.Restored != nil:
		return fmt.Errorf("%w; %w: if this restore replaces that cluster, stop its nodes and empty their data "+
			"directories; for a rehearsal, restore with another --cluster-name", err, ErrRestoreBlocked)
	case err != nil:
		return err
	case !s.complete:
		return errListening
	case b.gossip != nil && b.identity.Restored == nil:
		return checkNoCluster(b.gossip.Members())
	}
	return nil
}

// checkNoLiveMember returns an error if gossip reports a running member of a cluster, even one
// whose Raft port is unreachable. Dead members do not count, because a restore replaces them.
func checkNoLiveMember(members []membership.Member) error {
	for _, m := range members {
		if m.Status == membership.Alive && m.Cluster != (membership.ClusterID{}) {
			return fmt.Errorf("%w: %s at %s belongs to cluster %s", errOtherCluster, m.Name, m.Address, m.Cluster)
		}
	}
	return nil
}

// waitToCreate blocks until a node that starts alone may create its cluster.
//
// If another cluster exists, a restored node waits until that cluster has stopped. A node with
// neither an initial cluster list nor seeds returns an error, because it has probably lost its disk
// or its configuration. If its directory was emptied, or with Options.WaitsForInit, it also waits
// for an operator's request.
func (b *bootstrap) waitToCreate(ctx context.Context, p *raftPort) error {
	return b.poll(ctx, func() (waitErr, fatalErr error) {
		waitErr = b.checkCanCreate(b.survey(ctx, p))
		switch {
		case errors.Is(waitErr, ErrRestoreBlocked):
			b.completeInit(waitErr)
		case b.identity.Restored != nil:
		case errors.Is(waitErr, errOtherCluster):
			return nil, b.Participant.requireJoin(waitErr)
		case waitErr == nil:
			if conflict := b.Finder.findConflict(ctx, p.transport, b.identity.Peer(),
				b.identity.Cluster()); conflict != nil {
				return nil, b.Participant.requireJoin(conflict)
			}
			if b.whyNoCreation != nil && b.pendingInit == nil {
				return b.errNoCluster(), nil
			}
		}
		return waitErr, nil
	})
}

// joinListedOnce is like discoverOnce, for a node that has an initial cluster list but must not
// create a cluster from it.
func (b *bootstrap) joinListedOnce(ctx context.Context, p *raftPort, voters *[]raft.Peer) (waitErr, fatalErr error) {
	s := b.survey(ctx, p)
	if len(s.members) > 0 {
		b.completeInit(errClusterExists(s.members[0].detail.Name))
		return b.joinLeader(ctx, p, s)
	}
	if plan := b.Participant.preparedPlan(); plan != nil {
		b.completeInit(errPrepared(plan))
		return b.checkCoordinator(ctx, p, plan)
	}
	if b.pendingInit == nil {
		return b.errNoCluster(), nil
	}
	if err := b.checkCanCreate(s); err != nil {
		return b.refuseInit(err), nil
	}
	// As with gossip, the other waiting nodes must agree, so that two requests create one cluster.
	var participants []raft.Peer
	for _, address := range slices.Sorted(maps.Keys(s.byAddress)) {
		if node := s.byAddress[address]; node.err == nil && node.Status.Empty && node.detail.Joins {
			participants = append(participants, raft.Peer{ID: node.ID, Address: address})
		}
	}
	return b.createOnRequest(ctx, p, participants, voters)
}

// joinLeader joins the cluster whose leader the survey found, by adopting its cluster ID.
//
// A cluster without a leader is not joined. It cannot admit the node, and it may be about to be
// replaced by a restored cluster.
func (b *bootstrap) joinLeader(ctx context.Context, p *raftPort, s survey) (waitErr, fatalErr error) {
	leaders := s.leaders()
	switch len(leaders) {
	case 0:
		return fmt.Errorf("%v belongs to cluster %x, which cannot admit this node now: start a majority of "+
			"its voters, or recover it", s.members[0], s.members[0].Cluster), nil
	case 1:
	default:
		return fmt.Errorf("found nodes of %d different clusters (%x, %x): stop one, or give each cluster its own name",
			len(leaders), leaders[0].Cluster, leaders[1].Cluster), nil
	}
	leader := leaders[0]
	if err := b.checkVersion(leader.Cluster, leader.info); err != nil {
		return err, nil
	}
	if err := b.Finder.joinEncryptedGossip(ctx, leader); err != nil {
		return err, nil
	}
	b.Finder.setLeader(leader.address)
	if b.State.AppliedIndex() != 0 {
		return nil, fmt.Errorf("cannot join cluster %x: the data directory contains the state of another one; "+
			"move it aside", leader.Cluster)
	}
	return b.adoptCluster(ctx, p, leader.Cluster, leader.detail.Name)
}

// joinEncryptedGossip joins the leader's gossip pool if the leader admits only nodes that have its
// gossip key.
func (f *Finder) joinEncryptedGossip(ctx context.Context, leader probeResult) error {
	if !leader.location.Encrypted {
		return nil
	}
	if f.gossip == nil {
		return fmt.Errorf("the leader, %v, admits only nodes that have its gossip key: "+
			"set --join and --gossip-key-file", leader)
	}
	if f.isAliveInGossip(leader.ID) {
		return nil
	}
	if err := leader.location.JoinGossip(ctx, f.gossip); err != nil {
		return fmt.Errorf("the leader, %v, admits only nodes that have its gossip key: %w", leader, err)
	}
	return nil
}

// checkVersion returns an error if this build does not support the cluster version in info, which
// may be nil.
func (b *bootstrap) checkVersion(cluster [16]byte, info *peers.NodeInfo) error {
	switch {
	case info == nil:
	case info.ClusterVersion > locktable.MaxVersion:
		return fmt.Errorf("cluster %x has version %d, but this build (%s) supports versions up to %d: "+
			"run the same release as the other nodes", cluster, info.ClusterVersion, b.Build, locktable.MaxVersion)
	case info.ClusterVersion < locktable.MinVersion:
		if err := info.CheckVersion(locktable.MinVersion); err != nil {
			return peers.NewUpgradeError(err.Error())
		}
	}
	return nil
}

// adoptCluster stores the ID of a cluster that was found via the named node, and restarts the
// transport with that ID. The node becomes a member only when the leader admits it.
func (b *bootstrap) adoptCluster(
	ctx context.Context,
	p *raftPort,
	cluster nodestore.ClusterID,
	via string,
) (waitErr, fatalErr error) {
	if err := b.Participant.join(cluster); err != nil {
		if plan := b.Participant.preparedPlan(); plan != nil { // The prepared bootstrap may have been aborted.
			waitErr, fatalErr = b.checkCoordinator(ctx, p, plan)
		}
		return errors.Join(err, waitErr), fatalErr
	}
	b.Logger.Info("found the cluster", slog.String("cluster", cluster.String()), slog.String("by", via))
	return nil, b.restartTransport(p)
}
