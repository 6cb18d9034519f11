package lockd

import (
	"time"

	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// MemoryDisk holds the data of an in-memory node, so that a later Server with the same Config.Disk
// can restart from it. The data lasts until the process exits. The zero value is an empty disk. A
// MemoryDisk must not be used by two Servers at the same time.
type MemoryDisk struct {
	store   nodestore.Memory
	history historystore.FS // nil until a node uses it
}

// SetSyncDelay simulates a slow disk: each later write to the Raft log takes the given time. It may
// be called while a Server uses d.
func (d *MemoryDisk) SetSyncDelay(delay time.Duration) { d.store.SetSyncDelay(delay) }

// SetReadDelay is like SetSyncDelay, but for reads from the Raft log.
func (d *MemoryDisk) SetReadDelay(delay time.Duration) { d.store.SetReadDelay(delay) }

// SetEntryDelay simulates limited throughput: each log entry adds the given time to its write.
func (d *MemoryDisk) SetEntryDelay(delay time.Duration) { d.store.SetEntryDelay(delay) }

func (d *MemoryDisk) historyFS() historystore.FS {
	if d.history == nil {
		d.history = new(historystore.MemoryFS)
	}
	return d.history
}
