package checkpoint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// TestBadgerCompactionIsDisabled checks that all tables stay at level 0. Badger's compaction
// silently loses records if it fails to write a table.
func TestBadgerCompactionIsDisabled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const sets, minTables = 56, 6 // enough tables to trigger Badger's compaction
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	for i := raft.Index(1); i <= sets; i++ {
		mustFlush(t, d, m.apply(i, bulkRecords(i)...))
	}
	mustClose(t, d)
	levels, err := checkpoint.TablesPerLevel(currentDir(t, dir))
	if err != nil || len(levels) != 1 || levels[0] < minTables {
		t.Errorf("tables per level = %v, %v; want all flushed tables at level 0", levels, err)
	}
}

// compactThreshold is the amount by which the tables may exceed twice the state size in these
// tests.
const compactThreshold = 1 << 20

// churnSet returns a change set that updates, adds and deletes records in a state of about 7 MB.
func churnSet(m *model, i raft.Index) checkpoint.ChangeSet {
	records := bulkRecords(i % 7)
	for k := range records {
		if k%11 == int(i)%11 {
			records[k].Value = nil
		}
	}
	return m.apply(i, append(records, put(fmt.Sprint("new ", i), "value"))...)
}

// flushUntilCompacted flushes change sets until the store has been compacted the given number of
// times. It calls onFlush after each one.
func flushUntilCompacted(d *checkpoint.Disk, dir string, m *model, compactions int, onFlush func(raft.Index)) error {
	const maxSets = 300
	prev := ""
	for m.head.Index < maxSets {
		current, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
		if err != nil {
			return err
		}
		if string(current) != prev {
			prev = string(current)
			if compactions--; compactions < 0 {
				return nil
			}
		}
		if err := d.Flush(churnSet(m, m.head.Index+1)); err != nil {
			return err
		}
		onFlush(m.head.Index)
	}
	return fmt.Errorf("flushed %d change sets with %d compactions still outstanding", maxSets, compactions)
}

// TestCompaction checks that compaction preserves the state, including concurrent flushes, and that
// a snapshot opened earlier remains readable.
func TestCompaction(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o := options(t.TempDir()).WithCompaction(compactThreshold)
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, d)
	m := newModel()
	mustFlush(t, d, m.step(1))
	hash := m.head.Hash
	earlySnapshot, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := flushUntilCompacted(d, o.Dir, m, 3, func(raft.Index) {}); err != nil {
		t.Fatal(err)
	}
	if head, err := checkpoint.Verify(earlySnapshot); err != nil || head.Hash != hash {
		t.Errorf("snapshot opened before compaction: index %d, error %v; want the original hash", head.Index, err)
	}
	mustClose(t, earlySnapshot)
	mustFlush(t, d, churnSet(m, m.head.Index+1))
	mustClose(t, d)
	checkNoLeftovers(t, o.Dir)
	m.check(t, openDisk(t, o.Dir), false)
}

// compactOnce is a scenario for a child process. It flushes until one compaction has completed.
func compactOnce(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	return flushUntilCompacted(d, os.Getenv(childDirEnv), newModel(), 1,
		func(i raft.Index) { fmt.Println("durable", i) })
}

// TestCrashWhileCompacting kills a process before each step of a compaction. The recovered state
// must be that of the last acknowledged change set or the next one.
func TestCrashWhileCompacting(t *testing.T) {
	tier.Full(t)
	if testing.Short() {
		t.Skip("skipping in short mode: starts dozens of processes, which is slow with the race detector")
	}
	t.Parallel()
	const creationSteps = 4 // steps needed to create a store
	for step := creationSteps + 1; ; step++ {
		dir := t.TempDir()
		out, finished := runChild(t, "compact", dir, step)
		d := openDisk(t, dir)
		durableIndex, m := lastReported(out, "durable"), newModel()
		if got := d.Head().Index; got < durableIndex || got > durableIndex+1 {
			t.Fatalf("step %d: recovered index %d, want %d or the next index", step, got, durableIndex)
		}
		for i := raft.Index(1); i <= d.Head().Index; i++ {
			churnSet(m, i)
		}
		m.check(t, d, false)
		checkNoLeftovers(t, dir)
		mustClose(t, d)
		if finished {
			if step < creationSteps+8 {
				t.Errorf("the scenario finished after only %d steps, want at least 12", step)
			}
			return
		}
	}
}
