package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// ActAsOwner switches a command that root has started to the owner of a data directory, so that
// even a killed command leaves no files that the node cannot open. canWork reports whether that
// user can access the command's other resources. If not, the command continues as root, and must
// call [nodestore.ReturnToOwner] when it ends.
func ActAsOwner(c *command.Context, dataDir string, canWork func() error) {
	u, ok := owner.Other(dataDir)
	if !ok {
		return
	}
	nodestore.ReturnToOwner(dataDir) // root may have left files earlier
	err := u.Assume(func() error {
		if _, err := os.Stat(dataDir); errors.Is(err, fs.ErrPermission) {
			return err
		}
		return canWork()
	})
	if err != nil {
		c.Warnf("running as root instead of %v, who owns %s and gets the new files at the end: %v", u, dataDir, err)
	}
}

// CheckReadable returns an error if this process may not read one of the existing paths.
func CheckReadable(paths ...string) error {
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
			continue // opening a pipe can block
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		_ = f.Close() // f may be nil
	}
	return nil
}

// CheckWritable returns an error if another user keeps this process from writing or creating path.
func CheckWritable(path string) error {
	if path == "" {
		return nil
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		path = filepath.Dir(path)
	}
	if u, denied := owner.Denies(path); denied {
		return fmt.Errorf("%s belongs to %v", path, u)
	}
	return CheckReadable(path)
}
