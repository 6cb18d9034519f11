package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/membership"
)

// listenTime is how long a node listens on its Raft port before it may create a cluster. A cluster
// that expects a member at the address redials it at least once per second.
const listenTime = 1500 * time.Millisecond

// errListening is the reason to wait during listenTime.
var errListening = errors.New("checking for an existing cluster")

// ErrRestoreBlocked is wrapped by the reason why a restored node does not create its cluster.
var ErrRestoreBlocked = errors.New("only one node may be restored, and the others must be empty")

// survey probes the other nodes.
func (f *bootstrap) survey(ctx context.Context, p *port) survey {
	// Readiness is determined first, so that a ready survey includes every caller and seed.
	complete := f.gossip == nil && isLoopback(p.advertise) ||
		time.Since(f.opened) >= listenTime && (f.gossip == nil || f.gossip.Asked())
	s := f.Finder.survey(ctx, p.transport, f.id.Peer())
	s.complete = complete
	return s
}

// isLoopback reports whether only this machine can reach address.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// checkVacant returns nil if this node may create a cluster, according to the latest survey.
func (f *bootstrap) checkVacant(s survey) error {
	err := s.checkVacant()
	if err == nil && f.gossip != nil && f.id.Restored != nil {
		err = checkNoLiveMember(f.gossip.Members())
	}
	switch {
	case errors.Is(err, errOtherCluster) && f.id.Restored != nil:
		return fmt.Errorf("%w; %w: stop that node and move its data directory aside", err, ErrRestoreBlocked)
	case err != nil:
		return err
	case !s.complete:
		return errListening
	case f.gossip != nil && f.id.Restored == nil:
		return checkNoCluster(f.gossip.Members())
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

// awaitVacancy returns when a node that starts alone may create its cluster.
//
// A restored node waits until the other cluster has stopped. A node with neither a list nor seeds
// fails, because it has probably lost its disk or its configuration.
func (f *bootstrap) awaitVacancy(ctx context.Context, p *port) error {
	return f.ask(ctx, func() (wait, fatal error) {
		wait = f.checkVacant(f.survey(ctx, p))
		switch {
		case errors.Is(wait, ErrRestoreBlocked):
			f.answerRequest(wait)
		case f.id.Restored != nil:
		case errors.Is(wait, errOtherCluster):
			return nil, f.Participant.requireJoin(wait)
		case wait == nil:
			if conflict := f.Finder.findConflict(ctx, p.transport, f.id.Peer(), f.id.Cluster()); conflict != nil {
				return nil, f.Participant.requireJoin(conflict)
			}
		}
		return wait, nil
	})
}

// awaitCluster joins a running cluster, for a listed node that must not create one.
func (f *bootstrap) awaitCluster(ctx context.Context, p *port) error {
	return f.ask(ctx, func() (wait, fatal error) {
		if s := f.survey(ctx, p); len(s.members) > 0 {
			return f.joinLeader(ctx, p, s)
		}
		return errors.New("no running cluster was found, and this data directory can only join one: " +
			"to create a cluster from the list, stop the node and empty the directory"), nil
	})
}

// joinLeader binds this node to the surveyed cluster that has a leader.
//
// A cluster without a leader is not joined. It cannot admit the node, and it may be about to be
// replaced by a restored cluster.
func (f *bootstrap) joinLeader(ctx context.Context, p *port, s survey) (wait, fatal error) {
	leaders := s.leaders()
	switch len(leaders) {
	case 0:
		return fmt.Errorf("%v belongs to cluster %x, which cannot admit this node now: start a majority of "+
			"its voters, or recover it. A leader of release 0.2.0 or earlier admits nodes only via gossip",
			s.members[0], s.members[0].Cluster), nil
	case 1:
	default:
		return fmt.Errorf("nodes of %d clusters are in reach (%x, %x): stop one, or give each cluster its own name",
			len(leaders), leaders[0].Cluster, leaders[1].Cluster), nil
	}
	leader := leaders[0]
	if err := f.checkVersion(leader.Cluster, leader.clock); err != nil {
		return err, nil
	}
	if err := f.Finder.meet(ctx, leader); err != nil {
		return err, nil
	}
	f.Finder.setLeader(leader.address)
	if f.State.AppliedIndex() != 0 {
		return nil, fmt.Errorf("cannot join cluster %x: the data directory contains the state of another one; "+
			"move it aside", leader.Cluster)
	}
	return f.bind(ctx, p, leader.Cluster, leader.detail.Name)
}

// meet joins the gossip of a leader that requires its gossip key.
func (f *Finder) meet(ctx context.Context, leader sighting) error {
	if !leader.location.Encrypted {
		return nil
	}
	if f.gossip == nil {
		return fmt.Errorf("the leader, %v, admits only nodes that have its gossip key: "+
			"set --join and --gossip-key-file", leader)
	}
	for _, m := range f.gossip.Members() {
		if m.Status == membership.Alive && peers.IDOf(m.Peer) == leader.ID {
			return nil
		}
	}
	if err := leader.location.JoinGossip(ctx, f.gossip); err != nil {
		return fmt.Errorf("the leader, %v, admits only nodes that have its gossip key: %w", leader, err)
	}
	return nil
}

// checkVersion returns an error if this build cannot apply the log of a cluster. r may be nil.
func (f *bootstrap) checkVersion(cluster [16]byte, r *peers.Reading) error {
	if r == nil || r.Cluster <= locktable.VersionMax {
		return nil
	}
	return fmt.Errorf("the cluster %x has version %d, and this build, %s, applies versions up to %d: "+
		"start this node with the release that the others run", cluster, r.Cluster, f.Build, locktable.VersionMax)
}

// bind makes this node a prospective member of a cluster that was found via the named node.
func (f *bootstrap) bind(ctx context.Context, p *port, cluster nodestore.ClusterID, via string) (wait, fatal error) {
	if err := f.Participant.join(cluster); err != nil {
		if plan := f.Participant.prepared(); plan != nil { // The prepared bootstrap may have been aborted.
			wait, fatal = f.awaitCoordinator(ctx, p, plan)
		}
		return errors.Join(err, wait), fatal
	}
	f.Logger.Info("found the cluster", slog.String("cluster", cluster.String()), slog.String("by", via))
	return nil, f.reopen(ctx, p)
}
