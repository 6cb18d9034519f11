package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// RecoverOptions has the fields of lockd.RecoverOptions, which documents them.
type RecoverOptions struct {
	DataDir           string
	Name, ClusterName string
	TokenFloor        uint64
	WaitFor           time.Duration
	NoWait            bool
	Logger            *slog.Logger
	Confirm           func(nodetypes.Recovery) error

	crashHook func(step) error // simulates a crash in tests
}

// ErrNoRecovery is wrapped by the error for a data directory that cannot be recovered or does not
// need recovery.
var ErrNoRecovery = errors.New("cannot recover this data directory")

// Recover implements lockd.Recover.
func Recover(ctx context.Context, o RecoverOptions) (_ nodetypes.Recovery, err error) {
	if o.DataDir == "" {
		return nodetypes.Recovery{}, errors.New("DataDir is required")
	}
	if err := ValidateWait(o.WaitFor); err != nil {
		return nodetypes.Recovery{}, err
	}
	if o.TokenFloor > locktable.MaxSeed {
		return nodetypes.Recovery{}, fmt.Errorf("token floor %d exceeds the maximum of %d",
			o.TokenFloor, uint64(locktable.MaxSeed))
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	r := &recovery{
		opts:    o,
		dataDir: resolveLinks(o.DataDir), purpose: "recovery", crashHook: o.crashHook,
	}
	if legacyDir := r.dataDir + legacySuffix; hasIdentity(legacyDir) && !hasIdentity(r.dataDir) && !r.interrupted() {
		err = r.resumeLegacy(legacyDir)
	} else {
		err = r.run(ctx)
	}
	return r.result, err
}

// recovery holds the state of one call to Recover.
type recovery struct {
	staging
	opts   RecoverOptions
	result nodetypes.Recovery
}

// run recovers the data directory, or completes an interrupted recovery.
func (r *recovery) run(ctx context.Context) (err error) {
	if _, err := os.Lstat(r.dataDir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory %s does not exist", r.dataDir)
	}
	lastWrite, err := latestModTime(filepath.Join(r.dataDir, nodestore.LogDir))
	if err != nil {
		return err
	}
	d, err := nodestore.LockDir(r.dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	// install returns the path of the archive directory, which is reported in result.Before.
	if r.interrupted() {
		defer nodestore.ReturnToOwner(r.dataDir)
		if r.result.Before, err = r.install(); err != nil {
			return err
		}
		return r.finishResumed(d)
	}
	id, err := d.Load()
	if err != nil {
		return err
	}
	if err := r.checkIdentity(id); err != nil {
		return err
	}
	if err := r.withSource(d, id, func(src *source) error { return r.plan(src, id) }); err != nil {
		return err
	}
	// No view is open here, so a process that is killed at a prompt leaves no copy behind.
	if r.opts.Confirm != nil {
		if err := r.opts.Confirm(r.result); err != nil {
			return err
		}
	}
	err = r.withSource(d, id, func(src *source) error {
		return r.build(func(staged *nodestore.Dir) (nodestore.Identity, error) {
			restored, err := r.stageState(ctx, src, staged, lastWrite)
			return nodestore.NewRecoveredIdentity(id, restored), err
		})
	})
	if err != nil {
		return err
	}
	if r.result.Before, err = r.install(); err != nil {
		return err
	}
	r.removeLegacy()
	return nil
}

// withSource calls f with the checkpoint and the log in a view of d.
func (r *recovery) withSource(d *nodestore.Dir, id nodestore.Identity, f func(*source) error) (err error) {
	v, err := openView(d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	src, err := openSource(v.Dir, id, r.opts.Logger)
	if errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w. A corrupt node cannot recover a cluster: use another surviving node, "+
			"or restore a saved snapshot", v.explain(err))
	}
	return errors.Join(f(src), src.close())
}

// checkIdentity returns an error unless id is the requested node, has a supported format and has
// been a member of a cluster.
func (r *recovery) checkIdentity(id nodestore.Identity) error {
	switch {
	case id.Format != nodestore.IdentityFormat && id.Exists():
		return fmt.Errorf("data directory has format %d, but this build supports format %d: "+
			"recover it with the lockd version that wrote it", id.Format, nodestore.IdentityFormat)
	case (r.opts.Name != "" && r.opts.Name != id.Name) ||
		(r.opts.ClusterName != "" && r.opts.ClusterName != id.ClusterName):
		return fmt.Errorf("%w: it contains node %q of cluster %q", nodestore.ErrOtherNode, id.Name, id.ClusterName)
	case id.Restored != nil && !id.Bootstrapped:
		return fmt.Errorf("%w: it has already been recovered or restored; start the node", ErrNoRecovery)
	case !id.Bootstrapped:
		return fmt.Errorf("%w: it has never been part of a cluster", ErrNoRecovery)
	}
	return nil
}

// stageState applies the whole log to a copy of the checkpoint in the staging directory, and
// chooses the token seed and the embargo. lastWrite is the time of the last write to the log.
func (r *recovery) stageState(ctx context.Context, src *source, staged *nodestore.Dir, lastWrite time.Time) (
	zero nodestore.RestoreInfo, err error,
) {
	if err := src.copyTo(ctx, staged, r.opts.Logger); err != nil {
		return zero, err
	}
	if err := r.crashPoint(stepCopied); err != nil {
		return zero, err
	}
	info, err := src.apply(ctx, staged, r.opts.Logger)
	if err != nil {
		return zero, err
	}
	if err := r.crashPoint(stepApplied); err != nil {
		return zero, err
	}
	search := &tokenSearch{
		clusterName: r.result.ClusterName, scratchPath: r.path(scratchDir),
		lastWrite: lastWrite, highestToken: info.Token,
	}
	search.visitSource(ctx, r.dataDir)
	if r.result.Seed, err = search.seed(ctx, r.opts.DataDir, r.opts.TokenFloor); err != nil {
		return zero, err
	}
	embargo, err := resolveEmbargo(staged, info.RemainingEmbargo, r.opts.NoWait, r.opts.WaitFor, r.opts.Logger)
	r.setResult(info, embargo)
	r.result.Warnings = search.warnings
	return nodestore.RestoreInfo{
		Index: raft.Index(r.result.Index), SavedAt: search.lastWrite, TokenSeed: r.result.Seed, Wait: embargo,
	}, err
}

func (r *recovery) setResult(info nodetypes.SnapshotInfo, embargo time.Duration) {
	r.result.Locks = info.Locks
	r.result.Sessions = info.Sessions
	r.result.KeysWithoutExpiry = info.KeysWithoutExpiry
	r.result.LongestTTL = info.LongestTTL
	r.result.Token, r.result.RemainingEmbargo = info.Token, info.RemainingEmbargo
	r.result.Wait, r.result.WaitFor = embargo > 0, embargo
}

// plan fills in the description of the surviving node.
func (r *recovery) plan(src *source, id nodestore.Identity) error {
	config, self := src.config, id.Peer()
	switch {
	case !config.Contains(self):
		return fmt.Errorf("%w: node %q was removed from its cluster at log index %d and has no later entries: "+
			"recover another node, or restore a saved snapshot", ErrNoRecovery, id.Name, config.Index)
	case len(config.Voters) == 1 && len(config.Outgoing) == 0 && config.IsVoter(self):
		return fmt.Errorf("%w: node %q is the only voter of its cluster and does not need recovery; start the node",
			ErrNoRecovery, id.Name)
	}
	// During a membership change, ignore the outgoing voters, which may no longer be members.
	next := raft.Config{Voters: config.Voters, Learners: config.Learners}
	r.result.Votes, r.result.Removed = next.IsVoter(self), !next.Contains(self)
	r.result.Name, r.result.ClusterName = id.Name, id.ClusterName
	r.result.OldClusterID = fmt.Sprintf("%x", id.Cluster())
	for _, v := range config.Voters {
		r.result.Voters = append(r.result.Voters, v.Address)
	}
	r.result.Needed = membership.Majority(len(config.Voters))
	r.result.Checkpoint, r.result.Heard = uint64(src.meta.Index), uint64(src.highestTerm)
	r.result.Index, r.result.Term = uint64(src.end.Index), uint64(src.end.Term)
	return nil
}

// finishResumed completes an interrupted recovery whose new files are already in d, and fills in
// the result. The embargo and the token floor of the first attempt apply unless this call overrides
// them.
func (r *recovery) finishResumed(d *nodestore.Dir) error {
	id, err := d.Load()
	if err != nil {
		return err
	}
	if id.Restored == nil {
		return fmt.Errorf("%w: %s is not a recovered node", ErrNoRecovery, d.Path)
	}
	var info nodetypes.SnapshotInfo
	err = withState(d, r.opts.Logger, func(state *replica.Replica, _ checkpoint.Store) error {
		state.View(func(t *locktable.Table) { setFromTable(&info, t) })
		return nil
	})
	if err != nil {
		return err
	}
	if id.Restored.Wait < 0 { // version 0.1.0 stored the default as a negative value
		id.Restored.Wait = session.MaxTTL
	}
	embargo := max(id.Restored.Wait, info.RemainingEmbargo)
	if r.opts.NoWait || r.opts.WaitFor > 0 {
		if embargo, err = resolveEmbargo(d, info.RemainingEmbargo, r.opts.NoWait, r.opts.WaitFor,
			r.opts.Logger); err != nil {
			return err
		}
	}
	id.Restored.Wait, id.Restored.TokenSeed = embargo, max(id.Restored.TokenSeed, r.opts.TokenFloor)
	r.result.Name, r.result.ClusterName = id.Name, id.ClusterName
	r.result.Index, r.result.Seed = uint64(id.Restored.Index), id.Restored.TokenSeed
	r.setResult(info, embargo)
	return d.Save(id)
}

// resumeLegacy completes a recovery that lockd 0.2.0 or earlier started and that was interrupted
// after the old data directory had been moved away. The new files are in legacyDir.
func (r *recovery) resumeLegacy(legacyDir string) (err error) {
	d, err := nodestore.OpenDir(legacyDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	err = r.finishResumed(d)
	nodestore.ReturnToOwner(legacyDir)
	if err != nil {
		return err
	}
	if err := os.Remove(r.dataDir); err != nil && !errors.Is(err, fs.ErrNotExist) { // a supervisor may have created it
		return fmt.Errorf("%w: move it aside so that the recovered node in %s can replace it", err, legacyDir)
	}
	return renameSync(legacyDir, r.dataDir)
}

// removeLegacy removes the staging directory of an unfinished recovery by lockd 0.2.0 or earlier.
// Otherwise CheckInterrupted would later suggest completing that recovery. The directory is kept if
// a node has been started in it.
func (r *recovery) removeLegacy() {
	legacyDir := r.dataDir + legacySuffix
	id, err := nodestore.ReadIdentity(legacyDir)
	if err != nil || id.Bootstrapped || !exists(legacyDir) {
		return
	}
	if err := os.RemoveAll(legacyDir); err != nil {
		r.result.Warnings = append(r.result.Warnings,
			fmt.Sprintf("could not remove obsolete directory %s: %v", legacyDir, err))
	}
}

// latestModTime returns the latest modification time of the files in dir, or the zero time if there
// are none.
func latestModTime(dir string) (latest time.Time, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return latest, err
	}
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			// The node is still running and has removed the file. OpenDir will report that the
			// directory is in use.
			continue
		}
		if err != nil {
			return latest, err
		}
		if info.ModTime().After(latest) {
			latest = info.ModTime()
		}
	}
	return latest, nil
}
