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

// lockRetryInterval is the delay between attempts to lock a file. WithFile polls because a context
// cannot interrupt a blocking lock call.
const lockRetryInterval = 10 * time.Millisecond

var errBusy = errors.New("file is locked")

// WithFile checks token against the fence file at path. If the file contains a higher token,
// WithFile returns an error that wraps [ErrStale]. Otherwise it stores token, syncs the file to
// disk, calls fn and returns its error. The file is created if it does not exist. The token must
// belong to an exclusive lock.
//
// The file stays locked while fn runs, using flock on Unix. Concurrent calls from any process wait
// until the file is unlocked or their context is canceled. Keep fn short, because a process that is
// paused inside it blocks the next holder.
//
// Never delete or replace the fence file.
func WithFile(ctx context.Context, path string, token uint64, fn func() error) (err error) {
	f, err := openLocked(path)
	for errors.Is(err, errBusy) {
		select {
		case <-time.After(lockRetryInterval):
			f, err = openLocked(path)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("guard: lock %q: %w", path, err)
	}
	defer func() {
		if closeErr := f.Close(); err == nil && closeErr != nil {
			err = fmt.Errorf("guard: unlock %q: %w", path, closeErr)
		}
	}()
	fence, err := readFence(f)
	if err != nil {
		return fmt.Errorf("guard: read token from %q: %w", path, err)
	}
	if token < fence {
		return staleError(path, token, fence)
	}
	if err := writeFence(f, token); err != nil {
		return fmt.Errorf("guard: write token: %w", err)
	}
	return fn()
}

func readFence(f *os.File) (uint64, error) {
	lines := bufio.NewScanner(f)
	if !lines.Scan() {
		return 0, lines.Err()
	}
	return strconv.ParseUint(strings.TrimSpace(lines.Text()), 10, 64)
}

// writeFence overwrites the token in place. It does not replace the file, because the file lock
// would stay on the old file. It does not truncate the file, because a crash could then lose the
// token.
func writeFence(f *os.File, token uint64) error {
	if _, err := f.WriteAt(fmt.Appendln(nil, token), 0); err != nil {
		return err
	}
	return errors.Join(f.Sync(), syncDir(filepath.Dir(f.Name())))
}
