package testdisk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Disk is a small file system that is mounted at Dir until the test ends. Faults can be injected
// and removed while it is in use:
//
//   - Fill and Free use up and release all free space.
//   - Slow and Fast set and remove a limit on writes per second.
//   - Freeze and Thaw block and unblock writes.
//   - CutPower discards unsynced data and fails all further I/O until Restart. Every user of the
//     disk must exit between the two calls.
//
// Faults are undone when the test ends, even if it fails. Slow, Freeze and CutPower require ext4.
type Disk struct {
	Dir string

	image, options string
}

// RequireRoot skips the test unless LOCKD_ROOT=1 is set.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Getenv("LOCKD_ROOT") != "1" {
		t.Skip("mounting file systems requires root; set LOCKD_ROOT=1")
	}
}

// Ext4 creates an ext4 file system in a file and mounts it with the loop option and the given mount
// options.
func Ext4(t testing.TB, megabytes int64, options ...string) *Disk {
	t.Helper()
	RequireRoot(t)
	return newExt4(t, t.TempDir(), megabytes, 0, options)
}

// Thin creates a thinly provisioned ext4 file system. It also returns backing, a tmpfs of the given
// size that provides each block when the block is first written. Once backing is full, writes to
// new blocks fail asynchronously in the kernel. The file's next fsync returns an error. The fsync
// after that succeeds, although the data is lost.
func Thin(t testing.TB, megabytes int64, size string) (disk, backing *Disk) {
	t.Helper()
	backing = Tmpfs(t, size)
	// Preallocate the metadata. A failed metadata write would shut down the whole file system.
	const metadataMB = 16
	return newExt4(t, backing.Dir, megabytes, metadataMB, nil, "-N", "1024", "-J",
		"size=4,location=8M", "-E", "nodiscard,lazy_itable_init=1"), backing
}

// newExt4 creates and mounts an ext4 image in dir, and preallocates its first preallocMB megabytes.
func newExt4(t testing.TB, dir string, megabytes, preallocMB int64, options []string, mkfsArgs ...string) *Disk {
	t.Helper()
	d := &Disk{
		Dir:     t.TempDir(),
		image:   filepath.Join(dir, "image"),
		options: strings.Join(append([]string{"loop"}, options...), ","),
	}
	f, err := os.Create(d.image)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(megabytes<<20), f.Close()); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "mkfs.ext4", append(mkfsArgs, "-q", "-m", "0", d.image)...)
	if preallocMB > 0 {
		mustRun(t, "fallocate", "--keep-size", "--length", fmt.Sprint(preallocMB<<20), d.image)
	}
	d.mount(t)
	d.unmountOnCleanup(t)
	return d
}

// Tmpfs mounts an in-memory file system. size uses the syntax of mount(8), such as "4m".
func Tmpfs(t testing.TB, size string) *Disk {
	t.Helper()
	RequireRoot(t)
	d := &Disk{Dir: t.TempDir()}
	mustRun(t, "mount", "-t", "tmpfs", "-o", "size="+size, "tmpfs", d.Dir)
	d.unmountOnCleanup(t)
	return d
}

// unmountOnCleanup unmounts the disk lazily when the test ends, because a failed test may leave
// files open.
func (d *Disk) unmountOnCleanup(t testing.TB) {
	t.Cleanup(func() { mustRun(t, "umount", "-l", d.Dir) })
}

func (d *Disk) mount(t testing.TB) {
	t.Helper()
	mustRun(t, "mount", "-o", d.options, d.image, d.Dir)
}

// CutPower simulates power loss on ext4. Data that has not reached the device is lost, including
// the journal, and all further I/O fails.
func (d *Disk) CutPower(t testing.TB) {
	t.Helper()
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	dir, err := os.Open(d.Dir)
	if err != nil {
		t.Fatal(err)
	}
	noLogFlush := uint32(2)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), shutdown, uintptr(unsafe.Pointer(&noLogFlush)))
	if err := dir.Close(); errno != 0 || err != nil {
		t.Fatalf("shut down file system: ioctl: %v, close: %v", errno, err)
	}
}

// Restart remounts the file system, as a reboot after power loss would. The disk must not be in
// use.
func (d *Disk) Restart(t testing.TB) {
	t.Helper()
	mustRun(t, "umount", d.Dir)
	d.mount(t)
}

func mustRun(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(context.WithoutCancel(t.Context()), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}

// Freeze blocks all writes until Thaw, like a hung disk.
func (d *Disk) Freeze(t testing.TB) {
	t.Helper()
	t.Cleanup(func() { // a frozen file system cannot be unmounted
		_ = exec.CommandContext(context.WithoutCancel(t.Context()), "fsfreeze", "--unfreeze", d.Dir).Run()
	})
	mustRun(t, "fsfreeze", "--freeze", d.Dir)
}

// Thaw undoes Freeze.
func (d *Disk) Thaw(t testing.TB) {
	t.Helper()
	mustRun(t, "fsfreeze", "--unfreeze", d.Dir)
}

// fillerFile is the name of the file that Fill creates.
const fillerFile = "ballast"

// Fill allocates all free space, so that writes fail with ENOSPC until Free is called.
func (d *Disk) Fill(t testing.TB) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(d.Dir, fillerFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	end, err := f.Seek(0, 2)
	if err != nil {
		t.Fatal(err)
	}
	for chunk := int64(1 << 40); chunk > 0; { // halve the chunk until no byte is left
		switch err := unix.Fallocate(int(f.Fd()), 0, end, chunk); {
		case err == nil:
			end += chunk
		case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EFBIG):
			chunk /= 2
		case !errors.Is(err, unix.EINTR):
			t.Fatalf("fill %s: %v", d.Dir, err)
		}
	}
}

// Free undoes Fill.
func (d *Disk) Free(t testing.TB) {
	t.Helper()
	if err := os.Remove(filepath.Join(d.Dir, fillerFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}

// Slow limits the device to writesPerSecond until Fast is called. An fsync takes one or two writes.
// Slow requires the cgroup v1 blkio controller, and affects only processes in the caller's cgroup.
func (d *Disk) Slow(t testing.TB, writesPerSecond int) {
	t.Helper()
	if writesPerSecond < 1 {
		t.Fatalf("invalid limit of %d writes per second; use Freeze to block writes", writesPerSecond)
	}
	t.Cleanup(func() { d.throttle(t, 0) })
	d.throttle(t, writesPerSecond)
}

// Fast undoes Slow.
func (d *Disk) Fast(t testing.TB) {
	t.Helper()
	d.throttle(t, 0)
}

// throttle limits the device's writes per second. Zero removes the limit.
func (d *Disk) throttle(t testing.TB, writesPerSecond int) {
	t.Helper()
	var s unix.Stat_t
	if err := unix.Stat(d.Dir, &s); err != nil {
		t.Fatal(err)
	}
	limit := fmt.Sprintf("%d:%d %d", unix.Major(s.Dev), unix.Minor(s.Dev), writesPerSecond)
	control := filepath.Join("/sys/fs/cgroup/blkio", cgroupPath(t, "blkio"), "blkio.throttle.write_iops_device")
	if err := os.WriteFile(control, []byte(limit), 0o600); err != nil {
		t.Fatalf("throttle writes to %s: %v", d.Dir, err)
	}
}

// cgroupPath returns the path of this process's cgroup for a cgroup v1 controller.
func cgroupPath(t testing.TB, controller string) string {
	t.Helper()
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) { // for example, "7:blkio:/path"
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 && f[1] == controller {
			return f[2]
		}
	}
	t.Fatalf("cgroup v1 controller %s not found in:\n%s", controller, text)
	return ""
}
