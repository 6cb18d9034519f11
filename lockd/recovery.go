package lockd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/lockd/lockd/internal/cluster/recovery"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// RestoreOptions specify the node that starts a new cluster from a snapshot.
type RestoreOptions struct {
	// Snapshot is a file written by Server.SaveSnapshot, optionally compressed with gzip, or the
	// data directory of a stopped node.
	Snapshot string
	// From is an open snapshot file. If it is not nil, it is read instead of the path in Snapshot.
	// It may be a pipe. It is read once and is not closed.
	From *os.File
	// Name, ClusterName, DataDir and InitialCluster have the same meaning as in Config. Any node of
	// a cluster can be restored. InitialCluster is optional.
	Name, ClusterName string
	DataDir           string
	InitialCluster    []Member
	// Replace allows DataDir to contain the files of a stopped node with the same node name and
	// cluster name. Those files are archived; see [nodetypes.Restored.ArchiveDir]. Without
	// Replace, DataDir must be empty or not exist.
	Replace bool
	// TokenFloor is the highest token that any resource has seen. New tokens start above it. It is
	// required if the wall clock is inconsistent with the known tokens or file times.
	TokenFloor uint64
	// WaitFor is the duration of the embargo: the period after startup during which no locks are
	// granted, so that the holds of the old cluster expire first. It must cover the longest TTL of
	// any session, lease or key. NoWait disables the embargo.
	//
	// If neither is set, the cluster grants no locks until [Server.EndWait] is called, or until
	// every possible lease has expired: for DefaultWaitFor, or for the remaining embargo of the
	// snapshot or of the replaced node if that is longer.
	WaitFor time.Duration
	NoWait  bool
	Logger  *slog.Logger
	// Progress, if not nil, is called with the number of bytes read and the total size, which is 0
	// if unknown.
	Progress func(read, total int64)
	// Confirm, if not nil, is called after the snapshot has been verified and before the node's
	// files in DataDir are created or replaced. An error cancels the restore.
	Confirm func(Restored) error
}

func (o *RestoreOptions) convert() recovery.RestoreOptions {
	return recovery.RestoreOptions{
		Snapshot:       o.Snapshot,
		From:           o.From,
		Name:           o.Name,
		ClusterName:    o.ClusterName,
		DataDir:        o.DataDir,
		InitialCluster: storedMembers(o.InitialCluster),
		Replace:        o.Replace,
		TokenFloor:     o.TokenFloor,
		WaitFor:        o.WaitFor,
		NoWait:         o.NoWait,
		Logger:         o.Logger,
		Progress:       o.Progress,
		Confirm:        o.Confirm,
	}
}

// Restored is the result of [Restore].
//
// See [nodetypes.Restored] for the fields.
type Restored = nodetypes.Restored

// Restore creates the data directory of the first node of a new cluster from a snapshot. The new
// cluster keeps the snapshot's leases, but not its sessions or their locks. It issues higher tokens
// than the old cluster. By default, it grants no locks until [Server.EndWait] is called; see
// [RestoreOptions.WaitFor].
//
// Restore works offline, on one node. Start that node afterward with its usual configuration, and
// then the other nodes with empty directories. Do not restore the snapshot on every node: a node
// that is restored a second time could vote twice.
//
// Restore needs write access only to DataDir. After a crash, call it again; no node starts from a
// partly restored directory. If root calls Restore or [Recover], the new files get the owner of
// DataDir.
func Restore(ctx context.Context, o RestoreOptions) (_ Restored, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("lockd: restore: %w", err)
		}
	}()
	c := Config{
		Name:           o.Name,
		ClusterName:    o.ClusterName,
		DataDir:        o.DataDir,
		InitialCluster: o.InitialCluster,
		TokenFloor:     o.TokenFloor,
		Logger:         o.Logger,
	}
	if err := errors.Join(c.Validate(), recovery.ValidateWait(o.WaitFor)); err != nil {
		return Restored{}, err
	}
	c = c.withDefaults()
	o.Name = c.Name
	o.ClusterName = c.ClusterName
	o.InitialCluster = c.InitialCluster
	o.Logger = c.Logger
	return recovery.Restore(ctx, o.convert())
}

// RecoverOptions specify the surviving node from which [Recover] rebuilds a cluster that has
// permanently lost its quorum.
type RecoverOptions struct {
	// DataDir is the data directory of the surviving node with the highest
	// [nodetypes.Recovery.Rank]. The node must be stopped.
	DataDir string
	// Name and ClusterName, if not empty, must match the node in DataDir.
	Name, ClusterName string
	// TokenFloor, WaitFor and NoWait have the same meaning as in RestoreOptions.
	TokenFloor uint64
	WaitFor    time.Duration
	NoWait     bool
	Logger     *slog.Logger
	// Confirm, if not nil, is called before any change is made. If it returns an error, the
	// recovery is canceled.
	Confirm func(Recovery) error
}

func (o *RecoverOptions) convert() recovery.RecoverOptions {
	return recovery.RecoverOptions{
		DataDir:     o.DataDir,
		Name:        o.Name,
		ClusterName: o.ClusterName,
		TokenFloor:  o.TokenFloor,
		WaitFor:     o.WaitFor,
		NoWait:      o.NoWait,
		Logger:      o.Logger,
		Confirm:     o.Confirm,
	}
}

// Recovery is the result of [Recover]. It describes the surviving node's data and the new cluster.
//
// See [nodetypes.Recovery] for the fields and methods.
type Recovery = nodetypes.Recovery

var (
	// ErrNoRecovery is wrapped by the error of [Recover] if the data directory cannot be recovered
	// or does not need to be.
	ErrNoRecovery = recovery.ErrNoRecovery
	// ErrInterrupted is wrapped by the error of [Server.Run] if a restore or recovery of the data
	// directory was interrupted.
	ErrInterrupted = recovery.ErrInterrupted
)

// Recover turns the data directory of one surviving node into the first node of a new cluster,
// after the old cluster has permanently lost its majority. The new state includes every entry in
// the node's log, committed or not; entries that only other nodes had are lost. As after [Restore],
// leases and values are kept, all sessions and their locks end, and tokens continue above the old
// ones. By default, the new cluster grants no locks until [Server.EndWait] is called.
//
// Start the node with its usual configuration, and then the other nodes with empty directories. The
// new cluster has its own ID, so it admits no node that still has old data.
//
// Recover needs write access only to DataDir, memory for the whole state, and disk space for a copy
// of it. The old files are kept; see [nodetypes.Recovery.Before]. If Recover crashes, either the
// old data is still intact, or the directory is unusable until another call completes the recovery.
func Recover(ctx context.Context, o RecoverOptions) (Recovery, error) {
	result, err := recovery.Recover(ctx, o.convert())
	if err != nil {
		err = fmt.Errorf("lockd: recover: %w", err)
	}
	return result, err
}

// SnapshotInfo describes the contents of a snapshot.
//
// See [nodetypes.SnapshotInfo] for the fields.
type SnapshotInfo = nodetypes.SnapshotInfo

// Inspect verifies a whole snapshot and describes it. It needs memory for the whole state. Path may
// also be the data directory of a stopped node, which is read through a temporary copy.
func Inspect(path string) (SnapshotInfo, error) { return recovery.Inspect(path) }

// InspectFrom is like [Inspect], but reads from an open file or a pipe.
func InspectFrom(f *os.File) (SnapshotInfo, error) { return recovery.InspectFrom(f) }
