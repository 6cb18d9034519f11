//go:build unix && !solaris && !aix

package wal_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/lockd/lockd/raft/wal"
)

// TestCloseReleasesLock checks that Close unlocks the directory even if a duplicate of the
// descriptor is open, as it is in a child process between fork and exec.
func TestCloseReleasesLock(t *testing.T) {
	path := t.TempDir()
	dir, err := wal.DirFS(path)
	if err != nil {
		t.Fatal(err)
	}
	dup, err := syscall.Dup(int(dir.Handle().Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(dup) }()
	if _, err := wal.DirFS(path); !errors.Is(err, wal.ErrInUse) {
		t.Fatalf("second DirFS: got error %v, want ErrInUse", err)
	}
	if err := dir.Close(); err != nil {
		t.Fatal(err)
	}
	reopened, err := wal.DirFS(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := reopened.Close(); err != nil {
		t.Fatal(err)
	}
}
