package testdisk_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

// writeBlock writes and syncs one block.
func writeBlock(t *testing.T, f *os.File) error {
	t.Helper()
	if _, err := f.Write(make([]byte, 4096)); err != nil {
		return err
	}
	return f.Sync()
}

func create(t *testing.T, d *testdisk.Disk) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(d.Dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestDiskFillAndFree(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	for name, d := range map[string]*testdisk.Disk{"ext4": testdisk.Ext4(t, 16), "tmpfs": testdisk.Tmpfs(t, "4m")} {
		f := create(t, d)
		d.Fill(t)
		d.Fill(t) // Fill is idempotent
		if err := writeBlock(t, f); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: write after Fill = %v, want ENOSPC", name, err)
		}
		d.Free(t)
		if err := writeBlock(t, f); err != nil {
			t.Errorf("%s: write after Free: %v", name, err)
		}
	}
}

func TestDiskSlowAndFast(t *testing.T) {
	tier.Full(t)
	d := testdisk.Ext4(t, 16)
	f := create(t, d)
	d.Slow(t, 10)
	start := time.Now()
	for range 4 {
		if err := writeBlock(t, f); err != nil {
			t.Fatal(err)
		}
	}
	// The lower bound does not depend on the machine: four syncs need at least four writes, and
	// only the first can be immediate.
	if elapsed := time.Since(start); elapsed < 250*time.Millisecond {
		t.Errorf("four writes at 10 per second took %v, want at least 250ms", elapsed)
	}
	d.Fast(t)
	for range 200 { // would take 20s if the limit remained
		if err := writeBlock(t, f); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDiskPowerCutLosesUnsyncedData(t *testing.T) {
	tier.Full(t)
	d := testdisk.Ext4(t, 16)
	f := create(t, d)
	if err := writeBlock(t, f); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	d.CutPower(t)
	for range 2 { // the error is permanent
		if err := f.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("Sync after CutPower = %v, want EIO", err)
		}
	}
	_ = f.Close()
	d.Restart(t)
	if s, err := os.Stat(f.Name()); err != nil || s.Size() != 4096 {
		t.Errorf("after Restart: Stat() = %v, %v; want size 4096", s, err)
	}
}

// TestDiskThinReportsErrorOnce checks that fsync on a thin disk fails once and then succeeds,
// although the data is lost.
func TestDiskThinReportsErrorOnce(t *testing.T) {
	tier.Full(t)
	d, backing := testdisk.Thin(t, 64, "32m")
	f := create(t, d)
	if err := writeBlock(t, f); err != nil {
		t.Fatal(err)
	}
	backing.Fill(t)
	failed, succeededLater := 0, 0
	for range 200 { // some blocks are already allocated
		switch err := writeBlock(t, f); {
		case err == nil && failed > 0:
			succeededLater++
		case err != nil:
			failed++
		}
	}
	if failed == 0 || f.Sync() != nil {
		t.Errorf("got %d failed syncs, %d later successes and final Sync() = %v; want a failure, then success",
			failed, succeededLater, f.Sync())
	}
	backing.Free(t)
	if err := writeBlock(t, f); err != nil {
		t.Errorf("write after Free: %v", err)
	}
}
