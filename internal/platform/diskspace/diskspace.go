package diskspace

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// Free returns the number of bytes available to unprivileged users on the file system that contains
// dir.
func Free(dir string) (uint64, error) { return free(dir) }

// Total returns the size in bytes of the file system that contains dir or, if dir does not exist,
// its nearest existing parent.
func Total(dir string) (uint64, error) {
	if dir == "" {
		return 0, fs.ErrNotExist
	}
	for {
		size, err := total(dir)
		parent := filepath.Dir(dir)
		if !errors.Is(err, fs.ErrNotExist) || parent == dir {
			return size, err
		}
		dir = parent
	}
}
