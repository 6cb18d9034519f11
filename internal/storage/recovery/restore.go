package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// RestoreOptions specify the node that starts a new cluster from a snapshot.
type RestoreOptions struct {
	// Snapshot is a file written by Server.SaveSnapshot, optionally compressed with gzip, or the data
	// directory of a stopped node.
	Snapshot string
	From     *os.File // replaces Snapshot if not nil; may be a pipe, is read once and is not closed
	// Name, ClusterName and DataDir are those of the node's Config. Any node of a cluster can be
	// restored. InitialCluster is optional.
	Name, ClusterName string
	DataDir           string
	InitialCluster    []nodestore.Member
	// Replace allows DataDir to contain a stopped node with the same names. Its files are kept; see
	// Restored.Before. Without Replace, DataDir must be empty or not exist.
	Replace bool
	// TokenFloor is the highest token that any resource has seen; tokens start above it. Restore
	// requires it if the wall clock contradicts the known tokens or file times.
	TokenFloor uint64
	// WaitFor is the time after the start during which nothing is granted, so that the sessions of
	// the old cluster expire first. Zero means DefaultWaitFor, or SnapshotInfo.GrantsIn if that is
	// longer. NoWait grants locks immediately. Either option replaces SnapshotInfo.GrantsIn.
	WaitFor time.Duration
	NoWait  bool
	Logger  *slog.Logger
	// Progress, if not nil, receives the number of bytes read and the total, or 0 if it is unknown.
	Progress func(read, total int64)
	// Confirm, if not nil, is called after the snapshot has been verified and before the node in
	// DataDir is created or replaced. An error cancels the restore.
	Confirm func(Restored) error

	crash func(step) error // simulates a crash in tests
}

// Restored is the result of a restore.
type Restored struct {
	SnapshotInfo
	Seed    uint64        // tokens start above this value
	Wait    bool          // whether WaitFor is positive
	WaitFor time.Duration // time after the start during which nothing is granted

	ReplacedCluster string   // cluster ID of the replaced node; empty if there is none
	Before          string   // directory that contains the replaced node; empty if there is none
	Warnings        []string // old data directories whose tokens could not be read
}

// Restore is lockd.Restore, with options that have been validated and completed.
func Restore(ctx context.Context, o RestoreOptions) (done Restored, err error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	from := o.From
	if from == nil {
		if from, err = os.Open(o.Snapshot); err != nil {
			return Restored{}, err
		}
		defer func() { _ = from.Close() }() // read only
	}
	var d *nodestore.Dir
	defer func() {
		if d != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	if sameFile(from, o.DataDir) {
		if !o.Replace {
			return Restored{}, fmt.Errorf("%s can be restored into itself only with --replace", o.DataDir)
		}
		if d, err = nodestore.OpenDir(o.DataDir); err != nil {
			return Restored{}, err
		}
	}
	s, err := openSnapshot(ctx, from, d, o.Progress)
	if err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if d == nil { // only now, so that a bad file does not create a directory
		if d, err = nodestore.OpenDir(o.DataDir); err != nil {
			return Restored{}, err
		}
	}
	err = done.into(ctx, d, s, &o)
	return done, err
}

func sameFile(f *os.File, path string) bool {
	one, err := f.Stat()
	if err != nil {
		return false
	}
	other, err := os.Stat(path)
	return err == nil && os.SameFile(one, other)
}

// into restores a snapshot into a locked data directory.
func (done *Restored) into(ctx context.Context, d *nodestore.Dir, s *snapshot, o *RestoreOptions) (err error) {
	st := &staging{dataDir: followed(d.Path), purpose: "restore", crash: o.crash}
	if st.interrupted() { // complete it and replace its result, so that no data is deleted
		if done.Before, err = st.install(); err != nil {
			return err
		}
	} else if err := done.checkTarget(d, o); err != nil {
		return err
	}
	err = st.build(func(staged *nodestore.Dir) (nodestore.Identity, error) {
		id, err := done.fill(ctx, staged, s, o)
		if err == nil {
			err = st.reach(stepApplied)
		}
		return id, err
	})
	if err != nil {
		return err
	}
	kept, err := st.install()
	done.Before = cmp.Or(done.Before, kept)
	return err
}

// checkTarget returns an error if d contains a node that must not be replaced.
func (done *Restored) checkTarget(d *nodestore.Dir, o *RestoreOptions) error {
	old, err := d.Load()
	switch {
	case err != nil && o.Replace:
		return nil // a corrupt identity is a reason to restore
	case err != nil || !old.Exists():
		return err
	case !o.Replace:
		return fmt.Errorf("%s already contains node %q of cluster %q: add --replace, which keeps the old files, "+
			"or choose another directory", d.Path, old.Name, old.ClusterName)
	case old.Name != o.Name || old.ClusterName != o.ClusterName:
		return fmt.Errorf("%w: %s contains node %q of cluster %q, not %q of %q: check --name and --cluster-name",
			nodestore.ErrOtherNode, d.Path, old.Name, old.ClusterName, o.Name, o.ClusterName)
	}
	done.ReplacedCluster = fmt.Sprintf("%x", old.Cluster())
	return nil
}

// fill writes the state to the staging directory and returns the identity of the new node.
func (done *Restored) fill(ctx context.Context, staged *nodestore.Dir, s *snapshot, o *RestoreOptions) (
	id nodestore.Identity, err error,
) {
	if done.SnapshotInfo, err = s.stage(staged, o.Logger); err != nil {
		return id, err
	}
	if err := s.close(); err != nil { // the files of a source directory may be about to move
		return id, err
	}
	search := &tokenSearch{
		clusterName: o.ClusterName, scratch: filepath.Join(staged.Path, scratchDir),
		written: done.Saved, token: done.Token,
	}
	if s.isDir {
		search.visitSource(ctx, s.name)
	}
	if done.Seed, err = search.seed(ctx, o.DataDir, o.TokenFloor); err != nil {
		return id, err
	}
	if done.WaitFor, err = settleWait(staged, done.GrantsIn, o.NoWait, o.WaitFor, o.Logger); err != nil {
		return id, err
	}
	done.Wait, done.Warnings = done.WaitFor > 0, search.warnings
	id = restoredIdentity(o)
	id.Restored = &nodestore.Restored{
		Index: raft.Index(done.Index), Saved: search.written, Seed: done.Seed, Wait: done.WaitFor,
	}
	if o.Confirm != nil {
		err = o.Confirm(*done)
	}
	return id, err
}

// restoredIdentity returns the identity of the first node of a new cluster. Only the first node of
// a list creates a cluster together with the other members. Any other node starts alone, and the
// other members join it.
func restoredIdentity(o *RestoreOptions) nodestore.Identity {
	wanted := nodestore.Wanted{ClusterName: o.ClusterName, Name: o.Name}
	if len(o.InitialCluster) > 0 && o.InitialCluster[0].Name == o.Name {
		wanted.Members = o.InitialCluster
	}
	return nodestore.NewIdentity(wanted) // its random nonce gives the cluster a new ID
}

// stage makes the snapshot the checkpoint of a node store that has none.
func (s *snapshot) stage(to nodestore.Store, log *slog.Logger) (info SnapshotInfo, err error) {
	store, err := to.OpenCheckpoint(nodestore.Identity{}, log)
	if err != nil {
		return info, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if err := store.Load(func(checkpoint.Record) error { return nil }); err != nil {
		return info, err
	}
	staged, err := store.Restore(s.head.Mark, s.from)
	if err != nil {
		return info, s.explain(err)
	}
	loader, err := s.loader()
	if err == nil {
		err = staged.Load(func(r checkpoint.Record) error { return loader.Add(locktable.Record(r)) })
	}
	if err == nil {
		info, err = s.info(loader)
	}
	if err == nil {
		err = staged.Commit()
	}
	if err != nil {
		staged.Discard()
	}
	return info, err
}
