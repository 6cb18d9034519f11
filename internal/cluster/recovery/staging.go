package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/platform/fsync"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// Restore and Recover need write access only to the data directory, which may be a mount point.
// They lock it, build the new files in its subdirectory nodestore.StagingDir, and write the new
// identity last. Then install swaps the old files for the new ones:
//
//  1. The old identity, log and state move to staging/previous, in that order.
//  2. staging/previous is renamed to its archive name.
//  3. The new state moves into the data directory, followed by the new identity.
//
// After a crash before step 1, the old files are intact. From step 1 until the end there is no
// identity, so no node can start (see CheckInterrupted), and running install again completes the
// swap.

const (
	previousDir = "previous" // holds the old files during the swap
	scratchDir  = "scratch"  // holds temporary copies of old directories

	// legacySuffix is the suffix of the sibling directory in which lockd 0.2.0 and earlier built
	// the new files.
	legacySuffix = ".recovering"
)

// step is a point at which a test can simulate a crash.
type step int

const (
	stepCopied         step = iota // the checkpoint is in the staging directory
	stepApplied                    // the rest of the log has been applied to it
	stepIdentityStaged             // the new identity is in the staging directory
	stepIdentityMoved              // the data directory has no identity
	stepLogMoved
	stepStateMoved
	stepArchived       // the old files are in their archive directory
	stepStateInstalled // only the new identity is missing
	stepInstalled
	stepCount
)

// ErrInterrupted is wrapped by the error for a data directory in which a recovery or restore was
// interrupted.
var ErrInterrupted = errors.New("a recovery or restore of this data directory was interrupted")

// CheckInterrupted returns an error wrapping [ErrInterrupted] if dir has no identity file because a
// recovery or restore was interrupted. Without this check, a node that a supervisor starts there
// would create an empty cluster.
func CheckInterrupted(dir string) error {
	path := resolveLinks(dir)
	staged := filepath.Join(path, nodestore.StagingDir)
	switch {
	case hasIdentity(path):
		return nil
	case hasIdentity(staged) || hasIdentity(path+legacySuffix):
		return fmt.Errorf("%w; to complete it, run: lockd cluster recover --data-dir %s",
			ErrInterrupted, textvalue.ShellQuote(dir))
	case exists(staged):
		return fmt.Errorf("%w: restore the snapshot into %s again", ErrInterrupted, dir)
	}
	return nil
}

// DiscardStaged removes the staged files of a restore or recovery that was interrupted before it
// replaced any file. The caller must hold the lock on dir and be about to run the node with its old
// files, which makes the staged ones obsolete. If they were kept and the old files were later moved
// away, CheckInterrupted would suggest installing them, which would create a second cluster.
func DiscardStaged(dir string) error {
	s := staging{dataDir: dir}
	if !exists(s.path()) {
		return nil
	}
	if err := s.discard(); err != nil {
		return fmt.Errorf("remove files of interrupted restore or recovery: %w", err)
	}
	return fsync.Path(dir)
}

// staging replaces a node's files in a locked data directory.
type staging struct {
	dataDir   string
	purpose   string           // "recovery" or "restore"; used in the archive's name
	crashHook func(step) error // simulates a crash in tests; may be nil
	crashed   bool
}

func (s *staging) path(name ...string) string {
	return filepath.Join(append([]string{s.dataDir, nodestore.StagingDir}, name...)...)
}

func (s *staging) crashPoint(reached step) (err error) {
	if s.crashHook != nil {
		err = s.crashHook(reached)
		s.crashed = err != nil
	}
	return err
}

// interrupted reports whether the new files are completely staged and the data directory has no
// identity. Only install can then make the directory usable.
func (s *staging) interrupted() bool { return !hasIdentity(s.dataDir) && hasIdentity(s.path()) }

// discard removes the staging directory, unless it contains some of the node's old files. That
// happens if an operator has moved back only some of them after an interrupted swap.
func (s *staging) discard() error {
	previous := s.path(previousDir)
	if exists(filepath.Join(previous, nodestore.LogDir)) || exists(filepath.Join(previous, nodestore.StateDir)) {
		return fmt.Errorf("%s contains files of the old node: move them back to %s, or elsewhere", previous, s.dataDir)
	}
	return os.RemoveAll(s.path())
}

// build calls fill with an empty staging directory and saves the identity that fill returns. If it
// fails, the data directory is unchanged. The caller must first complete any interrupted swap.
func (s *staging) build(fill func(*nodestore.Dir) (nodestore.Identity, error)) (err error) {
	for _, name := range []string{nodestore.LogDir, nodestore.StateDir, nodestore.StagingDir} {
		// Moving a directory requires write access to it, so the swap would fail halfway.
		if _, denied := owner.Denies(filepath.Join(s.dataDir, name)); denied {
			return cmp.Or(nodestore.CheckOwners(s.dataDir), fs.ErrPermission)
		}
	}
	defer nodestore.ReturnToOwner(s.dataDir)
	if err := s.discard(); err != nil { // left by a crash before the swap
		return err
	}
	defer func() {
		if err != nil && !s.crashed {
			err = errors.Join(err, os.RemoveAll(s.path()))
		}
	}()
	d, err := nodestore.OpenDir(s.path())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	id, err := fill(d)
	if err != nil {
		return err
	}
	if err := d.Save(id); err != nil {
		return err
	}
	return s.crashPoint(stepIdentityStaged)
}

// install moves the staged files into the data directory, or completes an interrupted swap. It
// returns the directory in which it archived the old files, if any.
func (s *staging) install() (archive string, err error) {
	if exists(s.path(nodestore.StateDir)) { // otherwise the new state has already been moved
		if archive, err = s.archiveOld(); err != nil {
			return "", err
		}
		if err := renameSync(s.path(nodestore.StateDir), filepath.Join(s.dataDir, nodestore.StateDir)); err != nil {
			return "", err
		}
		if err := s.crashPoint(stepStateInstalled); err != nil {
			return "", err
		}
	}
	if err := renameSync(s.path(nodestore.IdentityFile), filepath.Join(s.dataDir, nodestore.IdentityFile)); err != nil {
		return "", err
	}
	if err := os.RemoveAll(s.path()); err != nil {
		return "", err
	}
	return archive, s.crashPoint(stepInstalled)
}

// archiveOld moves the files of the old node to a sibling of the data directory. If the parent is
// not writable or is on another file system, it uses a subdirectory instead.
func (s *staging) archiveOld() (archive string, err error) {
	previous := s.path(previousDir)
	for i, name := range []string{nodestore.IdentityFile, nodestore.LogDir, nodestore.StateDir} {
		old := filepath.Join(s.dataDir, name)
		if !exists(old) {
			continue
		}
		if err := os.MkdirAll(previous, 0o700); err != nil {
			return "", err
		}
		nodestore.ReturnToOwner(s.dataDir)
		if err := errors.Join(fsync.Path(s.path()), renameSync(old, filepath.Join(previous, name))); err != nil {
			return "", fmt.Errorf("%w: fix the problem and run the command again", err)
		}
		if err := s.crashPoint(stepIdentityMoved + step(i)); err != nil {
			return "", err
		}
	}
	if !exists(previous) {
		return "", nil
	}
	prefix := nodestore.ArchivePrefix + s.purpose + "-"
	archive = unusedPath(s.dataDir + "." + prefix)
	if err = renameSync(previous, archive); err != nil && exists(previous) {
		archive = unusedPath(filepath.Join(s.dataDir, prefix))
		err = renameSync(previous, archive)
	}
	if err != nil {
		return "", err
	}
	return archive, s.crashPoint(stepArchived)
}
