package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/dgraph-io/badger/v4"

	"github.com/lockd/lockd/raft"
)

const (
	// reservedFDs is the number of file descriptors that are reserved for Badger.
	reservedFDs = 32
	// minReservedFDs is the number of descriptors that Badger may need at one time, for a log, a
	// table and their directories.
	minReservedFDs = 8
)

// preflight checks and repairs a store directory before Badger opens it. Without these checks,
// Badger would treat some leftovers of a crash as corruption, convert system errors to plain text,
// and terminate the process if it cannot open a file.
func preflight(o badger.Options) error {
	entries, err := os.ReadDir(o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var openFiles []*os.File
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		path := filepath.Join(o.Dir, e.Name())
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			openFiles = append(openFiles, f)
			err = removeEmptyLog(f)
		}
		if err != nil {
			return errors.Join(err, closeAll(openFiles))
		}
	}
	if err := errors.Join(checkFDs(o.Dir), closeAll(openFiles)); err != nil {
		return err
	}
	return checkTables(o)
}

// removeEmptyLog removes f if it is an empty Badger log. A crash leaves such a file if Badger had
// just created the log or had truncated it before removing it.
func removeEmptyLog(f *os.File) error {
	if name := f.Name(); !strings.HasSuffix(name, ".mem") && !strings.HasSuffix(name, ".vlog") {
		return nil
	}
	info, err := f.Stat()
	if err != nil || info.Size() > 0 {
		return err
	}
	return os.Remove(f.Name())
}

// fdReserve holds file descriptors open on Badger's behalf, so that Badger can create files even if
// the rest of the process has exhausted the limit.
type fdReserve struct{ files []*os.File }

// refill opens descriptors until the reserve is full. If it cannot obtain minReservedFDs, it
// returns an error wrapping raft.ErrResourceExhausted.
func (r *fdReserve) refill(dir string) error {
	var err error
	for err == nil && len(r.files) < reservedFDs {
		var f *os.File
		if f, err = os.Open(dir); err == nil {
			r.files = append(r.files, f)
		}
	}
	if len(r.files) < minReservedFDs {
		return fmt.Errorf("checkpoint: %w: %w", raft.ErrResourceExhausted, err)
	}
	return nil
}

// release closes the reserved descriptors. Call it immediately before Badger may need them.
func (r *fdReserve) release() error {
	files := r.files
	r.files = nil
	return closeAll(files)
}

// checkFDs returns an error wrapping raft.ErrResourceExhausted if the process cannot open as many
// files as Badger may need.
func checkFDs(dir string) error {
	var r fdReserve
	return errors.Join(r.refill(dir), r.release())
}

func closeAll(files []*os.File) error {
	var err error
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// isEnvironmentError reports whether err is caused by the environment rather than by corrupt files:
// another process, permissions, or a lack of disk space, descriptors or memory. It also matches
// error text, because Badger does not wrap system errors.
func isEnvironmentError(err error) bool {
	for _, e := range []error{raft.ErrDiskFull, raft.ErrResourceExhausted, errFault, fs.ErrPermission} {
		if errors.Is(err, e) {
			return true
		}
	}
	for _, e := range []syscall.Errno{
		syscall.EWOULDBLOCK, syscall.EMFILE, syscall.ENFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG,
		syscall.ENOMEM, syscall.EROFS, syscall.EACCES, syscall.EPERM, syscall.EINTR,
	} {
		if errors.Is(err, e) || strings.Contains(err.Error(), e.Error()) {
			return true
		}
	}
	return false
}
