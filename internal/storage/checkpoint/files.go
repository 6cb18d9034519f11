package checkpoint

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/internal/platform/fsync"
)

// files performs file operations in one directory. Each operation is a step that tests can trace or
// interrupt with a crash.
type files struct {
	dir string
	// trace, if not nil, is called before each step. It is used by tests.
	trace func(step string)
}

func (f files) path(name string) string { return filepath.Join(f.dir, name) }

func (f files) step(op, name string) {
	if f.trace != nil {
		f.trace(op + " " + name)
	}
}

// replace atomically and durably replaces the named file with the output of write. If verify is not
// nil, it is called to check the new contents before the rename.
func (f files) replace(name string, write func(*os.File) error, verify func(*os.File) error) error {
	tmp := name + ".tmp"
	f.step("write", tmp)
	w, err := os.OpenFile(f.path(tmp), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = write(w); err == nil {
		f.step("sync", tmp)
		err = w.Sync()
	}
	if err == nil && verify != nil {
		if _, err = w.Seek(0, 0); err == nil {
			err = verify(w)
		}
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return errors.Join(err, os.Remove(f.path(tmp)))
	}
	return f.rename(tmp, name)
}

// rename renames a file and syncs the directory.
func (f files) rename(from, to string) error {
	f.step("rename", from+" "+to)
	if err := os.Rename(f.path(from), f.path(to)); err != nil {
		return err
	}
	return f.sync(".")
}

func (f files) sync(name string) error {
	f.step("sync", name)
	return fsync.Path(f.path(name))
}

// syncTree syncs the named directory, all files in it, and its parent.
func (f files) syncTree(name string) error {
	f.step("sync-files", name)
	err := filepath.WalkDir(f.path(name), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return fsync.Path(path)
	})
	return errors.Join(err, f.sync(name), f.sync("."))
}

func (f files) remove(name string) error {
	f.step("remove", name)
	return os.RemoveAll(f.path(name))
}
