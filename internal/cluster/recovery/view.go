package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/platform/owner"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

const (
	// sharedMemoryDir is writable even in a container with a read-only root file system.
	sharedMemoryDir = "/dev/shm"
	// minViewSpace is the free space in bytes for the files that opening a node creates.
	minViewSpace = 48 << 20
)

// A view provides the files of a stopped node for reading. Opening a checkpoint or a log writes to
// it, so a view is a temporary copy.
type view struct {
	*nodestore.Dir
	original string // path of the node's data directory
	tempDir  string // contains the copy; empty if Dir is the original
}

// openView returns a view of d. If no copy can be made, the view is d itself, because a recovery
// must be possible with the data volume alone. Root never opens another user's files in place.
func openView(d *nodestore.Dir) (*view, error) {
	v, err := copyToView(d.Path, os.TempDir())
	if err == nil {
		return v, nil
	}
	if v, err := copyToView(d.Path, sharedMemoryDir); err == nil {
		return v, nil
	}
	ownersErr := nodestore.CheckOwners(d.Path)
	if _, isOther := owner.Other(d.Path); isOther || ownersErr != nil {
		return nil, errors.Join(fmt.Errorf("copy %s to the temporary directory (TMPDIR): %w", d.Path, err), ownersErr)
	}
	return &view{Dir: d, original: d.Path}, nil
}

// copyToView copies the node in dir to a new private subdirectory of parent.
func copyToView(dir, parent string) (_ *view, err error) {
	v := &view{original: dir}
	if v.tempDir, err = os.MkdirTemp(parent, "lockd-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(v.tempDir))
		}
	}()
	path := filepath.Join(v.tempDir, "node")
	if err := copyNode(path, dir); err != nil {
		return nil, err
	}
	if free, err := diskspace.Free(path); err == nil && free < minViewSpace {
		return nil, fmt.Errorf("%s has too little free space", parent)
	}
	if v.Dir, err = nodestore.OpenDir(path); err != nil {
		return nil, err
	}
	return v, nil
}

// Close removes the copy. The original directory stays open.
func (v *view) Close() error {
	if v.tempDir == "" {
		return nil
	}
	return errors.Join(v.Dir.Close(), os.RemoveAll(v.tempDir))
}

// explain makes an error from reading the copy refer to the original files. It returns nil for nil.
func (v *view) explain(err error) error {
	if err == nil || v.tempDir == "" {
		return err
	}
	text := err.Error()
	if corrupt, ok := errors.AsType[*checkpoint.CorruptError](err); ok { // only the copy was quarantined
		text = fmt.Sprintf("%v: %v", checkpoint.ErrCorrupt, corrupt.Err)
	}
	return &viewError{text: strings.ReplaceAll(text, v.Path, v.original), cause: err}
}

type viewError struct {
	text  string
	cause error
}

func (e *viewError) Error() string { return e.text }
func (e *viewError) Unwrap() error { return e.cause }
