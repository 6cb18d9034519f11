package snapfile

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/storage/checkpoint"
)

const (
	timeLayout = "20060102T150405Z"
	partName   = "lockd-download"
	// maxPartIdle is the time without a write after which a temporary file counts as abandoned. It
	// is far longer than the time after which a stalled download is aborted.
	maxPartIdle = time.Hour
)

var (
	namePattern = regexp.MustCompile(`^lockd-\d{8}T\d{6}Z-([0-9a-f]{32})-(\d+)\.snap$`)
	partPattern = regexp.MustCompile(`^` + regexp.QuoteMeta(partName+partSuffix) + `\d+$`)
)

// A File is a snapshot in a directory of backups. Its name is lockd-TIME-INCARNATION-INDEX.snap.
type File struct {
	Path        string
	Incarnation string // hexadecimal
	Index       uint64 // index of the last log entry
}

// compare orders the files of one incarnation from the oldest state to the newest.
func (f File) compare(other File) int {
	return cmp.Or(cmp.Compare(f.Index, other.Index), cmp.Compare(f.Path, other.Path))
}

// Add stores the output of write as a new snapshot in dir, which is created if its parent exists.
// The file gets its name only after it is durable and has been read back and verified.
func Add(dir string, now time.Time, write func(io.Writer) error) (File, error) {
	switch err := os.Mkdir(dir, 0o700); {
	case err == nil:
		owner.InheritAll(filepath.Dir(filepath.Clean(dir)), filepath.Base(dir))
	case !errors.Is(err, fs.ErrExist):
		return File{}, err
	}
	if err := removeAbandonedParts(dir, now); err != nil {
		return File{}, err
	}
	part, err := writePart(filepath.Join(dir, partName), write)
	if err != nil {
		return File{}, err
	}
	f, err := verify(part)
	if err == nil {
		name := fmt.Sprintf("lockd-%s-%s-%d.snap", now.UTC().Format(timeLayout), f.Incarnation, f.Index)
		f.Path = filepath.Join(dir, name)
		err = os.Rename(part, f.Path)
	}
	if err != nil {
		return File{}, errors.Join(err, os.Remove(part))
	}
	return f, syncDir(dir)
}

// removeAbandonedParts removes the temporary files of killed runs, which could fill the disk. If a
// wrong clock causes the removal of a file that is in use, the other run fails and prunes nothing.
func removeAbandonedParts(dir string, now time.Time) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || !partPattern.MatchString(e.Name()) {
			continue
		}
		if info, err := e.Info(); err == nil && now.Sub(info.ModTime()) > maxPartIdle {
			_ = os.Remove(filepath.Join(dir, e.Name())) // a leftover must not prevent a backup
		}
	}
	return nil
}

// verify reads a whole snapshot file in constant memory and describes its contents.
func verify(path string) (File, error) {
	r, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer func() { _ = r.Close() }() // read only
	stream, _, err := checkpoint.Unpack(r)
	if err != nil {
		return File{}, fmt.Errorf("verify %s: %w", path, err)
	}
	head, err := checkpoint.Verify(stream)
	if err != nil {
		return File{}, fmt.Errorf("verify %s: %w", path, err)
	}
	loader, err := locktable.NewLoader(uint64(head.Index), uint64(head.Term), head.Meta)
	if err != nil {
		return File{}, fmt.Errorf("verify %s: %w", path, err)
	}
	id := loader.Incarnation()
	return File{Path: path, Incarnation: hex.EncodeToString(id[:]), Index: uint64(head.Index)}, nil
}

// list returns the regular files in dir that are named like snapshots, without reading them.
func list(dir string) (files []File, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		match := namePattern.FindStringSubmatch(e.Name())
		if match == nil || !e.Type().IsRegular() {
			continue
		}
		if index, err := strconv.ParseUint(match[2], 10, 64); err == nil {
			files = append(files, File{Path: filepath.Join(dir, e.Name()), Incarnation: match[1], Index: index})
		}
	}
	return files, err
}

// Prune removes old snapshots from the directory of added, which must be a result of [Add]. It
// keeps added and the keep-1 most recent verified snapshots that added supersedes, and returns the
// paths of the removed files. It calls warn for files that need the operator's attention.
func Prune(added File, keep int, warn func(...string)) (removed []string, err error) {
	dir := filepath.Dir(added.Path)
	files, err := list(dir)
	if err != nil {
		return nil, err
	}
	var older []File
	var otherClusters, ahead int
	for _, f := range files {
		switch {
		case f.Incarnation != added.Incarnation:
			otherClusters++
		case f.compare(added) < 0:
			older = append(older, f)
		case f.Index > added.Index:
			ahead++
		}
	}
	if otherClusters > 0 {
		warn(fmt.Sprintf("%s has snapshots of another cluster, or from before a restore (files: %d); "+
			"they are never pruned, so delete them when you no longer need them", dir, otherClusters))
	}
	if ahead > 0 {
		warn(fmt.Sprintf("%s has snapshots with a higher index than the new one (files: %d); "+
			"unless another backup was running, the cluster has lost changes", dir, ahead))
	}
	slices.SortFunc(older, func(a, b File) int { return b.compare(a) })
	kept := 1
	for _, f := range older {
		contents, err := verify(f.Path)
		isCorrupt := errors.Is(err, checkpoint.ErrBadStream) && !errors.Is(err, checkpoint.ErrVersion)
		switch {
		case errors.Is(err, fs.ErrNotExist): // removed by a concurrent run
		case err == nil && contents != f:
			warn(f.Path + " is not counted or pruned, because its contents do not match its name")
		case err != nil && (kept < keep || !isCorrupt):
			warn(fmt.Sprintf("%v; the file is not counted", err))
		case kept < keep:
			kept++
		default:
			if err := os.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return removed, err
			}
			removed = append(removed, f.Path)
		}
	}
	return removed, nil
}
