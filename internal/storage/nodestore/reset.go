package nodestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/lockd/lockd/internal/platform/fsync"
	"github.com/lockd/lockd/internal/platform/owner"
)

// Reset archives the node in the data directory at path, which it creates if necessary; see
// [Dir.Archive]. It rejects a directory with files that are not a node's. Unlike [OpenDir], it
// accepts the remains of a node that has lost its identity file.
func Reset(path string) (archive string, moved []string, err error) {
	d, err := lockDir(path, (*Dir).checkOnlyNodeFiles)
	if err != nil {
		return "", nil, err
	}
	archive, moved, err = d.Archive("reset")
	return archive, moved, errors.Join(err, d.Close())
}

func (d *Dir) checkOnlyNodeFiles() error {
	names, err := d.filesToArchive()
	if foreign := slices.DeleteFunc(names, isNodeFile); len(foreign) > 0 {
		return fmt.Errorf("directory contains files that do not belong to a node: %s; "+
			"check the path, or move these files out", listNames(foreign))
	}
	return err
}

// HasNodeFiles reports whether the directory at path contains a node or its remains.
func HasNodeFiles(path string) bool {
	entries, _ := os.ReadDir(path) // Reset reports an inaccessible directory
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isNodeFile(e.Name()) })
}

// Archive moves the node's files into a new subdirectory, whose name includes purpose. It returns
// that archive and the names of the moved files. The lock history and earlier archives stay.
//
// The archive is created even if it stays empty, because it keeps the next node in the directory
// from creating a cluster; see [Dir.WasMemberOf].
func (d *Dir) Archive(purpose string) (archive string, moved []string, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("reset data directory %s: %w", d.Path, err)
		}
	}()
	if moved, err = d.filesToArchive(); err != nil {
		return "", nil, err
	}
	if archive, err = os.MkdirTemp(d.Path, ArchivePrefix+purpose+"-"); err != nil {
		return "", nil, err
	}
	owner.InheritAll(d.Path, filepath.Base(archive))
	if err := moveAll(d.Path, archive, moved); err != nil {
		return "", nil, errors.Join(err, os.Remove(archive))
	}
	return archive, moved, errors.Join(fsync.Path(archive), fsync.Path(d.Path))
}

// moveAll moves the named files to another directory. If one cannot be moved, as when it is a mount
// point, the others return.
func moveAll(from, to string, names []string) error {
	for i, name := range names {
		err := os.Rename(filepath.Join(from, name), filepath.Join(to, name))
		if err == nil {
			continue
		}
		for _, moved := range names[:i] {
			err = errors.Join(err, os.Rename(filepath.Join(to, moved), filepath.Join(from, moved)))
		}
		return err
	}
	return nil
}

// filesToArchive returns the files that Archive moves, in order. The identity comes last, so that a
// directory whose reset was interrupted is still recognized as a node's.
func (d *Dir) filesToArchive() ([]string, error) {
	names, err := d.dir.List()
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, d.outlastsNode)
	if i := slices.Index(names, IdentityFile); i >= 0 {
		names = append(slices.Delete(names, i, i+1), IdentityFile)
	}
	return names, nil
}

// tempSuffixPattern matches the suffix of a file that is being written.
var tempSuffixPattern = regexp.MustCompile(`\.(tmp|\d+)$`)

// isNodeFile reports whether name is one of [nodeFiles], or the temporary file for one of them.
func isNodeFile(name string) bool {
	return slices.Contains(nodeFiles(), tempSuffixPattern.ReplaceAllString(name, ""))
}
