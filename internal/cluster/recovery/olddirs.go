package recovery

import (
	"cmp"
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
	"github.com/lockd/lockd/lockd/nodetypes"
)

// tokenSearch chooses the token seed of a restored or recovered cluster, which is the value above
// which its fencing tokens start. The snapshot or surviving node may be older than other data on
// the machine, so the search also reads old data directories with the same cluster name. It covers
// the data directory, its siblings, and the archives inside each of them.
type tokenSearch struct {
	clusterName string
	scratchPath string        // unused path for temporary copies
	visitedDirs []fs.FileInfo // directories that have already been read

	lastWrite    time.Time // latest write to any log or snapshot
	highestToken uint64    // highest token found
	// tokenDir is the old directory that contains highestToken. It is empty if the token comes from
	// the snapshot or node that is being restored.
	tokenDir string
	warnings []string // reasons why the seed may be too low

	target        string        // the data directory that receives the new node
	targetEmbargo time.Duration // remaining embargo of the node that is replaced there
}

// visitSource is like visit, for the directory that is being restored or recovered. It does not
// read that directory's state, which already provided the initial lastWrite and highestToken.
func (s *tokenSearch) visitSource(ctx context.Context, dir string) {
	if info, err := os.Stat(dir); err == nil {
		s.visitedDirs = append(s.visitedDirs, info)
	}
	if id, err := nodestore.ReadIdentity(dir); err == nil && id.Restored != nil {
		s.recordToken(dir, id.Restored.TokenSeed)
	}
	s.visitAll(ctx, archivesIn(dir))
}

// seed searches dataDir and its siblings, and returns the value above which tokens start.
func (s *tokenSearch) seed(ctx context.Context, dataDir string, floor uint64) (uint64, error) {
	s.target = dataDir
	if err := s.visit(ctx, dataDir); err != nil {
		s.warn(dataDir, err)
	}
	// If dataDir is a symbolic link, search next to both the link and its target.
	for _, path := range slices.Compact([]string{resolveLinks(dataDir), cleanDirPath(dataDir)}) {
		parent := filepath.Dir(path)
		entries, err := os.ReadDir(parent)
		if err != nil {
			s.warn(parent, err)
		}
		for _, e := range entries {
			sibling := filepath.Join(parent, e.Name())
			// The parent may be /var/lib, where most directories are unreadable and unrelated. Warn
			// only about siblings whose name starts with the name of the data directory.
			if err := s.visit(ctx, sibling); err != nil && strings.HasPrefix(e.Name(), filepath.Base(path)) {
				s.warn(sibling, err)
			}
		}
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	now := time.Now()
	seed, err := incarnation.Seed(now, s.lastWrite, s.highestToken, floor)
	if lead := incarnation.LeadOf(s.highestToken, now); lead.Duration > 0 && floor == 0 {
		source := cmp.Or(s.tokenDir, "the restored data")
		s.warnings = append(s.warnings, fmt.Sprintf("the fencing tokens in %s are %v ahead of this host's clock, "+
			"so new tokens continue from them; if the clock is wrong, or a resource may have seen a token above %d, "+
			"restore again with a correct clock or --token-floor", source, lead.Duration, seed))
	}
	if err != nil && s.tokenDir != "" {
		err = fmt.Errorf("%w\nThe highest known token, %d, is in %s", err, s.highestToken, s.tokenDir)
	}
	return seed, err
}

// visit reads dir and the archived directories inside it. It returns an error only if it cannot
// determine whether dir belongs to the cluster.
func (s *tokenSearch) visit(ctx context.Context, dir string) error {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || ctx.Err() != nil {
		return nil //nolint:nilerr // a file or a dangling link; seed reports a cancellation
	}
	id, err := nodestore.ReadIdentity(dir)
	archives := archivesIn(dir)
	if id.ClusterName != s.clusterName && len(archives) == 0 {
		// Keep unrelated directories out of visitedDirs, which is searched linearly.
		return err
	}
	if slices.ContainsFunc(s.visitedDirs, func(v fs.FileInfo) bool { return os.SameFile(v, info) }) {
		return nil
	}
	s.visitedDirs = append(s.visitedDirs, info)
	s.visitAll(ctx, archives)
	if err != nil || id.ClusterName != s.clusterName {
		return err
	}
	if modTime, err := latestModTime(filepath.Join(dir, nodestore.LogDir)); err == nil && modTime.After(s.lastWrite) {
		s.lastWrite = modTime
	}
	var embargo time.Duration
	if id.Restored != nil {
		s.recordToken(dir, id.Restored.TokenSeed)
		embargo = id.Restored.Wait
	}
	if id.Bootstrapped {
		embargo = s.readToken(ctx, dir).RemainingEmbargo
	}
	if dir == s.target {
		s.targetEmbargo = embargo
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

// archivesIn returns the subdirectories of dir that contain files from before an earlier restore or
// recovery.
func archivesIn(dir string) (archives []string) {
	entries, _ := os.ReadDir(dir) // ReadIdentity reports an inaccessible directory
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), nodestore.ArchivePrefix) {
			archives = append(archives, filepath.Join(dir, e.Name()))
		}
	}
	return archives
}

// readToken reads the highest token from the checkpoint and the log in dir. If they are corrupt, it
// falls back to the checkpoint's backup copy. It returns the state that it has read.
func (s *tokenSearch) readToken(ctx context.Context, dir string) nodetypes.SnapshotInfo {
	info, err := s.inspectCopy(ctx, dir)
	if err != nil {
		// Ignore an error from the backup copy, because err is reported below.
		info, _ = Inspect(filepath.Join(dir, nodestore.StateDir, checkpoint.BackupName))
	} else {
		err = info.LogError
	}
	s.recordToken(dir, info.Token)
	if err != nil {
		s.warn(dir, err)
	}
	return info
}

// inspectCopy inspects a temporary copy of dir. Unlike a view, it never locks or opens the
// original, which may be in use, belong to another user or be needed for an investigation.
func (s *tokenSearch) inspectCopy(ctx context.Context, dir string) (_ nodetypes.SnapshotInfo, err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(s.scratchPath)) }()
	if err := copyNode(s.scratchPath, dir); err != nil {
		return nodetypes.SnapshotInfo{}, err
	}
	return inspect(ctx, s.scratchPath)
}

func (s *tokenSearch) recordToken(dir string, token uint64) {
	if token > s.highestToken {
		s.highestToken, s.tokenDir = token, dir
	}
}

func (s *tokenSearch) warn(dir string, err error) {
	cause, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), s.scratchPath, dir), "\n")
	s.warnings = append(s.warnings, fmt.Sprintf("could not read all old tokens in %s, so only the clock and "+
		"--token-floor keep new tokens above them: %s", dir, cause))
}
