package faultfs_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/test/faultfs"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

func mount(t *testing.T) (f *faultfs.FS, backingDir string) {
	t.Helper()
	testdisk.RequireRoot(t)
	backingDir = t.TempDir()
	return faultfs.Mount(t, backingDir), backingDir
}

func create(t *testing.T, f *faultfs.FS, name string) *os.File {
	t.Helper()
	file, err := os.Create(filepath.Join(f.Dir, name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	return file
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDiskFUSESyncFails(t *testing.T) {
	tier.Full(t)
	f, _ := mount(t)
	file, other := create(t, f, "a.log"), create(t, f, "b")
	must(t, file.Sync())
	fault := f.Inject(faultfs.Fault{Call: faultfs.Sync, File: "*.log", After: 1, Times: 1, Error: syscall.EIO})
	must(t, file.Sync())
	must(t, other.Sync())
	if err := file.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("second Sync() = %v, want EIO", err)
	}
	<-fault.Hit()
	must(t, file.Sync()) // the fault applies only once
	if n := f.Hits(fault); n != 1 {
		t.Errorf("Hits() = %d, want 1", n)
	}
}

func TestDiskFUSETornWrite(t *testing.T) {
	tier.Full(t)
	f, backingDir := mount(t)
	file := create(t, f, "a")
	f.Inject(faultfs.Fault{Call: faultfs.Write, Error: syscall.ENOSPC, Torn: 100})
	if _, err := file.Write(make([]byte, 4096)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Write() = %v, want ENOSPC", err)
	}
	if s, err := os.Stat(filepath.Join(backingDir, "a")); err != nil || s.Size() != 100 {
		t.Errorf("Stat() = %v, %v; want size 100", s, err)
	}
	f.Heal()
	if _, err := file.Write(make([]byte, 4096)); err != nil {
		t.Error(err)
	}
}

func TestDiskFUSEReadFlipsABit(t *testing.T) {
	tier.Full(t)
	f, backingDir := mount(t)
	must(t, os.WriteFile(filepath.Join(backingDir, "a"), []byte("0123456789"), 0o600))
	f.Inject(faultfs.Fault{Call: faultfs.Read, Flip: 3})
	if b, err := os.ReadFile(filepath.Join(f.Dir, "a")); err != nil || string(b) != "0122456789" {
		t.Errorf("ReadFile() = %q, %v; want a flipped bit at offset 3", b, err)
	}
	f.Heal()
	if b, err := os.ReadFile(filepath.Join(f.Dir, "a")); err != nil || string(b) != "0123456789" {
		t.Errorf("after Heal: ReadFile() = %q, %v; want the original data", b, err)
	}
	f.Inject(faultfs.Fault{Call: faultfs.Read, Error: syscall.EIO})
	if _, err := os.ReadFile(filepath.Join(f.Dir, "a")); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
}

func TestDiskFUSERename(t *testing.T) {
	tier.Full(t)
	f, _ := mount(t)
	create(t, f, "a.tmp")
	f.Inject(faultfs.Fault{Call: faultfs.Rename, File: "a", Error: syscall.EIO})
	rename := func() error { return os.Rename(filepath.Join(f.Dir, "a.tmp"), filepath.Join(f.Dir, "a")) }
	if err := rename(); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
	f.Heal()
	must(t, rename())
}

func TestDiskFUSEDelay(t *testing.T) {
	tier.Full(t)
	f, _ := mount(t)
	file := create(t, f, "a")
	f.Inject(faultfs.Fault{Call: faultfs.Sync, Delay: 100 * time.Millisecond})
	start := time.Now()
	must(t, file.Sync())
	if elapsed := time.Since(start); elapsed < 100*time.Millisecond {
		t.Errorf("Sync took %v, want at least 100ms", elapsed)
	}
}

// mmapEnv names a file that the test binary writes through a memory mapping instead of running
// tests. This needs a separate process, because a page fault could deadlock the process that serves
// the file.
const mmapEnv = "LOCKD_FAULTFS_MAP"

func TestMain(m *testing.M) {
	path := os.Getenv(mmapEnv)
	if path == "" {
		os.Exit(m.Run())
	}
	if err := mapAndWrite(path); err != nil {
		fmt.Println(err)
	}
}

// mapAndWrite writes through a mapping immediately, and again after it reads a byte from stdin.
func mapAndWrite(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	m, err := unix.Mmap(int(file.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	copy(m, "first")
	if err := unix.Msync(m, unix.MS_SYNC); err != nil {
		return err
	}
	fmt.Println("written")
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		return err
	}
	copy(m, "other")
	return unix.Msync(m, unix.MS_SYNC)
}

// TestDiskFUSEMapping checks that writeback of a mapping passes through the file system, and does
// not go directly to the backing file.
func TestDiskFUSEMapping(t *testing.T) {
	tier.Full(t)
	f, backingDir := mount(t)
	file := create(t, f, "a")
	must(t, file.Truncate(4096))
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), mmapEnv+"="+file.Name())
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	lines := bufio.NewScanner(out)
	if !lines.Scan() || lines.Text() != "written" {
		t.Fatalf("without a fault: child printed %q, want written", lines.Text())
	}
	fault := f.Inject(faultfs.Fault{Call: faultfs.Write, Error: syscall.EIO})
	_, err = in.Write([]byte{0})
	must(t, err)
	if !lines.Scan() || lines.Text() != syscall.EIO.Error() || f.Hits(fault) == 0 {
		t.Errorf("with a fault: child printed %q after %d hits, want EIO and at least one hit",
			lines.Text(), f.Hits(fault))
	}
	must(t, cmd.Wait())
	if b, err := os.ReadFile(filepath.Join(backingDir, "a")); err != nil || !bytes.HasPrefix(b, []byte("first")) {
		t.Errorf("backing file starts with %q, %v; want first", b[:5], err)
	}
}

// TestDiskFUSEShortWrite checks a large write that the kernel splits into several calls. If a call
// after the first fails, the result is a short write. os.File then writes the rest and reports no
// error.
func TestDiskFUSEShortWrite(t *testing.T) {
	tier.Full(t)
	f, backingDir := mount(t)
	file := create(t, f, "a")
	fault := f.Inject(faultfs.Fault{Call: faultfs.Write, After: 1, Times: 1, Error: syscall.EIO})
	data := bytes.Repeat([]byte("0123456789abcdef"), 4<<20/16)
	if n, err := file.Write(data); err != nil || n != len(data) || f.Hits(fault) != 1 {
		t.Errorf("Write() = %d, %v with %d hits; want a complete write with 1 hit", n, err, f.Hits(fault))
	}
	if b, err := os.ReadFile(filepath.Join(backingDir, "a")); err != nil || !bytes.Equal(b, data) {
		t.Errorf("backing file has %d bytes that differ from the data (error: %v)", len(b), err)
	}
}
