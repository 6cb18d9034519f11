package checkpoint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
)

// TestBadgerCompactsNothing: its compactions lose records without a word when they cannot write a table.
func TestBadgerCompactsNothing(t *testing.T) {
	t.Parallel()
	const sets, tables = 56, 6 // more than badger would leave alone
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	for i := raft.Index(1); i <= sets; i++ {
		mustFlush(t, d, m.set(i, bulk(i)...))
	}
	mustClose(t, d)
	levels, err := checkpoint.Tables(currentDir(t, dir))
	if err != nil || len(levels) != 1 || levels[0] < tables {
		t.Errorf("tables by level: %v, %v; there should be those of the flushes alone", levels, err)
	}
}

// compactEvery is how much more than twice the state the files of these tests may take.
const compactEvery = 1 << 20

// turnover is a set that changes, adds and removes records among seven megabytes.
func turnover(m *model, i raft.Index) checkpoint.Set {
	records := bulk(i % 7)
	for k := range records {
		if k%11 == int(i)%11 {
			records[k].Value = nil
		}
	}
	return m.set(i, append(records, put(fmt.Sprint("new ", i), "value"))...)
}

// compact flushes until the store has been compacted so many times, and tells of each set.
func compact(d *checkpoint.Disk, dir string, m *model, times int, told func(raft.Index)) error {
	const most = 300 // sets
	named := ""
	for m.head.Index < most {
		now, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
		if err != nil {
			return err
		}
		if string(now) != named {
			named = string(now)
			if times--; times < 0 {
				return nil
			}
		}
		if err := d.Flush(turnover(m, m.head.Index+1)); err != nil {
			return err
		}
		told(m.head.Index)
	}
	return fmt.Errorf("after %d sets %d compactions are missing", most, times)
}

// TestCompaction requires the same state after each compaction, with what was flushed meanwhile, and that a snapshot which began before goes on.
func TestCompaction(t *testing.T) {
	t.Parallel()
	o := options(t.TempDir()).WithCompaction(compactEvery)
	d, err := checkpoint.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, d)
	m := newModel()
	mustFlush(t, d, m.step(1))
	hash := m.head.Hash
	early, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := compact(d, o.Dir, m, 3, func(raft.Index) {}); err != nil {
		t.Fatal(err)
	}
	if head, err := checkpoint.Verify(early); err != nil || head.Hash != hash {
		t.Errorf("the snapshot from before: entry %d, %v", head.Index, err)
	}
	mustClose(t, early)
	mustFlush(t, d, turnover(m, m.head.Index+1))
	mustClose(t, d)
	checkTidy(t, o.Dir)
	m.check(t, openDisk(t, o.Dir), false)
}

// compactOnce is the part of a child.
func compactOnce(d *checkpoint.Disk) error {
	if _, err := load(d); err != nil {
		return err
	}
	return compact(d, os.Getenv(childDir), newModel(), 1, func(i raft.Index) { fmt.Println("durable", i) })
}

// TestCrashWhileCompacting kills a process before every step of a compaction, and requires the last set that was told or the one after it.
func TestCrashWhileCompacting(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: dozens of processes, which the race detector makes ten times as slow")
	}
	t.Parallel()
	const birth = 4 // steps of a new store
	for step := birth + 1; ; step++ {
		dir := t.TempDir()
		out, finished := runChild(t, "compact", dir, step)
		d := openDisk(t, dir)
		durable, m := told(out, "durable"), newModel()
		if at := d.Head().Index; at < durable || at > durable+1 {
			t.Fatalf("step %d: state of entry %d, the process told of %d", step, at, durable)
		}
		for i := raft.Index(1); i <= d.Head().Index; i++ {
			turnover(m, i)
		}
		m.check(t, d, false)
		checkTidy(t, dir)
		mustClose(t, d)
		if finished {
			if step < birth+8 {
				t.Errorf("only %d steps: the trace is blind", step)
			}
			return
		}
	}
}
