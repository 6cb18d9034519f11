//go:build unix && !solaris && !aix

package checkpoint_test

import (
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// TestCloseReleasesLock checks that Close unlocks the directory even if a duplicate of the
// descriptor is open, as it is in a child process between fork and exec.
func TestCloseReleasesLock(t *testing.T) {
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	dup, err := syscall.Dup(int(d.LockFile().Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(dup) }()
	if _, err := checkpoint.Open(checkpoint.Options{Dir: dir}); err == nil {
		t.Fatal("second Open succeeded, want error")
	}
	mustClose(t, d)
	mustClose(t, openDisk(t, dir))
}
