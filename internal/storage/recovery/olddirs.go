package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/incarnation"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// tokenSearch chooses the token seed of a restored or recovered cluster. The source may be older
// than other data on the machine, so the search also reads old data directories of the same
// cluster name: those next to the data directory, and those kept inside any of these.
type tokenSearch struct {
	clusterName string
	scratch     string        // directory that does not exist, for temporary copies
	visited     []fs.FileInfo // directories that need not be read again

	written  time.Time // latest write to a log or snapshot
	token    uint64    // highest token
	tokenIn  string    // old directory that contains token; empty for the source
	warnings []string  // directories that could not be read completely
}

// visitSource is like visit for the directory from which the initial values of written and token
// were taken. It does not read the state again.
func (s *tokenSearch) visitSource(ctx context.Context, dir string) {
	if info, err := os.Stat(dir); err == nil {
		s.visited = append(s.visited, info)
	}
	if id, err := nodestore.ReadIdentity(dir); err == nil && id.Restored != nil {
		s.note(dir, id.Restored.Seed)
	}
	s.visitAll(ctx, keptIn(dir))
}

// seed searches in and around dataDir, and returns the value above which tokens start.
func (s *tokenSearch) seed(ctx context.Context, dataDir string, floor uint64) (uint64, error) {
	if err := s.visit(ctx, dataDir); err != nil {
		s.warn(dataDir, err)
	}
	for _, path := range slices.Compact([]string{followed(dataDir), named(dataDir)}) { // a link and its target
		parent := filepath.Dir(path)
		entries, err := os.ReadDir(parent)
		if err != nil {
			s.warn(parent, err)
		}
		for _, e := range entries {
			sibling := filepath.Join(parent, e.Name())
			// The parent may be /var/lib, where most directories are unreadable and unrelated.
			if err := s.visit(ctx, sibling); err != nil && strings.HasPrefix(e.Name(), filepath.Base(path)) {
				s.warn(sibling, err)
			}
		}
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	seed, err := incarnation.Seed(time.Now(), s.written, s.token, floor)
	if err != nil && s.tokenIn != "" {
		err = fmt.Errorf("%w\nThe highest known token, %d, is in %s", err, s.token, s.tokenIn)
	}
	return seed, err
}

// visit reads dir and the old directories that are kept inside it. It returns an error only if it
// cannot determine whether dir belongs to the cluster.
func (s *tokenSearch) visit(ctx context.Context, dir string) error {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || ctx.Err() != nil {
		return nil //nolint:nilerr // a file or a dangling link; seed reports a cancellation
	}
	id, err := nodestore.ReadIdentity(dir)
	kept := keptIn(dir)
	if id.ClusterName != s.clusterName && len(kept) == 0 {
		return err // not recorded, so that many unrelated directories do not slow the next check
	}
	if slices.ContainsFunc(s.visited, func(v fs.FileInfo) bool { return os.SameFile(v, info) }) {
		return nil
	}
	s.visited = append(s.visited, info)
	s.visitAll(ctx, kept)
	if err != nil || id.ClusterName != s.clusterName {
		return err
	}
	if written, err := newest(filepath.Join(dir, nodestore.LogDir)); err == nil && written.After(s.written) {
		s.written = written
	}
	if id.Restored != nil {
		s.note(dir, id.Restored.Seed)
	}
	if id.Bootstrapped {
		s.readToken(ctx, dir)
	}
	return nil
}

func (s *tokenSearch) visitAll(ctx context.Context, dirs []string) {
	for _, dir := range dirs {
		if err := s.visit(ctx, dir); err != nil {
			s.warn(dir, err)
		}
	}
}

// keptIn returns the old directories that are kept inside dir.
func keptIn(dir string) (kept []string) {
	entries, _ := os.ReadDir(dir) // reading the identity reports an inaccessible directory
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), nodestore.KeptPrefix) {
			kept = append(kept, filepath.Join(dir, e.Name()))
		}
	}
	return kept
}

// readToken reads the newest token from the checkpoint and the log in dir. If they are corrupt, it
// falls back to the backup copy of the checkpoint.
func (s *tokenSearch) readToken(ctx context.Context, dir string) {
	info, err := s.inspectCopy(ctx, dir)
	if err != nil {
		info, _ = Inspect(filepath.Join(dir, nodestore.StateDir, checkpoint.BackupName)) // err is reported
	} else {
		err = info.LogError
	}
	if s.note(dir, info.Token); err != nil {
		s.warn(dir, err)
	}
}

// inspectCopy inspects a temporary copy of dir. Opening a checkpoint or a log writes to it, and an
// old directory may be read-only, belong to another user or be needed as evidence.
func (s *tokenSearch) inspectCopy(ctx context.Context, dir string) (_ SnapshotInfo, err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(s.scratch)) }()
	if err := copyNode(s.scratch, dir); err != nil {
		return SnapshotInfo{}, err
	}
	return inspect(ctx, s.scratch)
}

func (s *tokenSearch) note(dir string, token uint64) {
	if token > s.token {
		s.token, s.tokenIn = token, dir
	}
}

func (s *tokenSearch) warn(dir string, err error) {
	cause, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), s.scratch, dir), "\n")
	s.warnings = append(s.warnings, fmt.Sprintf("could not read all old tokens in %s, so only the clock and "+
		"--token-floor keep new tokens above them: %s", dir, cause))
}
