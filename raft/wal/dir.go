package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/platform/dirlock"
)

// ErrInUse is wrapped by the error that DirFS returns if the directory is already locked, whether
// by this process or by another.
var ErrInUse = errors.New("wal: directory is in use")

// Dir is an [FS] backed by an exclusively locked operating system directory.
type Dir struct {
	path   string
	handle *os.File
}

// DirFS opens and locks the directory at path. If the directory does not exist, DirFS creates it
// with mode 0700; the parent must exist. Until the Dir is closed, other calls to DirFS for the same
// directory return an error wrapping [ErrInUse]. Closing a [Log] also closes its Dir.
//
// On systems without flock, DirFS cannot lock the directory. The operator must then ensure that
// only one process uses it.
func DirFS(path string) (*Dir, error) {
	switch err := os.Mkdir(path, 0o700); {
	case err == nil:
		if err := syncPath(filepath.Dir(path)); err != nil {
			return nil, err
		}
	case !errors.Is(err, os.ErrExist):
		return nil, err
	}
	handle, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := dirlock.Lock(handle, ErrInUse); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), dirlock.Close(handle))
	}
	return &Dir{path: path, handle: handle}, nil
}

// Close unlocks and closes the directory. It does not close open files.
func (d *Dir) Close() error { return dirlock.Close(d.handle) }

// Open opens the named file for reading and writing. If create is true, Open creates the file,
// which must not already exist.
func (d *Dir) Open(name string, create bool) (File, error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(filepath.Join(d.path, name), flags, 0o600)
	if err != nil {
		return nil, err
	}
	return &file{f}, nil
}

// Rename atomically renames a file.
func (d *Dir) Rename(from, to string) error {
	return os.Rename(filepath.Join(d.path, from), filepath.Join(d.path, to))
}

// Remove removes the named file.
func (d *Dir) Remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }

// List returns the names of all files in sorted order.
func (d *Dir) List() ([]string, error) {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, nil
}

// SyncDir makes the directory entries durable.
func (d *Dir) SyncDir() error { return d.handle.Sync() }

func syncPath(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// file is an os.File whose Sync uses fdatasync where available, to avoid writing unneeded metadata.
type file struct{ *os.File }

func (f *file) Sync() error { return dataSync(f.File) }

func (f *file) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
