package checkpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lockd/lockd/raft"
)

// allocateLog allocates disk blocks for the current memtable log of the Badger store in dir. It
// returns an error, wrapping raft.ErrDiskFull, only if the disk is full.
//
// Badger memory-maps the log as a sparse file and writes to it from a background goroutine. If the
// disk fills up after the check for free space, a write to an unallocated page kills the process
// with SIGBUS. Allocating the blocks in advance prevents this, except in a commit that starts a new
// log, or on a file system that is copy-on-write or lacks fallocate. The store is consistent after
// such a crash.
func allocateLog(dir string) error {
	entries, _ := os.ReadDir(dir) // on error, let the commit report the problem
	var newestLog string
	for _, e := range entries {
		// ReadDir sorts by name and the names are zero-padded, so the last match is the newest.
		if filepath.Ext(e.Name()) == ".mem" && len(e.Name()) >= len(newestLog) {
			newestLog = e.Name()
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, newestLog), os.O_WRONLY, 0)
	if err == nil {
		const keepSize = 1 // FALLOC_FL_KEEP_SIZE
		err = errors.Join(syscall.Fallocate(int(f.Fd()), keepSize, 0, memTableLogBytes), f.Close())
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("checkpoint: allocate %s: %w: %w", newestLog, raft.ErrDiskFull, err)
	}
	return nil
}
