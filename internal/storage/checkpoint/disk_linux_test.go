package checkpoint_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// cutPowerAfter runs a scenario in a child process, simulates a power failure after the given
// number of output lines, and returns those lines.
//
// Later output is ignored. In a real power failure it would never be printed. It is also
// unreliable, because a sync that is in flight when ext4 shuts down may falsely report success.
func cutPowerAfter(t *testing.T, disk *testdisk.Disk, scenario string, lines int) string {
	t.Helper()
	c := childCommand(t, scenario, filepath.Join(disk.Dir, "state"), 0)
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	for s := bufio.NewScanner(out); s.Scan(); {
		if lines > 0 && !strings.HasPrefix(s.Text(), "error") {
			fmt.Fprintln(&output, s.Text())
		}
		if lines--; lines == 0 {
			disk.CutPower(t)
			if err := c.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := c.Wait(); err == nil {
		t.Fatalf("child exited before it was killed:\n%s", output.String())
	}
	disk.Restart(t)
	return output.String()
}

// TestDiskPowerCutWhileFlushing checks that every acknowledged change set survives a power cut.
func TestDiskPowerCutWhileFlushing(t *testing.T) {
	tier.System(t)
	disk := testdisk.Ext4(t, 128)
	for round := range 4 {
		out := cutPowerAfter(t, disk, "flush", 10+60*round)
		d := openDisk(t, filepath.Join(disk.Dir, "state"))
		head := d.Head()
		if head.Index < lastReported(out, "durable") {
			t.Fatalf("round %d: recovered index %d, want at least %d", round, head.Index, lastReported(out, "durable"))
		}
		modelAt(head.Index).check(t, d, false)
		mustClose(t, d)
	}
}

// TestDiskPowerCutAfterInstall checks that the files and directory entries of a restored state are
// durable once Commit returns.
func TestDiskPowerCutAfterInstall(t *testing.T) {
	tier.System(t)
	for lines := 3; lines <= 5; lines++ { // cut after "backup", "committing" or "durable"
		disk := testdisk.Ext4(t, 128)
		out := cutPowerAfter(t, disk, "lifecycle", lines)
		dir := filepath.Join(disk.Dir, "state")
		d := openDisk(t, dir)
		head := d.Head()
		m := modelAt(min(head.Index, localIndex))
		if head.Index >= restoredIndex {
			m, _ = restoredState()
		}
		if head.Index == restoredIndex+1 {
			m.step(restoredIndex + 1)
		}
		if head.Index < lastReported(out, "durable") {
			t.Fatalf("recovered index %d, which is older than the child acknowledged:\n%s", head.Index, out)
		}
		m.check(t, d, head.Index == restoredIndex)
		if lastReported(out, "backup") > 0 {
			checkBackup(t, d, localIndex)
		}
		checkNoLeftovers(t, dir)
		mustClose(t, d)
	}
}

// TestDiskFull checks that a full file system causes an error rather than a crash, that
// acknowledged change sets survive, and that flushing resumes once space is freed.
func TestDiskFull(t *testing.T) {
	tier.System(t)
	disk := testdisk.Ext4(t, 400)
	ballast := filepath.Join(disk.Dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 150<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(disk.Dir, "state")
	c := childCommand(t, "fill", dir, 0)
	c.Env = append(c.Env, childReserveEnv+"=default")
	out, err := c.CombinedOutput()
	lastIndex := lastReported(string(out), "full")
	if err != nil || lastIndex < 10 || lastIndex != lastReported(string(out), "durable") {
		t.Fatalf("child flushed %d change sets, want at least 10 and a clean exit: %v: %s", lastIndex, err, out)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	d, err := checkpoint.Open(checkpoint.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	m := newModel()
	for index := raft.Index(1); index <= lastIndex; index++ {
		m.apply(index, bulkRecords(index)...)
	}
	m.check(t, d, false)
	mustFlush(t, d, m.apply(lastIndex+1, bulkRecords(lastIndex+1)...))
	mustClose(t, d)
}

// TestDiskFullAtStartup checks that Open on a full file system returns ErrDiskFull without changing
// the store, and succeeds once space is freed.
func TestDiskFullAtStartup(t *testing.T) {
	tier.System(t)
	disk := testdisk.Ext4(t, 400)
	o := checkpoint.Options{Dir: filepath.Join(disk.Dir, "state")}
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	m := newModel()
	m.check(t, d, false)
	mustFlush(t, d, m.apply(1, bulkRecords(1)...))
	mustClose(t, d)
	ballast, err := os.Create(filepath.Join(disk.Dir, "ballast"))
	if err != nil {
		t.Fatal(err)
	}
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(ballast.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	if err := unix.Fallocate(int(ballast.Fd()), 0, 0, (int64(stat.Bavail)-8)*stat.Bsize); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := checkpoint.Open(o); !errors.Is(err, raft.ErrDiskFull) {
			t.Fatalf("Open on full disk: got error %v, want ErrDiskFull", err)
		}
	}
	if err := errors.Join(ballast.Close(), os.Remove(ballast.Name())); err != nil {
		t.Fatal(err)
	}
	if d, err = checkpoint.Open(o); err != nil {
		t.Fatal(err)
	}
	m.check(t, d, false)
	checkNoLeftovers(t, o.Dir)
	mustClose(t, d)
}

// TestDiskFillsAfterTheSpaceCheck simulates another process that fills the disk between the check
// for free space and the commit. A reserve of one byte lets the check pass.
func TestDiskFillsAfterTheSpaceCheck(t *testing.T) {
	tier.System(t)
	disk := testdisk.Ext4(t, 400)
	o := checkpoint.Options{Dir: filepath.Join(disk.Dir, "state"), Reserve: 1}
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	m := newModel()
	m.check(t, d, false)
	mustFlush(t, d, m.apply(1, put("a", "1")))

	remainder := filepath.Join(disk.Dir, "remainder")
	if err := os.WriteFile(remainder, make([]byte, 16<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	unix.Sync()
	disk.Fill(t)
	if err := os.Remove(remainder); err != nil {
		t.Fatal(err)
	}
	unix.Sync()
	for i := raft.Index(2); i < 20; i++ {
		mustFlush(t, d, m.apply(i, put("a", strings.Repeat("v", 50_000))))
	}

	disk.Free(t)
	mustClose(t, d)
	if d, err = checkpoint.Open(o); err != nil {
		t.Fatal(err)
	}
	m.check(t, d, false)
	mustClose(t, d)
}

// TestDiskFullAtClose checks that Close does not crash the process on a full file system, and that
// the state survives.
func TestDiskFullAtClose(t *testing.T) {
	tier.System(t)
	disk := testdisk.Tmpfs(t, "160m")
	dir := filepath.Join(disk.Dir, "state")
	d := openDisk(t, dir)
	m := newModel()
	m.check(t, d, false)
	mustFlush(t, d, m.apply(1, bulkRecords(1)...))
	disk.Fill(t)
	mustClose(t, d)

	disk.Free(t)
	d = openDisk(t, dir)
	m.check(t, d, false)
	mustClose(t, d)
}

// TestDiskFullWhenStoreIsDropped releases the last reader of a replaced store on a full file
// system. Removing that store must free its space.
func TestDiskFullWhenStoreIsDropped(t *testing.T) {
	tier.System(t)
	disk := testdisk.Tmpfs(t, "160m")
	dir := filepath.Join(disk.Dir, "state")
	d := openDisk(t, dir)
	mustLoad(t, d)
	mustFlush(t, d, newModel().apply(1, bulkRecords(1)...))
	reader, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := installSnapshot(d, io.Discard); err != nil {
		t.Fatal(err)
	}
	disk.Fill(t)
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	checkNoLeftovers(t, dir)
	if free, err := diskspace.Free(dir); err != nil || free < 1<<20 {
		t.Errorf("got %d free bytes and error %v, want the space of the old store", free, err)
	}
}

// TestDiskFullDuringCompaction fills the file system after the copy has been opened, and before it
// receives the changes that were flushed in the meantime.
func TestDiskFullDuringCompaction(t *testing.T) {
	tier.System(t)
	disk := testdisk.Tmpfs(t, "160m")
	dir := filepath.Join(disk.Dir, "state")
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	mustFlush(t, d, m.apply(1, bulkRecords(1)...))
	err := d.CopyToNewStore(func() { disk.Fill(t) })
	if !errors.Is(err, raft.ErrDiskFull) {
		t.Errorf("got error %v, want ErrDiskFull", err)
	}
	checkNoLeftovers(t, dir)
}
