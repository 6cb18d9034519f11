package checkpoint_test

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
)

// TestOverwritesUseBoundedSpace checks that compaction reclaims the space of overwritten records.
// The directory of a busy node grows to about 45 MiB and then shrinks, regardless of uptime.
func TestOverwritesUseBoundedSpace(t *testing.T) {
	tier.Full(t)
	if testing.Short() {
		t.Skip("skipping in short mode: writes 200 MiB")
	}
	const tableBytes = 9 << 20 // disk size of an 8 MiB memtable
	dir := t.TempDir()
	d := openDisk(t, dir)
	mustLoad(t, d)
	m := newModel()
	value := strings.Repeat("v", 200)
	written, peak, shrank := 0, int64(0), false
	for i := raft.Index(1); written < 24*tableBytes; i++ {
		records := make([]checkpoint.Record, 4000)
		for k := range records {
			records[k] = put(fmt.Sprintf("%026d", (int(i)*4000+k)%20_000), value)
			written += len(records[k].Key) + len(value)
		}
		mustFlush(t, d, m.apply(i, records...))
		size := totalTableBytes(t, dir)
		peak, shrank = max(peak, size), shrank || size < peak-2*tableBytes
	}
	if peak > 12*tableBytes || !shrank {
		t.Errorf("after writing %d MiB: peak table size = %d MiB, shrank = %v; want at most 108 MiB and true",
			written>>20, peak>>20, shrank)
	}
	t.Logf("%d MiB written, at most %d MiB of tables", written>>20, peak>>20)
}

// totalTableBytes returns the total size of the Badger tables under dir.
func totalTableBytes(t *testing.T, dir string) (total int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".sst" {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil // a concurrent compaction may have removed the file
	})
	if err != nil {
		t.Fatal(err)
	}
	return total
}
