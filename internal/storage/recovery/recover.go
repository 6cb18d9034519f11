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

	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// RecoverOptions say with which node's data a cluster that has lost its majority for good begins anew.
type RecoverOptions struct {
	// DataDir is that of the survivor with the most of the log. No process may run with it.
	DataDir string
	// Name and ClusterName, if not empty, are those that the directory must belong to.
	Name, ClusterName string
	// TokenFloor, WaitFor and NoWait are as in RestoreOptions.
	TokenFloor uint64
	WaitFor    time.Duration
	NoWait     bool
	Logger     *slog.Logger
	// Confirm, if not nil, is asked before anything is made. Its error ends the recovery, and everything is as it was.
	Confirm func(Recovery) error

	crash func(step) error // simulates a crash in tests
}

// Recovery tells what a node has of its cluster, and what becomes of it.
type Recovery struct {
	Name, ClusterName string
	Voters            []string // addresses of the Raft ports of those that the last configuration names
	Needed            int      // of them, for a majority
	Votes             bool     // whether this node is one of them
	Removed           bool     // whether the last configuration in the log begins this node's removal
	Checkpoint        uint64   // the last entry in the saved state
	Index, Term       uint64   // of the last entry in the log: all up to it is taken, decided or not
	Heard             uint64   // the newest term that the node has heard of
	Locks, Sessions   int      // once it is done
	Token             uint64   // the last one that was granted, once it is done
	Seed              uint64   // tokens begin above it, once it is done
	Wait              bool     // whether nothing is granted for a while after the start
	WaitFor           time.Duration
	Before            string // directory that contains the old files, once it is done

	Cluster  string        // ID of the old cluster
	GrantsIn time.Duration // remaining wait of an earlier restore or recovery, once it is done
	Warnings []string      // problems with old data directories, such as unreadable tokens
}

// ErrNoRecovery is wrapped by the reasons for which a data directory cannot, or need not, begin a cluster anew.
var ErrNoRecovery = errors.New("this data directory is not to be recovered")

// Recover is lockd.Recover.
func Recover(ctx context.Context, o RecoverOptions) (_ Recovery, err error) {
	if o.DataDir == "" {
		return Recovery{}, errors.New("DataDir is missing")
	}
	if err := CheckWait(o.WaitFor); err != nil {
		return Recovery{}, err
	}
	if o.TokenFloor > locktable.SeedMax {
		return Recovery{}, fmt.Errorf("token floor %d exceeds the maximum of %d",
			o.TokenFloor, uint64(locktable.SeedMax))
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	r := &recovery{o: o, staging: staging{dataDir: followed(o.DataDir), purpose: "recovery", crash: o.crash}}
	if legacy := r.dataDir + legacySuffix; hasIdentity(legacy) && !hasIdentity(r.dataDir) && !r.interrupted() {
		err = r.resumeLegacy(legacy)
	} else {
		err = r.run(ctx)
	}
	return r.done, err
}

// recovery is a call of Recover in progress.
type recovery struct {
	staging
	o    RecoverOptions
	done Recovery
}

// run recovers the data directory, or completes an interrupted recovery.
func (r *recovery) run(ctx context.Context) (err error) {
	if _, err := os.Lstat(r.dataDir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no data directory %s", r.dataDir)
	}
	written, err := newest(filepath.Join(r.dataDir, nodestore.LogDir))
	if err != nil {
		return err
	}
	d, err := nodestore.OpenDir(r.dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if r.interrupted() {
		if r.done.Before, err = r.install(); err != nil {
			return err
		}
		return r.resumed(d)
	}
	was, err := d.Load()
	if err != nil {
		return err
	}
	if err := r.check(was); err != nil {
		return err
	}
	from, err := openSource(d, was, r.o.Logger)
	if err != nil {
		return fmt.Errorf("%w. A corrupt node cannot recover a cluster: take another surviving node, "+
			"or restore a saved snapshot", err)
	}
	if err = r.plan(from, was); err == nil {
		err = r.build(func(staged *nodestore.Dir) (nodestore.Identity, error) {
			restored, err := r.fill(ctx, from, staged, written)
			return nodestore.Recovered(was, restored), err
		})
	}
	if err = errors.Join(err, from.close()); err != nil {
		return err
	}
	if r.done.Before, err = r.install(); err != nil {
		return err
	}
	r.removeLegacy()
	return nil
}

// check refuses what has no cluster to lose.
func (r *recovery) check(was nodestore.Identity) error {
	switch {
	case was.Format != nodestore.IdentityFormat && was.Exists():
		return fmt.Errorf("the data directory has format %d, this build knows %d: recover it with the lockd that wrote it", was.Format, nodestore.IdentityFormat)
	case r.o.Name != "" && r.o.Name != was.Name || r.o.ClusterName != "" && r.o.ClusterName != was.ClusterName:
		return fmt.Errorf("%w: to %q of cluster %q", nodestore.ErrOtherNode, was.Name, was.ClusterName)
	case was.Restored != nil && !was.Bootstrapped:
		return fmt.Errorf("%w: it was recovered or restored already: start it", ErrNoRecovery)
	case !was.Bootstrapped:
		return fmt.Errorf("%w: it never was in a cluster, so there is nothing to recover in it", ErrNoRecovery)
	}
	return nil
}

// fill writes the state after the whole log to the staging directory, and chooses the token seed
// and the wait. Written is the time of the last write to the log.
func (r *recovery) fill(ctx context.Context, from *source, staged *nodestore.Dir, written time.Time) (
	none nodestore.Restored, err error,
) {
	if err := from.copyTo(ctx, staged, r.o.Logger); err != nil {
		return none, err
	}
	if err := r.reach(stepCopied); err != nil {
		return none, err
	}
	info, err := from.apply(ctx, staged, r.o.Logger)
	if err != nil {
		return none, err
	}
	if err := r.reach(stepApplied); err != nil {
		return none, err
	}
	search := &tokenSearch{
		clusterName: r.done.ClusterName, scratch: r.path(scratchDir), written: written, token: info.Token,
	}
	search.visitSource(ctx, r.dataDir)
	if r.done.Seed, err = search.seed(ctx, r.o.DataDir, r.o.TokenFloor); err != nil {
		return none, err
	}
	wait, err := settleWait(staged, info.GrantsIn, r.o.NoWait, r.o.WaitFor, r.o.Logger)
	r.report(info, wait)
	r.done.Warnings = search.warnings
	return nodestore.Restored{
		Index: raft.Index(r.done.Index), Saved: search.written, Seed: r.done.Seed, Wait: wait,
	}, err
}

func (r *recovery) report(info SnapshotInfo, wait time.Duration) {
	r.done.Locks, r.done.Sessions, r.done.Token, r.done.GrantsIn = info.Locks, info.Sessions, info.Token, info.GrantsIn
	r.done.Wait, r.done.WaitFor = wait > 0, wait
}

// plan describes the surviving node and requests confirmation.
func (r *recovery) plan(from *source, was nodestore.Identity) error {
	config, self := from.config, was.Peer()
	switch {
	case !config.Contains(self):
		return fmt.Errorf("%w: %q was removed from its cluster by entry %d, and knows nothing of what came later: recover another node, "+
			"or restore a saved snapshot", ErrNoRecovery, was.Name, config.Index)
	case len(config.Voters) == 1 && len(config.Outgoing) == 0 && config.IsVoter(self):
		return fmt.Errorf("%w: %q is the only voter of its cluster and needs nobody else: start it", ErrNoRecovery, was.Name)
	}
	// During a membership change, the outgoing voters may include nodes that are no longer members.
	next := raft.Config{Voters: config.Voters, Learners: config.Learners}
	r.done.Votes, r.done.Removed = next.IsVoter(self), !next.Contains(self)
	r.done.Name, r.done.ClusterName = was.Name, was.ClusterName
	r.done.Cluster = fmt.Sprintf("%x", was.Cluster())
	for _, v := range config.Voters {
		r.done.Voters = append(r.done.Voters, v.Address)
	}
	r.done.Needed = membership.Majority(len(config.Voters))
	r.done.Checkpoint, r.done.Heard = uint64(from.mark.Index), uint64(from.heard)
	r.done.Index, r.done.Term = uint64(from.end.Index), uint64(from.end.Term)
	if r.o.Confirm == nil {
		return nil
	}
	return r.o.Confirm(r.done)
}

// resumed reports the result of an interrupted recovery whose node is now in d. The wait and the
// token floor of the first attempt apply, unless this call sets them.
func (r *recovery) resumed(d *nodestore.Dir) error {
	id, err := d.Load()
	if err != nil {
		return err
	}
	if id.Restored == nil {
		return fmt.Errorf("%w: %s is not a recovered node", ErrNoRecovery, d.Path)
	}
	var info SnapshotInfo
	err = withState(d, r.o.Logger, func(state *replica.Replica, _ checkpoint.Store) error {
		state.View(info.describe)
		return nil
	})
	if err != nil {
		return err
	}
	if id.Restored.Wait < 0 { // as 0.1.0 wrote the default
		id.Restored.Wait = session.TTLMax
	}
	wait := max(id.Restored.Wait, info.GrantsIn)
	if r.o.NoWait || r.o.WaitFor > 0 {
		if wait, err = settleWait(d, info.GrantsIn, r.o.NoWait, r.o.WaitFor, r.o.Logger); err != nil {
			return err
		}
	}
	id.Restored.Wait, id.Restored.Seed = wait, max(id.Restored.Seed, r.o.TokenFloor)
	r.done.Name, r.done.ClusterName = id.Name, id.ClusterName
	r.done.Index, r.done.Seed = uint64(id.Restored.Index), id.Restored.Seed
	r.report(info, wait)
	return d.Save(id)
}

// resumeLegacy completes a recovery that release 0.2.0 or earlier left after moving the data
// directory away.
func (r *recovery) resumeLegacy(legacy string) (err error) {
	d, err := nodestore.OpenDir(legacy)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := r.resumed(d); err != nil {
		return err
	}
	if err := os.Remove(r.dataDir); err != nil && !errors.Is(err, fs.ErrNotExist) { // a supervisor may have created it
		return fmt.Errorf("%w: move it away, so that the recovered node in %s can take its place", err, legacy)
	}
	return rename(legacy, r.dataDir)
}

// removeLegacy removes the result of an earlier attempt by release 0.2.0 or earlier, which Unplaced
// would otherwise offer to a later empty node. It keeps a node that has been started there.
func (r *recovery) removeLegacy() {
	legacy := r.dataDir + legacySuffix
	id, err := nodestore.ReadIdentity(legacy)
	if err != nil || id.Bootstrapped || !exists(legacy) {
		return
	}
	if err := os.RemoveAll(legacy); err != nil {
		r.done.Warnings = append(r.done.Warnings, fmt.Sprintf("remove the obsolete directory %s: %v", legacy, err))
	}
}

// newest returns when a file of a directory was last written.
func newest(dir string) (at time.Time, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return at, err
	}
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // a process runs, which is said later
		}
		if err != nil {
			return at, err
		}
		if info.ModTime().After(at) {
			at = info.ModTime()
		}
	}
	return at, nil
}
