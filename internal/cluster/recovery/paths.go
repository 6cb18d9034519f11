package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/platform/fsync"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasIdentity(dir string) bool { return exists(filepath.Join(dir, nodestore.IdentityFile)) }

// unusedPath returns prefix followed by the lowest positive number for which no file exists.
func unusedPath(prefix string) string {
	for i := 1; ; i++ {
		if name := fmt.Sprint(prefix, i); !exists(name) {
			return name
		}
	}
}

// renameSync is like os.Rename, but also syncs both parent directories.
func renameSync(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(fsync.Path(filepath.Dir(to)), fsync.Path(filepath.Dir(from)))
}

// cleanDirPath cleans path so that its last element is the directory's name rather than "." or
// "..".
func cleanDirPath(path string) string {
	path = filepath.Clean(path)
	if base := filepath.Base(path); base == "." || base == ".." {
		if abs, err := filepath.Abs(path); err == nil {
			return abs
		}
	}
	return path
}

// resolveLinks resolves symbolic links in the last element of path, even if the target does not
// exist.
func resolveLinks(path string) string {
	const maxLinks = 40 // the kernel's limit
	path = cleanDirPath(path)
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = cleanDirPath(target)
	}
	return path
}
