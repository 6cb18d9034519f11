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
// with SIGBUS. That can still happen in a commit that starts a new log, or if the file system is
// copy-on-write or does not support fallocate. The store is consistent after such a crash.
func allocateLog(dir string) error {
	entries, _ := os.ReadDir(dir) // other errors are left for the commit to report
	var newestLog string
	for _, e := range entries {
		// Names are zero-padded and sorted.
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
