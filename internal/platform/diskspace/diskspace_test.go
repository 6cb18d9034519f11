package diskspace_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/internal/platform/diskspace"
)

func TestFreeRequiresExistingDirectory(t *testing.T) {
	dir := t.TempDir()
	free, err := diskspace.Free(dir)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this system does not report free space")
	}
	if err != nil || free == 0 {
		t.Fatalf("Free = %d, %v; want a positive value", free, err)
	}
	if _, err := diskspace.Free(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Free of missing directory: got error %v, want ErrNotExist", err)
	}
}

func TestTotalOfMissingDirectory(t *testing.T) {
	dir := t.TempDir()
	want, err := diskspace.Total(dir)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this system does not report volume sizes")
	}
	if got, err := diskspace.Total(filepath.Join(dir, "not", "yet")); err != nil || got == 0 || got != want {
		t.Errorf("Total = %d, %v; want %d", got, err, want)
	}
}
