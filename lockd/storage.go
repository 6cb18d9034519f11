package lockd

import (
	"cmp"
	"errors"
	"log/slog"

	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/cluster/recovery"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/raft"
)

// storage is the node's stored data: its identity, its replica of the lock table and its history.
type storage struct {
	nodeStore   nodestore.Store
	id          nodestore.Identity // the cluster fields are set by join
	peerID      raft.PeerID        // equal to id.Peer()
	checkpoints checkpoint.Store
	state       *replica.Replica
	budget      *budget.State
	history     *historystore.Store // nil if the durable history is turned off
}

// open loads the stored data, and opens the replica with opts. The caller must call close even
// after an error.
func (s *storage) open(c *Config, opts replica.Options) (err error) {
	if s.nodeStore, err = openNodeStore(c); err != nil {
		return err
	}
	if s.id, err = nodestore.LoadOrCreateIdentity(s.nodeStore, c.identityConfig()); err != nil {
		return err
	}
	s.peerID = s.id.Peer()
	// id.Joins can be set even without Config.Join: other nodes will join a recovered node. Such a
	// node must have dialable addresses too.
	if s.id.Joins && len(c.InitialCluster) == 0 {
		err := errors.Join(checkAdvertised("AdvertiseRaft", c.AdvertiseRaft, c.ListenRaft),
			checkAdvertised("AdvertiseClient", c.AdvertiseClient, c.ListenClient))
		if err != nil {
			return err
		}
	}
	s.history = c.openHistory(s.id.Restored)
	if s.checkpoints, err = s.nodeStore.OpenCheckpoint(s.id, opts.Logger); err != nil {
		return err
	}
	opts.Store, opts.BackupBytes = s.checkpoints, c.volumeLimits().LogPerBackup
	if s.state, err = replica.Open(opts); err != nil {
		return err
	}
	if s.id.Retired != "" { // checked now, because the advice depends on the stored membership
		return &retiredError{s.id.Retired}
	}
	if err := s.id.CheckMembers(c.identityConfig(), s.memberCount()); err != nil {
		return err
	}
	s.budget = budget.NewState(c.maxState(), s.state.View)
	return nil
}

func openNodeStore(c *Config) (nodestore.Store, error) {
	if c.Memory {
		return cmp.Or(c.Disk, &MemoryDisk{}).store.Open()
	}
	if err := recovery.CheckInterrupted(c.DataDir); err != nil {
		return nil, err
	}
	dir, err := nodestore.OpenDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	// Check again now that the directory is locked, because a concurrent restore or recovery may
	// have been interrupted since the first check.
	if err := recovery.CheckInterrupted(c.DataDir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	if err := recovery.DiscardStaged(c.DataDir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	if err := nodestore.CheckOwners(c.DataDir); err != nil { // a node can run without its history, for example
		c.Logger.Warn("data directory has files with the wrong owner", slog.Any("error", err))
	}
	if dir.InsecurePerm != 0 {
		c.Logger.Warn("data directory is owned by another user and is accessible to other users",
			slog.String("path", dir.Path), slog.String("mode", dir.InsecurePerm.String()))
	}
	return dir, nil
}

func (s *storage) close() (err error) {
	if s.history != nil {
		s.history.Close()
	}
	if s.checkpoints != nil {
		err = s.checkpoints.Close()
	}
	if s.nodeStore != nil {
		err = errors.Join(err, s.nodeStore.Close())
	}
	return err
}

// memberCount returns the number of members in the stored state, or 0 if that is not open.
func (s *storage) memberCount() int {
	if s.state == nil {
		return 0
	}
	return len(s.state.Mark().Config.Peers())
}

// clusterVersion returns the applied cluster version.
func (s *storage) clusterVersion() (version uint64) {
	s.state.View(func(t *locktable.Table) { version = t.Version() })
	return version
}

// clusterIDs returns the cluster ID and incarnation, which clients compare when they reconnect.
func (s *storage) clusterIDs() (cluster, incarnation [16]byte) {
	s.state.View(func(t *locktable.Table) { incarnation, _ = t.Incarnation() })
	return s.id.Cluster(), incarnation
}
