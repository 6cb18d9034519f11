package guard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// lockRetry is the pause between attempts to lock a file: no context can interrupt a wait in the kernel.
const lockRetry = 10 * time.Millisecond

var errBusy = errors.New("the file is locked")

// WithFile runs use, and returns its error, unless the fence file at path has seen a higher token: that is an ErrStale. The token is that
// of an exclusive lock. WithFile creates the file if it is missing, and syncs the token to disk before use runs.
//
// The file stays locked while use runs (on Unix by flock), and other calls, from any process, wait for that until their ctx ends. So keep
// use short: a process that is paused in it holds up the next holder. Never delete or replace the file.
func WithFile(ctx context.Context, path string, token uint64, use func() error) (err error) {
	f, err := openLocked(path)
	for errors.Is(err, errBusy) {
		select {
		case <-time.After(lockRetry):
			f, err = openLocked(path)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("guard: lock %q: %w", path, err)
	}
	defer func() {
		if failed := f.Close(); err == nil && failed != nil {
			err = fmt.Errorf("guard: unlock %q: %w", path, failed)
		}
	}()
	fence, err := readFence(f)
	if err != nil {
		return fmt.Errorf("guard: read the token in %q: %w", path, err)
	}
	if token < fence {
		return stale(path, token, fence)
	}
	if err := writeFence(f, token); err != nil {
		return fmt.Errorf("guard: raise the fence: %w", err)
	}
	return use()
}

func readFence(f *os.File) (uint64, error) {
	lines := bufio.NewScanner(f)
	if !lines.Scan() {
		return 0, lines.Err()
	}
	return strconv.ParseUint(strings.TrimSpace(lines.Text()), 10, 64)
}

// writeFence overwrites in place. A rename would leave the lock on the old file, and a crash after a truncation would lose the fence.
func writeFence(f *os.File, token uint64) error {
	if _, err := f.WriteAt(fmt.Appendln(nil, token), 0); err != nil {
		return err
	}
	return errors.Join(f.Sync(), syncDir(filepath.Dir(f.Name())))
}
